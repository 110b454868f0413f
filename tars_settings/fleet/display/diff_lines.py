"""Formats differences as display strings, for both the terminal and the web UI. Nothing is truncated."""

import json
import re
import unicodedata
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Literal

from msgspec import UNSET, Struct

from tars_settings.fleet.display.differences import TEMPORARY, Difference, key_of_part
from tars_settings.fleet.display.word_diff import Passage
from tars_settings.mask import MASK
from tars_settings.protocol.names import top_level_field
from tars_settings.text import plural

_BLANK_LOOKING = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]"
)
"""Characters that Python considers printable, although a terminal shows nothing for them."""

Formatter = Callable[[str, Any], str]


Role = Literal["plain", "note", "old", "inherited", "new", "removed", "added"]


class Piece(Struct, frozen=True):
    """A part of a diff line."""

    role: Role
    """
    - `plain`, `note`: punctuation or unchanged words, and a remark such as the source of a value.
    - `old`, `new`: a whole value. `inherited` is an old value that the scope did not set permanently.
    - `removed`, `added`: words within a long string.
    """
    text: str


class DiffLine(Struct, frozen=True):
    """One difference as display strings. Secrets are masked, and invisible characters are escaped."""

    key: str
    """The key of the setting."""
    sign: Literal["+", "-", "~", "="]
    label: str
    """The changed part, such as `tools[unlock_door].enabled`."""
    pieces: tuple[Piece, ...]
    """What follows the label, such as `0.5 (default) → 0.6`."""
    passages: tuple[tuple[Piece, ...], ...] = ()
    """The word diff of a long string, with one item for each changed passage."""


def format_differences(differences: Sequence[Difference], formatter: Formatter | None = None) -> list[DiffLine]:
    """Return the lines of a diff. If only some parts of a setting change, one line counts the unchanged parts.

    The unchanged parts are worth that line because their source changes: a pushed field no longer follows the default.
    """
    changed = {_field_of(it) for it in differences if not _keeps_value(it)}
    lines = []
    kept = Counter[tuple[str, str]]()
    for difference in differences:
        if _keeps_value(difference) and _field_of(difference) in changed:
            kept[_field_of(difference), _format_sources(difference)] += 1
        else:
            lines.append(format_difference(difference, formatter))
    for (field, sources), count in kept.items():
        note = Piece("note", f"{plural(count, 'unchanged value')}{sources}")
        lines.append(DiffLine(field, "=", _escape(field), (note,)))
    return lines


def _field_of(difference: Difference) -> str:
    return top_level_field(difference.key)


def _keeps_value(difference: Difference) -> bool:
    """Return whether only the source of a value changes."""
    if difference.kind != "changed" or difference.is_secret or difference.is_masked:
        return False
    return _literal(difference.old) == _literal(difference.new)


def _format_sources(difference: Difference) -> str:
    if not difference.old_source and not difference.new_source:
        return ""
    old = difference.old_source or "pushed"
    new = difference.new_source or "pushed"
    return f" ({old} → {new})"


def format_difference(difference: Difference, formatter: Formatter | None = None) -> DiffLine:
    """Return a difference as display strings.

    *formatter* takes a key and a string. If it returns another text, such as `1m30s` for a duration, that is shown.
    """
    has_lines = bool(difference.passages) and "\n" in difference.old + difference.new
    passages = []
    for passage in difference.passages:
        line_number = Piece("note", f"line {passage.line}: " if has_lines else "")
        passages.append(_join(line_number, *_passage(passage, difference.old)))
    pieces = _join(*_describe(difference, formatter))
    return DiffLine(difference.key, _sign(difference), _escape(difference.label), pieces, tuple(passages))


def value_text(key: str, value: Any, formatter: Formatter | None = None) -> str:
    """Format a value as JSON with invisible characters escaped, unless *formatter* has another text for it."""
    if formatter and isinstance(value, str):
        text = formatter(key, value)
        if text != value:
            return _escape(text)
    return _literal(value)


def _join(*pieces: Piece) -> tuple[Piece, ...]:
    return tuple(piece for piece in pieces if piece.text)


def _sign(difference: Difference) -> Literal["+", "-", "~"]:
    """Return the sign of a line. A scope that starts or stops setting a value adds or removes it."""
    was_set = difference.old_source in ("", TEMPORARY)
    is_set = difference.new_source in ("", TEMPORARY)
    if difference.kind == "changed" and not difference.path and was_set != is_set:
        return "+" if is_set else "-"
    if difference.kind == "added":
        return "+"
    if difference.kind == "removed":
        return "-"
    return "~"


def _describe(difference: Difference, formatter: Formatter | None) -> Iterator[Piece]:
    if difference.kind == "moved":
        is_named = not difference.label.endswith(f"[{difference.path[-1]}]")
        item = "" if is_named else f"{_literal(difference.old)} "
        yield Piece("plain", f"{item}moved from index {difference.path[-1]} to {difference.moved_to}")
        return
    if difference.passages:
        yield Piece("plain", "text changed")
        yield Piece("note", _format_sources(difference))
    else:
        old, new = _format_values(difference, formatter)
        before = _side(old, difference.old_source, "inherited" if difference.old_source else "old")
        after = _side(new, difference.new_source, "new")
        yield from (*before, Piece("plain", " → " if before and after else ""), *after)
    if difference.kind == "changed" and difference.is_secret:
        yield Piece("note", " (secret changed)")
    elif difference.kind == "changed" and difference.is_masked:
        yield Piece("note", " (masked value changed)")


def _side(text: str, source: str, role: Role) -> tuple[Piece, ...]:
    """Return the old or new value, followed by its source if it has one."""
    if not source:
        return _join(Piece(role, text))
    space = " " if text else ""
    return _join(Piece(role, text), Piece("note", f"{space}({source})"))


def _format_values(difference: Difference, formatter: Formatter | None) -> tuple[str, str]:
    """Return the old and the new value in the most readable form that tells them apart. An absent value is empty."""
    key = key_of_part(difference)
    old = value_text(key, difference.old, formatter)
    new = value_text(key, difference.new, formatter)
    if old == new and not _keeps_value(difference):
        old = _literal(difference.old)
        new = _literal(difference.new)
    return _distinguish(old, new)


def _literal(value: Any) -> str:
    if value is UNSET:
        return ""
    return MASK if value == MASK else _escape(json.dumps(value, ensure_ascii=False))


def _passage(passage: Passage, old: str) -> Iterator[Piece]:
    """Yield the words of a passage, with an ellipsis where the line continues."""
    texts = [_literal(f" {words.text}")[2:-1] for words in passage.words]
    for index, words in enumerate(passage.words[:-1]):
        if words.kind == "removed":
            texts[index : index + 2] = _distinguish(*texts[index : index + 2])
    yield Piece("note", "…" if passage.start and old[passage.start - 1] != "\n" else "")
    for words, text in zip(passage.words, texts, strict=True):
        yield Piece("plain" if words.kind == "same" else words.kind, text)
    end = passage.start + sum(len(words.text) for words in passage.words if words.kind != "added")
    yield Piece("note", "" if passage.is_at_end or old[end] == "\n" else "…")


def _distinguish(old: str, new: str) -> tuple[str, str]:
    """Escape all non-ASCII characters of two texts that differ only in their Unicode normalization."""
    if old != new and unicodedata.normalize("NFKC", old) == unicodedata.normalize("NFKC", new):
        return _escape(old, only_ascii=True), _escape(new, only_ascii=True)
    return old, new


def _escape(text: str, *, only_ascii: bool = False) -> str:
    """Replace invisible characters, including all spaces except the ordinary one, with JSON escape sequences."""
    return "".join(_escape_character(char, only_ascii=only_ascii) for char in text)


def _escape_character(char: str, *, only_ascii: bool) -> str:
    if char.isascii():
        is_kept = char.isprintable()
    else:
        is_kept = not only_ascii and char.isprintable() and not _BLANK_LOOKING.match(char)
    return char if is_kept else json.dumps(char)[1:-1]

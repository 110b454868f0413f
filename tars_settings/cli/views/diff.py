"""Renders differences as styled lines, in the manner of `terraform plan`. Nothing is truncated."""

import json
import re
import unicodedata
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from msgspec import UNSET

from tars_settings.cli.terminal.style import Line, Span, Style
from tars_settings.fleet.preview.differences import TEMPORARY, Difference, key_of_part
from tars_settings.fleet.preview.words import Passage
from tars_settings.mask import MASK

MAX_LABEL_WIDTH = 32
"""Values are aligned after labels up to this length."""

_SIGNS = {
    "added": Span("+", "good"),
    "removed": Span("-", "bad"),
    "changed": Span("~", "warning"),
    "moved": Span("~", "warning"),
}
_BLANK_LOOKING = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]"
)
"""Characters that Python considers printable, although a terminal shows nothing for them."""

Formatter = Callable[[str, Any], str]


def diff_lines(differences: Sequence[Difference], format_value: Formatter | None = None, indent: int = 2) -> list[Line]:
    """Return one line for each difference, and one more for each changed passage of a long string.

    *format_value* takes a key and a string. If it returns another text, such as `90s` for a duration, that is shown.
    """
    labels = [f"{_escape(difference.label)}:" for difference in differences]
    width = max((len(label) for label in labels if len(label) <= MAX_LABEL_WIDTH), default=0)
    lines = []
    for label, difference in zip(labels, differences, strict=True):
        lines.append(Line(" " * indent, _sign(difference), f" {label:{width}} ", _describe(difference, format_value)))
        has_lines = bool(difference.passages) and "\n" in difference.old + difference.new
        for passage in difference.passages:
            number = Span(f"line {passage.line}: " if has_lines else "", "dim")
            lines.append(Line(" " * (indent + 4), number, *_passage(passage, difference.old)))
    return lines


def value_text(key: str, value: Any, format_value: Formatter | None = None) -> str:
    """Format a value as JSON with invisible characters escaped, unless *format_value* has another text for it."""
    if format_value and isinstance(value, str) and (text := format_value(key, value)) != value:
        return _escape(text)
    return _literal(value)


def _sign(difference: Difference) -> Span:
    """Return the sign of a line. A scope that starts or stops setting a value adds or removes it."""
    was_set, is_set = (source in ("", TEMPORARY) for source in (difference.old_source, difference.new_source))
    if difference.kind == "changed" and not difference.path and was_set != is_set:
        return _SIGNS["added" if is_set else "removed"]
    return _SIGNS[difference.kind]


def _describe(difference: Difference, format_value: Formatter | None) -> Line:
    if difference.kind == "moved":
        is_named = not difference.label.endswith(f"[{difference.path[-1]}]")
        item = "" if is_named else f"{_literal(difference.old)} "
        return Line(f"{item}moved from index {difference.path[-1]} to {difference.moved_to}")
    old, new = _format_values(difference, format_value)
    if difference.passages:
        sources = difference.old_source, difference.new_source
        text = Line(
            "text changed", Span(f" ({' → '.join(it or 'pushed' for it in sources)})" if any(sources) else "", "dim")
        )
    else:
        before, after = _side(old, difference.old_source, "bad"), _side(new, difference.new_source, "good")
        text = Line(before, " → " if before.spans and after.spans else "", after)
    remark = " (secret changed)" if difference.is_secret else " (masked value changed)" if difference.is_masked else ""
    return Line(text, Span(remark if difference.kind == "changed" else "", "dim"))


def _side(text: str, source: str, style: Style) -> Line:
    """Return the old or new value, followed by its source if it has one."""
    value = [Span(text, "dim" if source and style == "bad" else style)] if text else []
    return Line(*value, *([Span(f"{' ' if text else ''}({source})", "dim")] if source else []))


def _format_values(difference: Difference, format_value: Formatter | None) -> tuple[str, str]:
    """Return the old and the new value in the most readable form that tells them apart. An absent value is empty."""
    old, new = (value_text(key_of_part(difference), value, format_value) for value in (difference.old, difference.new))
    if old == new:
        old, new = _literal(difference.old), _literal(difference.new)
    return _distinguish(old, new)


def _literal(value: Any) -> str:
    if value is UNSET:
        return ""
    return MASK if value == MASK else _escape(json.dumps(value, ensure_ascii=False))


def _passage(passage: Passage, old: str) -> Iterator[Span]:
    """Yield a passage with the markers of `git diff --word-diff`, which also work without colour."""
    texts = [_literal(f" {words.text}")[2:-1] for words in passage.words]
    for index, words in enumerate(passage.words[:-1]):
        if words.kind == "removed":
            texts[index : index + 2] = _distinguish(*texts[index : index + 2])
    yield Span("…" if passage.start and old[passage.start - 1] != "\n" else "", "dim")
    for words, text in zip(passage.words, texts, strict=True):
        if words.kind == "same":
            yield Span(text)
        else:
            yield Span(f"[-{text}-]", "bad") if words.kind == "removed" else Span(f"{{+{text}+}}", "good")
    end = passage.start + sum(len(words.text) for words in passage.words if words.kind != "added")
    yield Span("" if passage.is_at_end or old[end] == "\n" else "…", "dim")


def _distinguish(old: str, new: str) -> tuple[str, str]:
    """Escape all non-ASCII characters of two texts that differ only in their Unicode normalization."""
    if old != new and unicodedata.normalize("NFKC", old) == unicodedata.normalize("NFKC", new):
        return _escape(old, only_ascii=True), _escape(new, only_ascii=True)
    return old, new


def _escape(text: str, *, only_ascii: bool = False) -> str:
    """Replace invisible characters, including all spaces except the ordinary one, with JSON escape sequences."""

    def is_visible(char: str) -> bool:
        return char.isprintable() and (char.isascii() or not (only_ascii or _BLANK_LOOKING.match(char)))

    return "".join(char if is_visible(char) else json.dumps(char)[1:-1] for char in text)

"""The word diff of a long or multi-line string."""

import re
from collections.abc import Sequence
from typing import Literal, NamedTuple

from msgspec import Struct

from tars_settings.fleet.display.alignment import align, gaps

MAX_SHORT_LENGTH = 40
"""Single-line strings up to this length are easier to compare in full."""
CONTEXT_LENGTH = 24
"""The maximum number of unchanged characters on each side of a change."""

_TOKEN = re.compile(r"\w+|\s+|.")


class Words(Struct, frozen=True):
    """A piece of a string that was kept, removed or added."""

    kind: Literal["same", "removed", "added"]
    text: str


class Passage(Struct, frozen=True):
    """Changes that are close to each other in a string, with their context."""

    start: int
    """The offset in the old string, in code points."""
    line: int
    """The line of the first change in the old string, counted from 1."""
    words: tuple[Words, ...]
    is_at_end: bool
    """Whether the passage extends to the end of the string."""


class _Edit(NamedTuple):
    """A replacement of the part of the old string between two offsets."""

    start: int
    end: int
    added: str


def diff_words(old: str, new: str) -> tuple[Passage, ...]:
    """Return every changed passage. Empty if the strings are short, or have too little in common for a word diff."""
    if max(len(old), len(new)) <= MAX_SHORT_LENGTH and "\n" not in old + new:
        return ()
    edits = _find_edits(old, new)
    kept_length = len(old) - sum(edit.end - edit.start for edit in edits)
    if kept_length <= min(len(old), len(new)) / 3:
        return ()

    groups = _group_nearby(old, edits)
    passages = []
    line = 1
    counted_until = 0
    for index, group in enumerate(groups):
        line += old.count("\n", counted_until, group[0].start)
        counted_until = group[0].start
        previous_end = groups[index - 1][-1].end if index else 0
        next_start = groups[index + 1][0].start if index + 1 < len(groups) else len(old)
        passages.append(_build_passage(old, group, line=line, previous_end=previous_end, next_start=next_start))
    return tuple(passages)


def _group_nearby(old: str, edits: Sequence[_Edit]) -> list[list[_Edit]]:
    """Group the edits that are on one line, and so close that their contexts would meet."""
    groups: list[list[_Edit]] = []
    for edit in edits:
        if groups:
            previous = groups[-1][-1]
            between = old[previous.end : edit.start]
            if len(between) <= 2 * CONTEXT_LENGTH and "\n" not in between:
                groups[-1].append(edit)
                continue
        groups.append([edit])
    return groups


def _build_passage(old: str, edits: Sequence[_Edit], *, line: int, previous_end: int, next_start: int) -> Passage:
    """Return nearby edits with their context, which stops at the edits of the neighbouring passages."""
    # `_context` returns the start of a text, so reverse the text to get the words just before the first edit.
    before = _context(old[previous_end : edits[0].start][::-1])[::-1]
    after = _context(old[edits[-1].end : next_start])
    start = edits[0].start - len(before)
    words = []
    position = start
    for edit in edits:
        words.append(Words("same", old[position : edit.start]))
        words.append(Words("removed", old[edit.start : edit.end]))
        words.append(Words("added", edit.added))
        position = edit.end
    words.append(Words("same", after))
    return Passage(
        start=start,
        line=line,
        words=tuple(part for part in words if part.text),
        is_at_end=position + len(after) == len(old),
    )


def _find_edits(old: str, new: str) -> list[_Edit]:
    """Return the replaced parts of *old*, in order."""
    before = _TOKEN.findall(old)
    after = _TOKEN.findall(new)
    aligned = align(before, after)
    matched = set(aligned)
    kept = []
    for i, j in aligned:
        # Treat a single space between two changed words as changed too, so that a rewritten phrase is one edit.
        is_lone_space = before[i] == " " and (i - 1, j - 1) not in matched and (i + 1, j + 1) not in matched
        if not is_lone_space or i == j == 0:
            kept.append((i, j))

    offsets = [0]
    for token in before:
        offsets.append(offsets[-1] + len(token))
    edits = []
    for removed, added in gaps(kept, range(len(before)), range(len(after))):
        if removed or added:
            text = "".join(after[added.start : added.stop])
            edits.append(_Edit(start=offsets[removed.start], end=offsets[removed.stop], added=text))
    return edits


def _context(text: str) -> str:
    """Return the start of an unchanged text, up to a line break, and in whole words if possible."""
    line = text[: CONTEXT_LENGTH + 1].partition("\n")[0]
    return line if len(line) <= CONTEXT_LENGTH else line.rpartition(" ")[0] or line[:CONTEXT_LENGTH]

"""The word diff of a long or multi-line string."""

import re
from typing import Literal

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


def diff_words(old: str, new: str) -> tuple[Passage, ...]:
    """Return every changed passage. Empty if the strings are short, or have too little in common for a word diff."""
    if max(len(old), len(new)) <= MAX_SHORT_LENGTH and "\n" not in old + new:
        return ()
    edits = _find_edits(old, new)
    if len(old) - sum(end - start for start, end, _ in edits) <= min(len(old), len(new)) / 3:
        return ()
    groups: list[list[tuple[int, int, str]]] = []
    for edit in edits:
        between = old[groups[-1][-1][1] : edit[0]] if groups else ""
        if not groups or len(between) > 2 * CONTEXT_LENGTH or "\n" in between:
            groups.append([])
        groups[-1].append(edit)
    passages, line, counted = [], 1, 0
    for number, group in enumerate(groups):
        first, last = group[0][0], group[-1][1]
        line, counted = line + old.count("\n", counted, first), first
        lower = groups[number - 1][-1][1] if number else 0
        upper = groups[number + 1][0][0] if number + 1 < len(groups) else len(old)
        before = _context(old[lower:first][::-1])[::-1]
        after = _context(old[last:upper])
        words, position = [], first - len(before)
        for start, end, added in group:
            words += [Words("same", old[position:start]), Words("removed", old[start:end]), Words("added", added)]
            position = end
        kept = tuple(it for it in (*words, Words("same", after)) if it.text)
        passages.append(Passage(first - len(before), line, kept, last + len(after) == len(old)))
    return tuple(passages)


def _find_edits(old: str, new: str) -> list[tuple[int, int, str]]:
    """Return the start and end offset of each replaced part of *old*, with its replacement."""
    before, after = _TOKEN.findall(old), _TOKEN.findall(new)
    pairs = align(before, after)
    matched = set(pairs)
    # A lone space between two changed words would split one changed phrase into pieces.
    pairs = [
        (i, j)
        for i, j in pairs
        if before[i] != " " or not matched.isdisjoint([(i - 1, j - 1), (i + 1, j + 1)]) or i == j == 0
    ]
    offsets = [0]
    for token in before:
        offsets.append(offsets[-1] + len(token))
    return [
        (offsets[left.start], offsets[left.stop], "".join(after[right.start : right.stop]))
        for left, right in gaps(pairs, range(len(before)), range(len(after)))
        if left or right
    ]


def _context(text: str) -> str:
    """Return the start of an unchanged text, up to a line break, and in whole words if possible."""
    line = text[: CONTEXT_LENGTH + 1].partition("\n")[0]
    return line if len(line) <= CONTEXT_LENGTH else line.rpartition(" ")[0] or line[:CONTEXT_LENGTH]

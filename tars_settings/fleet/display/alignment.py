"""Matching the items of two sequences in near-linear time.

difflib takes quadratic time or worse, so it only sees short stretches. Longer ones are first split at runs of items
that occur once on each side, as in patience diff. A stretch that cannot be split counts as replaced, which makes a diff
longer but never incorrect.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Hashable, Iterator, Mapping, Sequence
from difflib import SequenceMatcher

MAX_COMPARISONS = 2_500
"""The largest product of two lengths that difflib receives."""
RUN_LENGTHS = (48, 12, 4, 1, 1)
"""For each round of splitting, how many consecutive items form a run. Only unique runs are split at."""

Pair = tuple[int, int]
"""The old and the new index of an item."""


def align(old: Sequence[Hashable], new: Sequence[Hashable]) -> list[Pair]:
    """Return the index pairs of a common subsequence, in ascending order."""
    return list(_align(old, new, range(len(old)), range(len(new)), RUN_LENGTHS))


def gaps(pairs: Sequence[Pair], old: range, new: range) -> Iterator[tuple[range, range]]:
    """Yield the unmatched indexes before each pair, and those after the last pair. Some gaps are empty."""
    old_start = old.start
    new_start = new.start
    for i, j in (*pairs, (old.stop, new.stop)):
        yield range(old_start, i), range(new_start, j)
        old_start = i + 1
        new_start = j + 1


def _align(
    old: Sequence[Hashable], new: Sequence[Hashable], left: range, right: range, lengths: Sequence[int]
) -> Iterator[Pair]:
    """Yield the matches between the indexes *left* of *old* and *right* of *new*, in ascending order."""
    while left and right and old[left[0]] == new[right[0]]:
        yield left[0], right[0]
        left, right = left[1:], right[1:]
    suffix = []
    while left and right and old[left[-1]] == new[right[-1]]:
        suffix.append((left[-1], right[-1]))
        left, right = left[:-1], right[:-1]

    comparisons = len(left) * len(right)
    if 0 < comparisons <= MAX_COMPARISONS:
        yield from _align_with_difflib(old, new, left, right)
    elif comparisons > MAX_COMPARISONS and lengths:
        anchors = _find_anchors(_unique_runs(old, left, lengths[0]), _unique_runs(new, right, lengths[0]))
        for index, (left_gap, right_gap) in enumerate(gaps(anchors, left, right)):
            yield from _align(old, new, left_gap, right_gap, lengths[1:])
            if index < len(anchors):
                yield anchors[index]
    yield from reversed(suffix)


def _align_with_difflib(old: Sequence[Hashable], new: Sequence[Hashable], left: range, right: range) -> Iterator[Pair]:
    matcher = SequenceMatcher(None, [old[i] for i in left], [new[j] for j in right], autojunk=False)
    for i, j, size in matcher.get_matching_blocks():
        for offset in range(size):
            yield left[i + offset], right[j + offset]


def _find_anchors(old_runs: Mapping[Hashable, int], new_runs: Mapping[Hashable, int]) -> list[Pair]:
    """Return the start indexes of as many common runs as are in the same order on both sides."""
    common = [(start, new_runs[run]) for run, start in old_runs.items() if run in new_runs]
    return _longest_ascending(common)


def _unique_runs(items: Sequence[Hashable], part: range, length: int) -> dict[Hashable, int]:
    runs = [tuple(items[i : i + length]) for i in range(part.start, part.stop - length + 1)]
    counts = Counter(runs)
    return {run: i for i, run in enumerate(runs, part.start) if counts[run] == 1}


def _longest_ascending(pairs: Sequence[Pair]) -> list[Pair]:
    """Return the longest subsequence of pairs whose new indexes ascend."""
    # Patience sorting: `tails[n]` is the pair with the lowest new index that ends a subsequence of n + 1 pairs.
    tails: list[Pair] = []
    previous: dict[Pair, Pair | None] = {}
    for pair in pairs:
        place = bisect_left(tails, _new_index(pair), key=_new_index)
        previous[pair] = tails[place - 1] if place else None
        if place == len(tails):
            tails.append(pair)
        else:
            tails[place] = pair

    backwards = []
    current = tails[-1] if tails else None
    while current is not None:
        backwards.append(current)
        current = previous[current]
    return backwards[::-1]


def _new_index(pair: Pair) -> int:
    _, new_index = pair
    return new_index

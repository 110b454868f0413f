"""The structural diff of two values of a setting.

The real values decide what has changed, so masking cannot hide a change. Everything in the result comes from the masked
values, including the names of list items and the word diff, so the result cannot reveal a secret. Of a value that is
masked as a whole, the result names only list indexes and the fields that a schema declares.
"""

import json
import re
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import zip_longest
from typing import Any, Literal, NamedTuple

from msgspec import UNSET, Struct
from msgspec.structs import replace

from tars_settings.fleet.display.alignment import align, gaps
from tars_settings.fleet.display.masked_outline import holds_only_secrets, outline
from tars_settings.fleet.display.word_diff import Passage, diff_words
from tars_settings.mask import MASK
from tars_settings.protocol.names import quote_name
from tars_settings.schema.model import Schema

IDENTIFYING_FIELDS = ("name", "id", "key", "slug", "label", "title", "host", "url", "path")
"""The fields that can identify the objects in a list, in order of preference. `*_name` and `*_id` follow."""
DEFAULT = "default"
"""The source of a value that comes from the settings class."""
TEMPORARY = "temporary"
"""The source of a value that the scope itself sets with a TTL."""

_BARE_NAME = re.compile(r"[A-Za-z_][\w./@:%-]*", re.ASCII)
_encode = partial(json.dumps, sort_keys=True)
"""Encodes a value for comparison. Unlike `==` on the values, the texts distinguish `1`, `1.0` and `True`."""


class Difference(Struct, frozen=True, omit_defaults=True):
    """One change within the value of a setting. Secrets are masked."""

    key: str
    """The key of the setting."""
    label: str
    """The changed part as people read it, such as `tools[unlock_door].enabled`."""
    kind: Literal["added", "removed", "changed", "moved"]
    path: tuple[str | int, ...] = ()
    """The dict keys and list indexes that lead from the old value to the part. An added item has its new index."""
    old: Any = UNSET
    """Absent if the part was added."""
    new: Any = UNSET
    """Absent if the part was removed or moved."""
    moved_to: int | None = None
    """The new index of a moved list item."""
    is_secret: bool = False
    """Whether a secret has changed. If so, `old` and `new` can be equal."""
    passages: tuple[Passage, ...] = ()
    """The word diff of a long or multi-line string. If empty, show `old` and `new` in full."""
    old_source: str = ""
    """`default`, `temporary`, or the scope that the old value is inherited from. Empty for the scope's own value."""
    new_source: str = ""
    """Like `old_source`, for the new value. After an unset, it names the default or the scope that now applies."""
    is_masked: bool = False
    """Whether the part is masked only because its setting contains a secret, or because no class defines it.

    `old` and `new` are then the mask.
    """


class _Value(NamedTuple):
    real: Any
    shown: Any

    def at(self, step: str | int) -> _Value:
        if isinstance(step, str) and step not in self.real:
            return _ABSENT
        return _Value(self.real[step], self.shown[step])


_ABSENT = _Value(UNSET, UNSET)


class _Place(NamedTuple):
    key: str
    label: str
    path: tuple[str | int, ...] = ()

    def entry(self, name: str) -> _Place:
        if re.fullmatch(r"[\w-]+", name, re.ASCII):
            label = f"{self.label}.{name}"
        else:
            label = f"{self.label}[{json.dumps(name, ensure_ascii=False)}]"
        return _Place(self.key, label, path=(*self.path, name))

    def item(self, index: int, names: Sequence[str]) -> _Place:
        name = names[index] if names else index
        return _Place(self.key, f"{self.label}[{name}]", path=(*self.path, index))


def find_differences(
    key: str, old: Any, new: Any, mask: Callable[[Any], Any], schemas: Sequence[Schema] = ()
) -> list[Difference]:
    """Return every difference between two JSON values of a setting. Empty only if they are the same.

    Args:
        key: The key of the setting.
        old: The unmasked old value, or `msgspec.UNSET` if there was none.
        new: The unmasked new value, or `msgspec.UNSET` if there is none.
        mask: Returns a value of this setting with its secrets masked, as `FleetSnapshot.mask` does.
        schemas: The schemas of this setting. Without them, any change of a masked value counts as a changed secret.
    """
    place = _Place(key, label=key)
    before = _ABSENT if old is UNSET else _Value(old, mask(old))
    after = _ABSENT if new is UNSET else _Value(new, mask(new))
    is_masked_as_whole = before.shown == MASK and after.shown == MASK
    has_parts = isinstance(old, dict | list) or isinstance(new, dict | list)
    if schemas and is_masked_as_whole and has_parts:
        old_outline = _Value(old, outline(old, schemas))
        new_outline = _Value(new, outline(new, schemas))
        return [_masked(difference, schemas) for difference in _compare(place, old_outline, new_outline)]
    return list(_compare(place, before, after))


def _masked(difference: Difference, schemas: Sequence[Schema]) -> Difference:
    old = UNSET if difference.old is UNSET else MASK
    new = UNSET if difference.new is UNSET else MASK
    is_secret = holds_only_secrets(schemas, difference.path)
    return replace(difference, old=old, new=new, is_secret=is_secret, is_masked=not is_secret)


def key_of_part(difference: Difference) -> str:
    """Return the dotted key of the changed part, or of the list that contains it."""
    names = [difference.key]
    for step in difference.path:
        if isinstance(step, int):
            break
        names.append(quote_name(step))
    return ".".join(names)


def _compare(place: _Place, old: _Value, new: _Value) -> Iterator[Difference]:
    """Yield the differences at a place. A dict or list is compared by its parts, unless it is masked as a whole."""
    if old.real is UNSET and new.real is UNSET:
        return
    versions = (old.real, old.shown, new.real, new.shown)
    if old.real is UNSET or new.real is UNSET:
        yield Difference(
            key=place.key,
            label=place.label,
            kind="added" if old.real is UNSET else "removed",
            path=place.path,
            old=old.shown,
            new=new.shown,
            is_secret=old.real != old.shown or new.real != new.shown,
        )
    elif all(isinstance(value, dict) for value in versions):
        for name in {**old.real, **new.real}:
            yield from _compare(place.entry(name), old.at(name), new.at(name))
    elif all(isinstance(value, list | tuple) for value in versions):
        yield from _compare_lists(place, old, new)
    elif _encode(old.real) != _encode(new.real):
        yield _describe_change(place, old, new)


def _describe_change(place: _Place, old: _Value, new: _Value) -> Difference:
    """Return the difference between two unequal values that are compared as a whole."""
    looks_same = _encode(old.shown) == _encode(new.shown)
    are_texts = all(isinstance(text, str) and text != MASK for text in (old.shown, new.shown))
    return Difference(
        key=place.key,
        label=place.label,
        kind="changed",
        path=place.path,
        old=old.shown,
        new=new.shown,
        is_secret=looks_same or _masked_parts(old) != _masked_parts(new),
        passages=diff_words(old.shown, new.shown) if are_texts and not looks_same else (),
    )


def _masked_parts(value: _Value) -> list[str]:
    """Return the real text behind each mask in a value.

    Comparing these shows whether a password in a URL has changed, even if the rest of the URL has changed too.
    """
    if value.real == value.shown:
        return []
    if not (isinstance(value.real, str) and isinstance(value.shown, str) and MASK in value.shown):
        return [_encode(value.real)]
    first, *middle, last = value.shown.split(MASK)
    parts = []
    position = len(first)
    end = len(value.real) - len(last)
    for text in middle:
        found = value.real.find(text, position, end)
        if found < 0:
            return [_encode(value.real)]
        parts.append(value.real[position:found])
        position = found + len(text)
    return [*parts, value.real[position:end]]


class _ItemPair(NamedTuple):
    """The indexes of one item in the old and the new list. An added or removed item has None for the other list."""

    old_index: int | None
    new_index: int | None
    is_moved: bool = False


def _compare_lists(place: _Place, old: _Value, new: _Value) -> Iterator[Difference]:
    """Yield the differences between two lists. Items are matched by name if they have names, and else by content."""
    old_names, new_names = _name_items(old, new)
    if old_names or new_names:
        pairs = _pair_items(old_names, new_names, by_name=True)
    else:
        pairs = _pair_items(list(map(_encode, old.real)), list(map(_encode, new.real)), by_name=False)

    for old_index, new_index, is_moved in pairs:
        new_item = _ABSENT if new_index is None else new.at(new_index)
        if old_index is not None:
            item = place.item(old_index, old_names)
            old_item = old.at(old_index)
            if is_moved:
                yield Difference(item.key, item.label, "moved", path=item.path, old=old_item.shown, moved_to=new_index)
            yield from _compare(item, old_item, new_item)
        elif new_index is not None:
            # Items are normally labelled by their place in the old list. An added item has none, so use its new place.
            yield from _compare(place.item(new_index, new_names), _ABSENT, new_item)


def _pair_items(old: Sequence[str], new: Sequence[str], *, by_name: bool) -> Iterator[_ItemPair]:
    """Yield the items that may have changed, in the order in which they are shown.

    *old* and *new* are the names of the items if *by_name* is true, and else their content.
    """
    kept = align(old, new)
    unmatched = list(gaps(kept, range(len(old)), range(len(new))))
    moves = _find_moves(old, new, unmatched)
    arrived = set(moves.values())

    for gap_index, (old_gap, new_gap) in enumerate(unmatched):
        removed = [i for i in old_gap if i not in moves]
        added = [j for j in new_gap if j not in arrived]
        if by_name:
            for i in removed:
                yield _ItemPair(old_index=i, new_index=None)
            for j in added:
                yield _ItemPair(old_index=None, new_index=j)
        else:
            # These items have no names to match them by. If one was removed and another added at the same place, show
            # the two as one changed item.
            for old_index, new_index in zip_longest(removed, added):
                yield _ItemPair(old_index, new_index)
        for i in old_gap:
            if i in moves:
                yield _ItemPair(old_index=i, new_index=moves[i], is_moved=True)
        # Also yield the matched item that follows this gap: it has the same name in both lists, but its content may
        # have changed.
        if by_name and gap_index < len(kept):
            i, j = kept[gap_index]
            yield _ItemPair(old_index=i, new_index=j)


def _find_moves(old: Sequence[str], new: Sequence[str], unmatched: Sequence[tuple[range, range]]) -> dict[int, int]:
    """Map the old index of each unmatched item that is still in the list to its new index."""
    new_indexes = defaultdict[str, deque[int]](deque)
    for _, new_gap in unmatched:
        for j in new_gap:
            new_indexes[new[j]].append(j)
    moves = {}
    for old_gap, _ in unmatched:
        for i in old_gap:
            candidates = new_indexes[old[i]]
            if candidates:
                moves[i] = candidates.popleft()
    return moves


def _name_items(old: _Value, new: _Value) -> tuple[list[str], list[str]]:
    """Return the names of both lists' items, or two empty lists unless one field identifies them all."""
    items = [*old.shown, *new.shown]
    if not items or not all(isinstance(item, dict) for item in items):
        return [], []
    suffixed_fields = [name for name in items[0] if name.endswith(("_name", "_id"))]
    for field in (*IDENTIFYING_FIELDS, *suffixed_fields):
        if _identifies(field, old) and _identifies(field, new):
            old_names = [_name(field, item) for item in old.shown]
            new_names = [_name(field, item) for item in new.shown]
            return old_names, new_names
    return [], []


def _identifies(field: str, items: _Value) -> bool:
    names = [item.get(field) for item in items.shown]
    is_public = names == [item.get(field) for item in items.real]
    return is_public and all(type(name) in (str, int) for name in names) and len(set(names)) == len(names)


def _name(field: str, item: dict[str, Any]) -> str:
    """Format an item's name so that it cannot be mistaken for an index."""
    name = item[field]
    if isinstance(name, int):
        return f"{field}={name}"
    return str(name) if _BARE_NAME.fullmatch(name) else json.dumps(name, ensure_ascii=False)

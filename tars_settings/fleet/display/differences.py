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
from typing import Any, Literal, NamedTuple

from msgspec import UNSET, Struct
from msgspec.structs import replace

from tars_settings.fleet.display.alignment import align, gaps
from tars_settings.fleet.display.outline import holds_only_secrets, outline
from tars_settings.fleet.display.words import Passage, diff_words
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
"""Unlike `==`, this distinguishes `1`, `1.0` and `True`."""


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
    """The same for the new value, which an unset uncovers."""
    is_masked: bool = False
    """Whether the part is masked only because its setting contains a secret. `old` and `new` are then the mask."""


class _Value(NamedTuple):
    real: Any
    shown: Any

    def at(self, step: str | int) -> "_Value":
        return _ABSENT if isinstance(step, str) and step not in self.real else _Value(self.real[step], self.shown[step])


_ABSENT = _Value(UNSET, UNSET)


class _Place(NamedTuple):
    key: str
    label: str
    path: tuple[str | int, ...] = ()

    def entry(self, name: str) -> "_Place":
        text = f".{name}" if re.fullmatch(r"[\w-]+", name, re.ASCII) else f"[{json.dumps(name, ensure_ascii=False)}]"
        return _Place(self.key, self.label + text, (*self.path, name))

    def item(self, index: int, names: Sequence[str]) -> "_Place":
        return _Place(self.key, f"{self.label}[{names[index] if names else index}]", (*self.path, index))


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
    before, after = (_ABSENT if value is UNSET else _Value(value, mask(value)) for value in (old, new))
    if schemas and before.shown == after.shown == MASK and any(isinstance(it, dict | list) for it in (old, new)):
        outlines = (_Value(value, outline(value, schemas)) for value in (old, new))
        return [_masked(difference, schemas) for difference in _compare(_Place(key, key), *outlines)]
    return list(_compare(_Place(key, key), before, after))


def _masked(difference: Difference, schemas: Sequence[Schema]) -> Difference:
    old, new = (UNSET if value is UNSET else MASK for value in (difference.old, difference.new))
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
    """Return what the masks stand for, to tell whether a password has changed together with the text around it."""
    if value.real == value.shown:
        return []
    if not (isinstance(value.real, str) and isinstance(value.shown, str) and MASK in value.shown):
        return [_encode(value.real)]
    first, *middle, last = value.shown.split(MASK)
    parts, position, end = [], len(first), len(value.real) - len(last)
    for text in middle:
        found = value.real.find(text, position, end)
        if found < 0:
            return [_encode(value.real)]
        parts.append(value.real[position:found])
        position = found + len(text)
    return [*parts, value.real[position:end]]


def _compare_lists(place: _Place, old: _Value, new: _Value) -> Iterator[Difference]:
    """Yield the differences between two lists. Items are matched by name if they have names, and else by content."""
    old_names, new_names = _name_items(old, new)
    has_names = bool(old_names or new_names)
    if has_names:
        before, after = old_names, new_names
    else:
        before, after = list(map(_encode, old.real)), list(map(_encode, new.real))
    kept = align(before, after)
    unmatched = list(gaps(kept, range(len(before)), range(len(after))))
    moves = _find_moves(before, after, unmatched)

    arrived = set(moves.values())

    for gap_index, (old_gap, new_gap) in enumerate(unmatched):
        removed = [i for i in old_gap if i not in moves]
        added = [j for j in new_gap if j not in arrived]
        # Without names, an item that takes the place of another counts as its new version.
        edited_count = 0 if has_names else min(len(removed), len(added))
        for i, j in zip(removed[:edited_count], added[:edited_count], strict=True):
            yield from _compare(place.item(i, old_names), old.at(i), new.at(j))
        for i in removed[edited_count:]:
            yield from _compare(place.item(i, old_names), old.at(i), _ABSENT)
        for j in added[edited_count:]:
            yield from _compare(place.item(j, new_names), _ABSENT, new.at(j))
        for i in old_gap:
            if i not in moves:
                continue
            item = place.item(i, old_names)
            yield Difference(item.key, item.label, "moved", path=item.path, old=old.shown[i], moved_to=moves[i])
            yield from _compare(item, old.at(i), new.at(moves[i]))
        # A kept item follows each gap but the last. If it was matched by name, its content can still differ.
        if has_names and gap_index < len(kept):
            i, j = kept[gap_index]
            yield from _compare(place.item(i, old_names), old.at(i), new.at(j))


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
    if items and all(isinstance(item, dict) for item in items):
        for field in (*IDENTIFYING_FIELDS, *(name for name in items[0] if name.endswith(("_name", "_id")))):
            if _identifies(field, old) and _identifies(field, new):
                return [_name(field, item) for item in old.shown], [_name(field, item) for item in new.shown]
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

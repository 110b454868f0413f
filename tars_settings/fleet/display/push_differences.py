"""The differences that a planned or past push makes. Previews and the history share this comparison, so they agree."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Protocol

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.fleet.display.differences import DEFAULT, Difference, find_differences, key_of_part
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.protocol.names import KeySet, quote_name

Mask = Callable[[str, Any], Any]
"""Takes a key and its value, and returns the value with its secrets masked."""


class View(Protocol):
    """The values of a scope on one side of a past or planned push."""

    scope_schema: ScopeSchema

    def get(self, key: str) -> Any:
        """Return the unmasked value at a key, or UNSET."""

    def source(self, key: str) -> str:
        """Return the source of the value at a key, as in `Difference.old_source`."""

    def field_names(self, key: str) -> list[str] | None:
        """Return the fields of the nested model at a key, or None if the value must be compared as a whole."""


def compare_views(key: str, old: View, new: View, mask: Mask) -> Iterator[Difference]:
    """Yield the differences at a key, including a value that changes only its source.

    A nested model is compared field by field, because one secret field would otherwise mask the whole model.
    """
    old_names = old.field_names(key)
    new_names = new.field_names(key)
    if old_names is not None and new_names is not None and (old_names or new_names):
        for name in dict.fromkeys([*old_names, *new_names]):
            yield from compare_views(f"{key}.{quote_name(name)}", old, new, mask)
        return

    for difference in _compare_values(key, old, new, mask):
        part = key_of_part(difference)
        # An added list item has no old source, and a removed one has no new source. Looking up `part` would wrongly
        # return the source of the whole list.
        is_in_list = any(isinstance(step, int) for step in difference.path)
        yield replace(
            difference,
            old_source="" if is_in_list and difference.old is UNSET else old.source(part),
            new_source="" if is_in_list and difference.new is UNSET else new.source(part),
        )


def _compare_values(key: str, old: View, new: View, mask: Mask) -> list[Difference]:
    """Return the differences at a key that is not compared field by field. Their sources are not filled in."""
    before = old.get(key)
    after = new.get(key)
    found = find_differences(key, before, after, lambda value: mask(key, value), old.scope_schema.find(key))
    if not found and before is not UNSET and old.source(key) != new.source(key):
        return [Difference(key, key, "changed", old=mask(key, before), new=mask(key, after))]
    if isinstance(after, dict) and any(difference.path for difference in found):
        changed = [key_of_part(difference) for difference in found]
        found += _find_pinned_defaults(key, old, new, mask, changed=changed)
    return found


def _find_pinned_defaults(
    key: str, old: View, new: View, mask: Mask, *, changed: Sequence[str]
) -> Iterator[Difference]:
    """Yield the entries of a dict that keep their value, but no longer follow the default."""
    changed_keys = KeySet(changed)
    for entry in find_differences(key, {}, new.get(key), lambda value: mask(key, value), old.scope_schema.find(key)):
        part = key_of_part(entry)
        if not changed_keys.overlaps(part) and old.source(part) == DEFAULT and new.source(part) != DEFAULT:
            yield Difference(key, entry.label, "changed", entry.path, old=entry.new, new=entry.new)

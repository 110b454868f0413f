"""The diff of a past push, including the defaults and inherited values that it replaced or uncovered.

It is the diff that the preview showed, as far as that can still be known. Workers publish only today's classes, so a
default has a value only if all of them agree on it and it holds no secret.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.fleet.display.differences import DEFAULT, Difference, find_differences, key_of_part
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.mask import MASK
from tars_settings.protocol.merge import (
    Assignment,
    build_origins,
    effective,
    look_up,
    merge,
    origins_at,
    overlay,
    put,
    whole_keys_of,
)
from tars_settings.protocol.names import KeySet, is_at_or_above, keys_above, quote_name
from tars_settings.schema.defaults import Default, find_default, merge_with_default

DEFAULT_OR_INHERITED = "default or inherited"
UNKNOWN = "unknown"
"""The sources of a `Difference` where this host's history has a gap."""

Mask = Callable[[str, Any], Any]
"""Takes a key and its value, and returns the value with its secrets masked."""


class PastView:
    """The permanent values that a scope had at one moment, including inherited ones and defaults.

    Args:
        report: Today's classes.
        scope: The scope whose values these are.
        assignments: Those of the scope and of the scopes that it inherits from, in ascending precedence.
        fallback: The source of a value that no assignment sets: `DEFAULT`, or what a gap in the history leaves open.
        is_secret: Whether a push has marked the values as secret. No default is then shown.
    """

    def __init__(
        self, report: ScopeSchema, scope: str, assignments: Sequence[Assignment], *, fallback: str, is_secret: bool
    ) -> None:
        self.report = report
        self._scope = scope
        self._fallback = fallback
        self._is_secret = is_secret
        self._precedence = [assignment.scope for assignment in assignments]
        self._pushed = merge(assignments)
        self._origins = build_origins(assignments)
        self._whole_keys = whole_keys_of(effective(assignments))

    def get(self, key: str) -> Any:
        """Return the unmasked value at a key, or UNSET if there is none or it is unknown."""
        setting = self._setting_of(key)
        if setting is None:
            return self._get_model(key)
        value = merge_with_default(
            self.report.schemas,
            setting,
            default=self._shown_default(setting),
            pushed=look_up(self._pushed, setting),
            whole_keys=self._whole_keys,
        )
        tree: dict[str, Any] = {}
        put(tree, setting, value)
        return look_up(tree, key)

    def source(self, key: str) -> str:
        """Return the source of the value at a key, as in `Difference.old_source`."""
        if self.get(key) is UNSET:
            return self._source_of_missing(key)
        scopes = [origin.scope for origin in origins_at(self._origins, key).values()]
        if not scopes:
            return DEFAULT
        strongest = max(scopes, key=self._precedence.index)
        return "" if strongest == self._scope else strongest

    def field_names(self, key: str) -> list[str] | None:
        """Return the fields of the nested model at a key, or None if the value must be compared as a whole."""
        pushed = look_up(self._pushed, key)
        if self._is_secret or self._setting_of(key) or not (pushed is UNSET or isinstance(pushed, dict)):
            return None
        names: list[str] = []
        for part in self.report.find(key):
            for option in part.options:
                names += option.properties
        if not names:
            return None
        return names if pushed is UNSET else [*names, *pushed]

    def _setting_of(self, key: str) -> str | None:
        """Return the setting that a key is or lies in. None for a nested model, and for an unknown key."""
        return next((upper for upper in keys_above(key) if upper in self.report.settings), None)

    def _get_model(self, key: str) -> Any:
        pushed = look_up(self._pushed, key)
        if self._is_secret or not (pushed is UNSET or isinstance(pushed, dict)):
            return pushed
        tree: dict[str, Any] = {}
        for setting in self.report.settings:
            if is_at_or_above(key, setting) and self._default_of(setting).kind != "absent":
                put(tree, setting, self.get(setting))
        fields = look_up(tree, key)
        if fields is UNSET:
            return self._shown_default_of_model(key) if pushed is UNSET else pushed
        return fields if pushed is UNSET else overlay(fields, pushed)

    def _shown_default_of_model(self, key: str) -> Any:
        """Return None if that is the default of an optional model, and otherwise UNSET."""
        parts = self.report.find(key) if self._fallback == DEFAULT else []
        return None if parts and all(part.default is None for part in parts) else UNSET

    def _default_of(self, setting: str) -> Default:
        return find_default(self.report.schemas, setting, self._pushed)

    def _shown_default(self, setting: str) -> Any:
        if self._fallback != DEFAULT or self._is_secret:
            return UNSET
        default = self._default_of(setting)
        if default.kind == "unknown":
            return UNSET
        masked = self.report.mask({setting: default.value})[setting]
        # A worker masks a password within a default before it publishes the default.
        return UNSET if masked != default.value or MASK in str(masked) else default.value

    def _source_of_missing(self, key: str) -> str:
        setting = self._setting_of(key) or key
        if self._fallback != DEFAULT:
            return self._fallback
        if setting in self._whole_keys or self.report.is_required(setting) or self._shown_default(setting) is not UNSET:
            return ""
        return DEFAULT


def compare_views(key: str, old: PastView, new: PastView, mask: Mask) -> Iterator[Difference]:
    """Yield the differences at a key, including a value that changes only its source."""
    old_names = old.field_names(key)
    new_names = new.field_names(key)
    if old_names is not None and new_names is not None:
        for name in dict.fromkeys([*old_names, *new_names]):
            yield from compare_views(f"{key}.{quote_name(name)}", old, new, mask)
        return

    for difference in _compare_values(key, old, new, mask):
        part = key_of_part(difference)
        # An absent list item has no source. `part` is the key of the whole list, which has one.
        is_in_list = any(isinstance(step, int) for step in difference.path)
        yield replace(
            difference,
            old_source="" if is_in_list and difference.old is UNSET else old.source(part),
            new_source="" if is_in_list and difference.new is UNSET else new.source(part),
        )


def _compare_values(key: str, old: PastView, new: PastView, mask: Mask) -> list[Difference]:
    """Return the differences at a key that is not compared field by field. Their sources are not filled in."""
    before = old.get(key)
    after = new.get(key)
    found = find_differences(key, before, after, lambda value: mask(key, value), old.report.find(key))
    if not found and before is not UNSET and old.source(key) != new.source(key):
        return [Difference(key, key, "changed", old=mask(key, before), new=mask(key, after))]
    if isinstance(after, dict) and any(difference.path for difference in found):
        changed = [key_of_part(difference) for difference in found]
        found += _find_pinned_defaults(key, old, new, mask, changed=changed)
    return found


def _find_pinned_defaults(
    key: str, old: PastView, new: PastView, mask: Mask, *, changed: Sequence[str]
) -> Iterator[Difference]:
    """Yield the entries of a dict that keep their value, but no longer follow the default."""
    changed_keys = KeySet(changed)
    for entry in find_differences(key, {}, new.get(key), lambda value: mask(key, value), old.report.find(key)):
        part = key_of_part(entry)
        if not changed_keys.overlaps(part) and old.source(part) == DEFAULT and new.source(part) != DEFAULT:
            yield Difference(key, entry.label, "changed", entry.path, old=entry.new, new=entry.new)

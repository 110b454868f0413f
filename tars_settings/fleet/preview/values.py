"""The effective values of a scope or of one kind of worker, and the differences between two such views."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from msgspec import UNSET

from tars_settings.fleet.display.differences import DEFAULT, TEMPORARY, key_of_part
from tars_settings.fleet.display.push_differences import compare_views
from tars_settings.fleet.snapshot.desired_state import is_same
from tars_settings.fleet.snapshot.formatting import mask_secrets
from tars_settings.fleet.snapshot.holdings import WorkerView
from tars_settings.fleet.snapshot.pushes_by_class import ClassSet
from tars_settings.fleet.snapshot.settings import Setting, build_settings
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import Assignment, build_origins, effective, look_up, merge, origins_at, overlay, put
from tars_settings.protocol.names import ALL, KeySet, keys_above, service_of, top_level_field
from tars_settings.schema.model import SettingInfo


class ScopeValues:
    """The values that some pushes give to one application, including its defaults, and where each comes from.

    It covers the fields of *keys*. A key may have any name that the application reads.
    """

    def __init__(self, scope: str, class_set: ClassSet, pushed: Iterable[Assignment], keys: Iterable[str]) -> None:
        self._scope = scope
        self._own_name = class_set.own_name
        self.scope_schema = class_set.classes
        current = effective(pushed)
        self._pushed = merge(current)
        self._origins = build_origins(current)
        self._settings = _build_settings_of_fields(service_of(scope), class_set, current, keys)
        self._keys = KeySet(self._settings)

        self._unpublished = set[str]()
        """The settings whose default is unknown, because the workers do not publish it or disagree."""
        self._absent = set[str]()
        """The settings whose enclosing model is None. They are shown as null."""
        known: dict[str, Any] = {}
        for key in sorted(self._settings):
            self._add_setting(known, self._settings[key])

        # A field can be pushed under two names, such as `REDIS_PORT` and `port`. `known` already has the value of the
        # later push, so skip the other name, whose value may be out of date.
        under_own_names = {name: value for name, value in self._pushed.items() if class_set.field_of(name) == name}
        # `known` has only declared settings. Lay the pushed values over it, or the diff would miss a push such as
        # `audio=null`, which replaces a whole nested model.
        self._values = overlay(known, under_own_names)

    def _add_setting(self, known: dict[str, Any], setting: Setting) -> None:
        """Put the value of a setting into the tree of *known* values, or note why it has none."""
        key = setting.info.key
        if setting.info.differs or self.scope_schema.omits_default(key, self._pushed):
            self._unpublished.add(key)
        missing_model = self.scope_schema.find_missing_model(key, self._pushed)
        if missing_model:
            put(known, missing_model, None)
            self._absent.add(key)
            return
        has_known_default = key not in self._unpublished and not self.scope_schema.is_required(key)
        if setting.assignment or has_known_default:
            put(known, key, setting.value)

    def get(self, key: str) -> Any:
        """Return the value at a key, or UNSET if there is none or the workers do not publish it."""
        key = self._own_name(key)
        return None if key in self._absent else look_up(self._values, key)

    def field_names(self, key: str) -> list[str] | None:
        """Return the fields that the nested model at a key has, or None if the value must be compared as a whole."""
        name, value = self._own_name(key), self.get(key)
        if name in self._settings or not self._keys.has_below(name):
            return None
        if isinstance(value, dict):
            return list(value)
        return [] if look_up(self._pushed, name) is UNSET else None

    def source(self, key: str) -> str:
        """Return the source of the value at a key, as in `Difference.old_source`."""
        key = self._own_name(key)
        if self.get(key) is UNSET:
            return DEFAULT if self._unpublished.intersection(keys_above(key)) else ""
        setting = self._settings.get(key)
        origins = origins_at(self._origins, key).values()
        origin = setting.assignment if setting else max(origins, key=lambda it: it.push, default=None)
        if origin is None:
            return DEFAULT
        if origin.scope != self._scope:
            return origin.scope
        return TEMPORARY if origin.for_s else ""


def _build_settings_of_fields(
    service: str, class_set: ClassSet, pushed: list[Assignment], keys: Iterable[str]
) -> dict[str, Setting]:
    """Return all settings in the top-level fields that contain *keys*, by key."""
    infos: dict[str, SettingInfo] = {}
    for key in keys:
        field = class_set.field_of(class_set.own_name(key))
        infos.update(class_set.settings_in(field))
    settings = build_settings(service, infos, pushed, {service: class_set.classes.ranked_schemas})
    return {setting.info.key: setting for setting in settings}


class Deviation(NamedTuple):
    """A part of a setting whose old or new value on a worker is not the one that the scope's diff shows."""

    key: str
    is_new: bool
    """Whether the new value differs. Otherwise only the old one does."""
    value: Any
    """The worker's masked value, or UNSET if it has none."""
    source: str


class Outcome:
    """The values of some keys before and after a push to a scope. No key may be below another."""

    def __init__(self, before: FleetSnapshot, after: FleetSnapshot, scope: str, keys: Sequence[str]) -> None:
        self.before, self.after, self.scope = before, after, scope
        self.inherited = before.scopes_above(scope)
        self.class_set = before.class_set_of(scope)
        self.old, self.new = self._scope_values(before, keys), self._scope_values(after, keys)
        self.differences = {key: list(compare_views(key, self.old, self.new, self.mask)) for key in keys}

    def _scope_values(self, snapshot: FleetSnapshot, keys: Sequence[str]) -> ScopeValues:
        class_set = self.class_set
        fields = set(map(class_set.field_of, keys))
        pushed = class_set.rename(snapshot.pushes.assignments(self.inherited))
        return ScopeValues(self.scope, class_set, (it for it in pushed if class_set.field_of(it.key) in fields), keys)

    def mask(self, key: str, value: Any, scope: str = "") -> Any:
        """Return a value with everything masked that is secret before or after the push."""
        for snapshot in (self.before, self.after):
            value = mask_secrets(snapshot, scope or self.scope, key, value)
        return value

    def deviations(self, before: WorkerView, after: WorkerView, explained: KeySet) -> Iterator[Deviation]:
        """Yield where a worker's other scopes or own classes make it deviate from `differences`.

        *explained* are the keys to skip, under the worker's own names.
        """
        # Cache the worker's old and new values by top-level field, so that a dict is built once, not for each entry.
        by_field: dict[object, tuple[ScopeValues, ScopeValues]] = {}
        for key in self.differences:
            name = before.own_name(key)
            is_explained = explained.overlaps(name) and not explained.has_below(name)
            if is_explained or not (self._can_deviate(before, name) or self._can_deviate(after, name)):
                continue
            field = top_level_field(name), name == key
            if field not in by_field:
                by_field[field] = self._worker_values(before, key), self._worker_values(after, key)
            old, new = by_field[field]
            changed = KeySet([*map(key_of_part, self.differences[key]), *self._differing(key, old, new)])
            in_new = self._differing(key, self.new, new)
            for part in dict.fromkeys([*in_new, *self._differing(key, self.old, old)]):
                if changed.overlaps(part) and not explained.overlaps(before.own_name(part)):
                    yield self._describe(part, new if part in in_new else old, is_new=part in in_new)

    def _can_deviate(self, view: WorkerView, key: str) -> bool:
        """Return whether a worker has other classes than the diff assumes, or a further scope that sets the field."""
        class_set = view.class_set
        has_other_classes = class_set.is_known and not class_set.classes.has_same_classes(self.class_set.classes)
        if has_other_classes and self.scope != ALL:
            return view.defines(key)
        further_scopes = [scope for scope in view.scopes if scope not in self.inherited]
        return bool(view.pushed_index(key).in_scopes(*further_scopes).assignments)

    def _worker_values(self, view: WorkerView, key: str) -> ScopeValues:
        name = view.own_name(key)
        # Use the worker's own classes for the defaults, except in a push to `_all`. The diff for `_all` omits defaults
        # on which services disagree, so every worker would seem to deviate from it. Only the worker's classes can
        # resolve a key that they have renamed, so use them then even for `_all`.
        is_own = name != key or (view.class_set.is_known and self.scope != ALL)
        return ScopeValues(self.scope, view.class_set if is_own else self.class_set, view.accepted(name), [name])

    def _describe(self, key: str, values: ScopeValues, *, is_new: bool) -> Deviation:
        value, source = values.get(key), values.source(key)
        if value is UNSET:
            return Deviation(key, is_new, UNSET, source)
        return Deviation(key, is_new, self.mask(key, value), self.scope if source in ("", TEMPORARY) else source)

    def _differing(self, key: str, one: ScopeValues, other: ScopeValues) -> list[str]:
        """Return the keys of the parts whose values differ. They come from a masked diff, so they reveal no secret."""
        parts = dict.fromkeys(map(key_of_part, compare_views(key, one, other, self.mask)))
        return [part for part in parts if other.get(part) is UNSET or not is_same(one.get(part), other.get(part))]

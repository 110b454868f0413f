"""The effective values of a scope or of one kind of worker, and the differences between two such views."""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.fleet.display.differences import DEFAULT, TEMPORARY, Difference, find_differences, key_of_part
from tars_settings.fleet.push.shadowing import accepted
from tars_settings.fleet.snapshot.diff import is_same
from tars_settings.fleet.snapshot.settings import build_settings
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import Assignment, build_origins, effective, look_up, merge, origins_at, overlay, put
from tars_settings.protocol.names import KeySet, keys_above, quote_name, service_of
from tars_settings.protocol.status import Refusal


class ScopeValues:
    """The effective values of a scope, including defaults, and where each comes from.

    *pushed* replaces the assignments of the scope and of those that it inherits from, to get a worker's view.
    """

    def __init__(self, snapshot: FleetSnapshot, scope: str, pushed: Sequence[Assignment] | None = None) -> None:
        self._scope, service = scope, service_of(scope)
        report = snapshot.report(service)
        if pushed is None:
            pushed = snapshot.pushes.assignments(snapshot.scopes_above(scope))
        current = effective(snapshot.with_current_names(pushed, scope))
        settings = build_settings(service, report.settings, current, {service: report.schemas})
        self._settings = {setting.info.key: setting for setting in settings}
        self._keys = KeySet(self._settings)
        self._origins = build_origins(current)
        self._unpublished = {key for key, it in self._settings.items() if it.info.differs or report.omits_default(key)}
        known: dict[str, Any] = {}
        for key, setting in sorted(self._settings.items()):
            if setting.assignment or not (report.is_required(key) or key in self._unpublished):
                put(known, key, setting.value)
        # Pushed values that fit no setting, such as null in place of a nested model, are changes too.
        self._values = overlay(known, merge(current))

    def get(self, key: str) -> Any:
        """Return the value at a key, or UNSET if there is none or the workers do not publish it."""
        return look_up(self._values, key)

    def is_nested_model(self, key: str) -> bool:
        """Return whether a key stands for several settings."""
        return key not in self._settings and self._keys.has_below(key)

    def source(self, key: str) -> str:
        """Return the source of the value at a key, as in `Difference.old_source`."""
        if self.get(key) is UNSET:
            return DEFAULT if self._unpublished.intersection(keys_above(key)) else ""
        setting = self._settings.get(key)
        origins = origins_at(self._origins, key).values()
        origin = setting.assignment if setting else max(origins, key=lambda it: it.push, default=None)
        if origin is None:
            return DEFAULT
        return origin.scope if origin.scope != self._scope else TEMPORARY if origin.for_s else ""


def compare(snapshot: FleetSnapshot, scope: str, key: str, old: ScopeValues, new: ScopeValues) -> Iterator[Difference]:
    """Yield the differences at a key, including a value that changes only its source."""
    before, after = old.get(key), new.get(key)
    fields: list[Any] = [{} if value is UNSET else value for value in (before, after)]
    if old.is_nested_model(key) and all(isinstance(it, dict) for it in fields) and any(fields):
        for name in fields[0] | fields[1]:  # One secret field would otherwise mask the whole model.
            yield from compare(snapshot, scope, f"{key}.{quote_name(name)}", old, new)
        return

    def mask(value: Any) -> Any:
        return snapshot.mask(scope, {key: value})[key]

    found = find_differences(key, before, after, mask, snapshot.report(service_of(scope)).find(key))
    if not found and old.source(key) != new.source(key) and before is not UNSET:
        found = [Difference(key, key, "changed", old=mask(before), new=mask(after))]
    for difference in found:
        part = key_of_part(difference)
        is_in_list = any(isinstance(step, int) for step in difference.path)
        yield replace(
            difference,
            old_source="" if is_in_list and difference.old is UNSET else old.source(part),
            new_source="" if is_in_list and difference.new is UNSET else new.source(part),
        )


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
        self._above = before.scopes_above(scope)
        self._old, self._new = ScopeValues(before, scope), ScopeValues(after, scope)
        self.differences = {key: list(compare(before, scope, key, self._old, self._new)) for key in keys}

    def deviations(self, scopes: Sequence[str], refused: Sequence[Refusal], explained: KeySet) -> Iterator[Deviation]:
        """Yield where a worker's other *scopes* make it deviate from `differences`, except at the *explained* keys."""
        others = [scope for scope in scopes if scope not in self._above]
        touched = KeySet(a.key for it in (self.before, self.after) for scope in others for a in it.assignments(scope))
        keys = [key for key in self.differences if touched.overlaps(key)]
        if not (keys := [key for key in keys if explained.has_below(key) or not explained.overlaps(key)]):
            return
        old, new = (
            ScopeValues(it, self.scope, accepted(it.pushes.assignments(scopes), refused))
            for it in (self.before, self.after)
        )
        for key in keys:
            changed = KeySet([*map(key_of_part, self.differences[key]), *self._differing(key, old, new)])
            in_new = self._differing(key, self._new, new)
            for part in dict.fromkeys([*in_new, *self._differing(key, self._old, old)]):
                if changed.overlaps(part) and not explained.overlaps(part):
                    own = new if part in in_new else old
                    value = own.get(part)
                    masked = value if value is UNSET else self.before.mask(self.scope, {part: value})[part]
                    source = own.source(part)
                    is_own = value is not UNSET and source in ("", TEMPORARY)
                    yield Deviation(part, part in in_new, masked, self.scope if is_own else source)

    def _differing(self, key: str, one: ScopeValues, other: ScopeValues) -> list[str]:
        """Return the keys of the parts whose values differ. They come from the diff, so they contain no secret."""
        parts = dict.fromkeys(map(key_of_part, compare(self.before, self.scope, key, one, other)))
        return [part for part in parts if other.get(part) is UNSET or not is_same(one.get(part), other.get(part))]

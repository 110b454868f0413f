"""Predicts which workers would apply a push, from the pushed values and from the workers' latest reports.

Only a worker can run its validators, so a rejection is not predicted.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any, Literal, NamedTuple, get_args

from msgspec import UNSET, Struct
from msgspec.structs import replace

from tars_settings.fleet.preview.values import Outcome
from tars_settings.fleet.push.shadowing import infer_shadows
from tars_settings.fleet.snapshot.diff import is_same
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.usage import ASSIGNMENT
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.merge import Assignment, look_up, merge
from tars_settings.protocol.names import KeySet, is_at_or_above, keys_above, overlap, quote_name
from tars_settings.protocol.status import Refusal, Status, is_frozen
from tars_settings.schema.lookup import find_keys
from tars_settings.schema.model import Schema

MAX_OVERRIDING_SCOPES = 3
"""If more scopes than this override a key, they share one `Caveat`."""
MODEL_DEFAULT = "nested model's own default"
"""The `Caveat.source` of a value that a local source causes only indirectly, as for `model_default`."""

_KeepingKind = Literal[
    "frozen", "unknown", "stronger", "other_new", "hidden", "local", "model_default", "merged", "retried"
]
Kind = Literal[_KeepingKind, "other_old", "local_old", "offline", "unreported", "restart"]
KEEPING_KINDS: tuple[Kind, ...] = get_args(_KeepingKind)
"""The kinds of caveat whose workers do not count as getting the change."""


class Caveat(Struct, frozen=True, omit_defaults=True):
    """Workers that would not change as the diff shows, or might not, for the same reason."""

    kind: Kind
    """
    - `frozen`: they receive no live updates.
    - `unknown`: they do not define the setting.
    - `stronger`: a group or worker override takes precedence.
    - `other_new`: another of their scopes gives them a new value other than the one in the diff.
    - `hidden`: a local source, such as the environment, takes precedence.
    - `local`: without the pushed value, they use a value from a local source.
    - `model_default`: they use the default of a nested model's class, because a local source sets another field.
    - `merged`: a local source sets entries of the same dict, and workers do not report which.
    - `retried`: an override may take precedence, depending on whether this push makes a rejected change to it valid.
    - `other_old`: they get the new value, but another of their scopes gives them a different value now.
    - `local_old`: the push replaces a value from a local source, or one that the application has assigned.
    - `offline`: they get the push when they reconnect, and do not report their classes or local settings until then.
    - `unreported`: they do not report their local settings, as before version 0.5.0.
    - `restart`: they read the setting only at startup.
    """
    workers: tuple[str, ...]
    key: str = ""
    """Empty if the caveat concerns the whole push."""
    source: str = ""
    """The overriding scope, or the kind of local source. Empty if it is unknown or differs between the workers."""
    value: Any = UNSET
    """The masked value that they have from the scope in `source`, if they are known to hold one such value."""


class Impact(Struct, frozen=True):
    """How many workers would get a push, and why the others would not."""

    workers: int
    """The number of known workers in the scope."""
    online: int
    """The number of online workers that get every change, including those that then need a restart."""
    offline: int
    """The number of offline workers that get every change when they reconnect."""
    caveats: tuple[Caveat, ...]


class _Cause(NamedTuple):
    kind: Kind
    key: str = ""
    source: str = ""
    value: str = ""
    """The masked value of a `Deviation`, as JSON so that it is hashable."""
    is_held: bool = True
    """For `stronger`, whether the worker is known to use the overriding scope's current value."""


def find_impact(outcome: Outcome, push: Sequence[Assignment]) -> Impact:
    """Return the impact of *push*, whose assignments are in `outcome.after` but not in `outcome.before`."""
    predictor, workers = _Predictor(outcome, push), outcome.before.workers(outcome.scope)
    affected, receiving = defaultdict[_Cause, list[str]](list), list[Worker]()
    for worker in workers:
        causes = predictor.predict(worker)
        for cause in causes:
            affected[cause].append(worker.name)
        if not any(cause.kind in KEEPING_KINDS for cause in causes):
            receiving.append(worker)
    online = sum(worker.is_online for worker in receiving)
    return Impact(len(workers), online, len(receiving) - online, tuple(_to_caveats(outcome, affected)))


def _to_caveats(outcome: Outcome, affected: Mapping[_Cause, Sequence[str]]) -> Iterator[Caveat]:
    by_key = defaultdict[_Cause, list[_Cause]](list)
    for cause in sorted(affected, key=lambda it: (*KEEPING_KINDS, it.kind).index(it.kind)):
        by_key[cause._replace(source="", value="", is_held=True)].append(cause)
    for (kind, key, *_), causes in by_key.items():
        origins = {(cause.source, cause.value) for cause in causes}
        if kind in ("stronger", "retried", "other_new", "other_old") and len(origins) > MAX_OVERRIDING_SCOPES:
            yield Caveat(kind, tuple(sorted({name for cause in causes for name in affected[cause]})), key)
            continue
        for cause in causes:
            kept = _kept_value(outcome, cause.source, key) if kind == "stronger" and cause.is_held else UNSET
            shown = json.loads(cause.value) if cause.value else kept
            yield Caveat(kind, tuple(affected[cause]), key, cause.source, shown)


def _kept_value(outcome: Outcome, source: str, key: str) -> Any:
    """Return the masked value of an overriding scope, or UNSET unless workers have it both before and after the push.

    The same operation can change that scope too, and a dict is only a part of what workers merge.
    """
    name = outcome.after.current_names(outcome.scope, [key]).get(key, key)
    old, new = (look_up(merge(it.assignments(source)), name) for it in (outcome.before, outcome.after))
    if new is UNSET or isinstance(new, dict) or not is_same(old, new):
        return UNSET
    return outcome.after.mask(source, {name: new})[name]


class _Predictor:
    """Finds the causes for each worker. Most workers of a large fleet are alike, so each kind is examined once."""

    def __init__(self, outcome: Outcome, push: Sequence[Assignment]) -> None:
        before, after, scope = outcome.before, outcome.after, outcome.scope
        self._outcome, self._before, self._after, self._scope = outcome, before, after, scope
        self._report = before.report(scope)
        self._keys = {it.key for it in push}
        self._values = {it.key: it.value for it in push if not (it.is_unset or it.is_ended)}
        # A cancellation has no effect wherever an unset would have none.
        unsets = [replace(it, is_ended=False, is_unset=True) for it in push if it.is_ended]
        self._contested = FleetSnapshot(after.pushes.with_planned(unsets), after.reports) if unsets else after
        self._assignments = cache(after.assignments)
        self._causes = cache(self._find_causes)

    def predict(self, worker: Worker) -> Sequence[_Cause]:
        status = worker.status
        if is_frozen(status):
            return [_Cause("frozen")]
        scopes = tuple(it for it in worker.scopes if it == self._scope or self._assignments(it))
        relevant = Status(
            "ready" if worker.is_online else "offline",
            schemas=status.schemas,
            refused=status.refused,
            hidden=tuple(key for key in status.hidden if key not in status.assigned),
            restart=status.restart,
            local=status.local,
        )
        return self._causes(scopes, relevant, is_up_to_date=self._before.is_up_to_date(worker))

    def _find_causes(self, scopes: tuple[str, ...], status: Status, *, is_up_to_date: bool) -> list[_Cause]:
        schemas = self._report.schemas_of(status.schemas)
        names = find_keys(schemas, self._keys)
        causes = [_Cause("offline" if status.state == "offline" else "unreported")] if status.local is None else []
        unknown = {key for key in self._keys if schemas and not _find(schemas, names[key])}
        causes += [_Cause("unknown", key) for key in self._values if key in unknown]

        def is_held(key: str, source: str) -> bool:
            return is_up_to_date and _holds_pushed(names.get(key, key), source, status, schemas)

        if len(contested := scopes[scopes.index(self._scope) :]) > 1:
            stronger = self._overriding_scopes(contested, status.refused, self._keys - unknown)
            # A worker validates its rejected changes again with each push. They can add an override or remove one.
            retried = self._overriding_scopes(contested, (), self._keys - unknown) if status.refused else stronger
            for key, by in (retried | stronger).items():
                is_certain = key in stronger and key in retried
                causes.append(
                    _Cause("stronger", key, by, is_held=is_held(key, by)) if is_certain else _Cause("retried", key, by)
                )

        @cache
        def pushed_values(snapshot: FleetSnapshot) -> dict[str, Any]:
            return merge(snapshot.with_current_names(snapshot.pushes.assignments(scopes), self._scope))

        def pushed_at(key: str) -> tuple[Any, Any]:
            return look_up(pushed_values(self._before), key), look_up(pushed_values(self._after), key)

        for key in sorted(self._keys - unknown):
            name = names[key]
            leaves = dict(_leaves(name, self._values[key])) if key in self._values else {}
            found = [cause for leaf, value in leaves.items() for cause in _local_causes(leaf, value, status, schemas)]
            found += _uncovered_causes(name, KeySet(leaves), status, pushed_at)
            found += _replaced_causes(leaves, status, pushed_at)
            overridden = KeySet(cause.key for cause in found if cause.kind == "hidden")
            causes += found
            for setting in _restart_only(schemas, name):
                if not overridden.overlaps(setting):
                    default = next((part.default for part in _find(schemas, setting)), UNSET)
                    old, new = (default if value is UNSET else value for value in pushed_at(setting))
                    is_changed = old is not new and (new is UNSET or not is_same(old, new))
                    if is_changed or KeySet(status.restart).overlaps(setting):
                        causes.append(_Cause("restart", setting))
        keeping = {*unknown, *(cause.key for cause in causes if cause.kind in KEEPING_KINDS)}
        explained = KeySet(names.get(key, key) for key in keeping)
        deviations = self._deviations(scopes, status, explained, causes.copy())
        causes += [it if is_held(it.key, it.source) else it._replace(value="") for it in deviations]
        return list(dict.fromkeys(causes))

    def _deviations(
        self, scopes: Sequence[str], status: Status, explained: KeySet, known: Iterable[_Cause]
    ) -> Iterator[_Cause]:
        local = KeySet(cause.key for cause in known if cause.kind == "local_old")
        for it in self._outcome.deviations(scopes, status.refused, explained):
            if it.is_new or not local.overlaps(it.key):
                value = "" if it.value is UNSET else json.dumps(it.value)
                yield _Cause("other_new" if it.is_new else "other_old", it.key, it.source, value)

    def _overriding_scopes(self, scopes: Sequence[str], refused: Sequence[Refusal], keys: set[str]) -> dict[str, str]:
        """Return the scope that overrides each of the pushed *keys*, if any does."""
        shadows = infer_shadows(self._contested, self._scope, self._keys, scopes, refused)
        return {shadow.key: shadow.by for shadow in shadows if shadow.scope == self._scope and shadow.key in keys}


def _find(schemas: Iterable[Schema], key: str) -> list[Schema]:
    return [part for schema in schemas for part in schema.find(key)]


def _holds_pushed(key: str, source: str, status: Status, schemas: Sequence[Schema]) -> bool:
    """Return whether a worker's report shows that nothing keeps it from using the value of a key in scope *source*."""
    if status.state == "offline" or status.local is None or any(part.local for part in _find(schemas, key)):
        return False
    if any(it.scope == source and not it.key for it in status.refused):  # The rejected push may have set the key.
        return False
    refused = find_keys(schemas, (it.key for it in status.refused if it.key)).values()
    local = (other for it in status.local if not it.overridable or it.source == ASSIGNMENT for other in it.keys)
    return not KeySet([*local, *status.hidden, *status.restart, *refused]).overlaps(key)


def _leaves(key: str, value: Any) -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict) and value:
        for name, inner in value.items():
            yield from _leaves(f"{key}.{quote_name(name)}", inner)
    else:
        yield key, value


def _local_causes(key: str, value: Any, status: Status, schemas: Sequence[Schema]) -> Iterator[_Cause]:
    """Yield the reasons, apart from other pushes, why a worker would not use one pushed leaf value."""
    parts = _find(schemas, key)
    if not parts and any(part.has_fields for part in _find(schemas, key.rpartition(".")[0])):
        if find_keys(schemas, [key])[key] == key:
            yield _Cause("unknown", key)
        return
    groups = [group for group in status.local or () if not group.overridable and group.source != ASSIGNMENT]
    local = next(((other, group.source) for group in groups for other in group.keys if overlap(other, key)), None)
    if key in status.hidden or any(part.local for part in parts):
        yield _Cause("hidden", key, local[1] if local else "")
    elif local and is_at_or_above(key, local[0]) and value != {}:
        yield _Cause("hidden", key, local[1])
    elif local:
        yield _Cause("merged", *local)


def _uncovered_causes(
    key: str, leaves: KeySet, status: Status, pushed_at: Callable[[str], tuple[Any, Any]]
) -> Iterator[_Cause]:
    """Yield the local values that a worker would use for an unset key, or for the fields that a pushed object omits.

    *leaves* are the keys that the push sets. *pushed_at* returns the worker's old and new pushed value at a key.
    """
    for group in (group for group in status.local or () if group.source != ASSIGNMENT):
        for other in (other for other in group.keys if overlap(other, key) and not leaves.overlaps(other)):
            old, new = pushed_at(max(key, other, key=len))
            if (old is UNSET and new is UNSET) or (new is not UNSET and group.overridable):
                continue
            if not is_at_or_above(key, other) or isinstance(new, dict):
                yield _Cause("merged", other, group.source)
            elif new is not UNSET:
                yield _Cause("hidden", other, group.source)
            else:
                yield _Cause("model_default" if group.indirect else "local", other, group.source)


def _replaced_causes(
    leaves: Iterable[str], status: Status, pushed_at: Callable[[str], tuple[Any, Any]]
) -> Iterator[_Cause]:
    """Yield the local values that a worker uses until the pushed *leaves* take precedence over them."""
    for group in (group for group in status.local or () if group.overridable):
        for key in filter(set(group.keys).__contains__, leaves):
            if group.source == ASSIGNMENT or pushed_at(key)[0] is UNSET:
                yield _Cause("local_old", key, MODEL_DEFAULT if group.indirect else group.source)


def _restart_only(schemas: Sequence[Schema], key: str) -> Iterator[str]:
    """Yield the key, or the fields below it, that an application reads only at startup."""
    parts = _find(schemas, key)
    if fields := {name: part for parent in parts for name, part in parent.settings(f"{key}.")}:
        yield from (name for name, part in fields.items() if part.restart and not part.has_fields)
        return
    for upper in keys_above(key):  # A dict entry has the flag of the field that contains it.
        parent, _, name = upper.rpartition(".")
        owners = _find(schemas, parent) if parent else schemas
        if any(name in option.properties for owner in owners for option in owner.options):
            yield from [key] if any(part.restart for part in _find(schemas, upper)) else ()
            return

"""Predicts what a push would do to one kind of worker, by comparing its views before and after the push.

Only a worker can run its validators, so a rejection is not predicted.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, Literal, NamedTuple, get_args

from msgspec import UNSET

from tars_settings.fleet.preview.values import Outcome
from tars_settings.fleet.snapshot.desired_state import is_same
from tars_settings.fleet.snapshot.holdings import ASSIGNMENT, Holding, WorkerView
from tars_settings.fleet.snapshot.push_obstacles import find_kept_entries, infer_shadows
from tars_settings.protocol.merge import Assignment, look_up, merge
from tars_settings.protocol.names import KeySet, is_at_or_above, keys_above, overlap, quote_name
from tars_settings.protocol.status import LocalKeys, Shadow
from tars_settings.schema.model import Schema

MODEL_DEFAULT = "nested model's own default"
"""The `Caveat.source` of a value that a local source causes only indirectly, as for `model_default`."""

_KeepingKind = Literal[
    "frozen", "unknown", "stronger", "other_new", "hidden", "local", "model_default", "merged", "retried"
]
Kind = Literal[_KeepingKind, "other_old", "rejected_old", "local_old", "offline", "unreported", "restart"]
KEEPING_KINDS: tuple[Kind, ...] = get_args(_KeepingKind)
"""The kinds of caveat whose workers do not count as getting the change."""


class Cause(NamedTuple):
    """One reason why a worker would not change as the diff shows. The fields are those of `Caveat`."""

    kind: Kind
    key: str = ""
    source: str = ""
    value: str = ""
    """The masked value as JSON, so that it is hashable. Empty if the worker is not known to hold one such value."""
    is_uncertain: bool = False


class Views(NamedTuple):
    """The views of one worker around a planned push."""

    before: WorkerView
    after: WorkerView
    contested: WorkerView
    """Like `after`, but with each cancellation of a temporary value treated as an unset.

    This view shows where a cancellation is overridden: a scope that would override the unset overrides it too.
    """


class _LocalValue(NamedTuple):
    """A key that a worker sets itself, and the kind of source, such as its environment."""

    key: str
    source: str


class Prediction:
    """What the assignments of a *push* would do to the workers that have these *views*."""

    def __init__(self, outcome: Outcome, push: Sequence[Assignment], views: Views) -> None:
        self._outcome, self._scope = outcome, outcome.scope
        self._before, self._after, self._contested = views
        self._keys = sorted({it.key for it in push})
        self._values = {it.key: it.value for it in push if not (it.is_unset or it.is_ended)}
        class_set = views.before.class_set
        self._schemas = class_set.classes.schemas if class_set.is_known else []
        self._confirmed: dict[str, bool] = {}

    def find_causes(self) -> list[Cause]:
        """Return every reason why the workers would not change as the diff shows, or might not."""
        view = self._before
        if view.is_frozen:
            return [Cause("frozen")]
        causes = []
        if view.local is None:
            causes.append(Cause("unreported" if view.is_online else "offline"))
        known = []
        unknown = []
        for key in self._keys:
            if self._schemas and not view.class_set.own_names(key):
                unknown.append(key)
                causes.append(Cause("unknown", key))
            else:
                known.append(key)
        causes += self._find_overrides(known)
        for key in known:
            causes += self._find_local_causes(key)

        # Collect the keys that are already known not to get the new value, such as one that the environment overrides.
        # The checks below skip them, so that the preview gives no second reason for the same key.
        explained = KeySet([*map(view.own_name, unknown), *self._names_with(KEEPING_KINDS, causes)])
        for key in known:
            causes += self._find_rejections(key, explained)
        replaced = KeySet(self._names_with(("local_old", "rejected_old"), causes))
        causes += self._find_deviations(explained, replaced)
        return list(dict.fromkeys(causes))

    def _names_with(self, kinds: Sequence[Kind], causes: Iterable[Cause]) -> list[str]:
        """Return the key of each cause of these *kinds*, as the workers' classes name it: a push may use an alias."""
        return [self._before.own_name(cause.key) for cause in causes if cause.kind in kinds]

    def _find_rejections(self, key: str, explained: KeySet) -> Iterator[Cause]:
        """Yield the parts of a key whose old value in the diff the workers reject, except at *explained* keys."""
        name = self._before.own_name(key)
        for change in self._before.rejected_at(name):
            part = key if is_at_or_above(change.key, name) else change.key
            if change.scope in self._outcome.inherited and not explained.overlaps(self._before.own_name(part)):
                yield Cause("rejected_old", part)

    def _find_overrides(self, keys: Sequence[str]) -> Iterator[Cause]:
        """Yield the scopes that override the pushed keys."""
        view = self._contested
        accepted = infer_shadows(view, self._scope, keys, view.accepted_index)
        # This push may make a worker accept values that it has rejected so far, which can change the overrides. So find
        # the overrides a second time, as if the worker accepted everything.
        retried = infer_shadows(view, self._scope, keys, view.pushed_index) if view.has_rejections else accepted
        for key in keys:
            yield from self._describe_override(key, accepted.get(key, []), retried.get(key, []))

    def _describe_override(self, key: str, accepted: Sequence[Shadow], retried: Sequence[Shadow]) -> Iterator[Cause]:
        """Yield the scope that overrides a pushed key, if any does."""
        shadows = accepted or retried
        if not shadows:
            return
        source = shadows[-1].by
        if not accepted or not retried:
            yield Cause("retried", key, source)
            return
        entries = self._find_kept_entries(key)
        for entry in entries:
            yield Cause("stronger", entry.key, entry.scope, self._kept_value(entry.key, entry.scope))
        if not entries:
            yield Cause("stronger", key, source, self._kept_value(self._contested.own_name(key), source))

    def _find_kept_entries(self, key: str) -> list[Assignment]:
        """Return the dict entries that scopes with higher precedence keep in place although *key* is unset.

        Empty if any part of them is secret, because the name of an entry can be secret too.
        """
        entries = find_kept_entries(self._after, self._scope, key)
        value = look_up(merge(entries), key)
        return entries if entries and self._outcome.mask(key, value) == value else []

    def _kept_value(self, key: str, source: str) -> str:
        """Return the value of an overriding scope, if the workers hold it both before and after the push.

        Otherwise, return an empty string. The value can differ because the same operation may change that scope too.
        A dict is never returned, because workers merge it with the entries of other scopes.
        """
        old = self._before.accepted_index(key).in_scopes(source).value_at(key)
        new = self._after.accepted_index(key).in_scopes(source).value_at(key)
        if new is UNSET or isinstance(new, dict) or not is_same(old, new) or not self._is_held(key):
            return ""
        return json.dumps(self._outcome.mask(key, new, scope=source))

    def _is_held(self, key: str) -> bool:
        """Return whether the workers' status shows that nothing keeps them from using the fleet's value of a key."""
        view, name = self._before, self._before.own_name(key)
        pushed = view.pushed_index(name).around(name)
        if view.local is None or any(overlap(it.key, name) and view.find_refusal(it) for it in pushed):
            return False
        holdings = view.holdings(name)
        return bool(holdings) and all(map(self._is_confirmed, holdings))

    def _is_confirmed(self, holding: Holding) -> bool:
        # Cache the answer: a push can set many entries of one dict, and `holding.key` is that dict's key for each.
        if holding.key not in self._confirmed:
            self._confirmed[holding.key] = not (holding.obstacle or holding.setting.info.local)
        return self._confirmed[holding.key]

    def _find_deviations(self, explained: KeySet, replaced: KeySet) -> Iterator[Cause]:
        """Yield the values that the workers' other scopes or own defaults give them, except at *explained* keys."""
        for it in self._outcome.deviations(self._before, self._after, explained):
            if it.is_new or not replaced.overlaps(self._before.own_name(it.key)):
                value = json.dumps(it.value) if it.value is not UNSET and self._is_held(it.key) else ""
                yield Cause("other_new" if it.is_new else "other_old", it.key, it.source, value)

    # Local sources and restarts

    def _find_local_causes(self, key: str) -> list[Cause]:
        name = self._before.own_name(key)
        leaves = dict(_leaves(name, self._values[key])) if key in self._values else {}
        causes: list[Cause] = []
        for leaf, value in leaves.items():
            causes += self._find_hiding(self._before.own_name(leaf), value, is_in_object=leaf != name)
        causes += self._find_uncovered(name, KeySet(leaves))
        causes += self._find_replaced(leaves)
        hidden = KeySet(cause.key for cause in causes if cause.kind == "hidden")
        for cause in causes:
            # The push removes a value that a local source already overrides. The worker's value stays the same, so
            # report no restart for this key.
            if cause.kind == "local" and self._before.overriding_source(cause.key):
                hidden.add(cause.key)
        for setting in _restart_only(self._schemas, name):
            if not hidden.overlaps(setting):
                causes += self._find_restart(setting)
        return causes

    def _pushed_at(self, key: str) -> tuple[Any, Any]:
        """Return the workers' old and new pushed value at a key."""
        return self._before.pushed_index(key).value_at(key), self._after.pushed_index(key).value_at(key)

    def _find_hiding(self, key: str, value: Any, *, is_in_object: bool) -> Iterator[Cause]:
        """Yield the reasons, apart from other pushes, why the workers would not use one pushed leaf value."""
        parts = _find(self._schemas, key)
        if not parts and _is_in_model(self._schemas, key):
            yield Cause("unknown", key)
            return

        local = self._find_stronger_local(key)
        if local and is_at_or_above(key, local.key) and value != {}:
            yield Cause("hidden", key, local.source)
            return

        is_hidden_now = key in self._before.hidden_keys and self._before.overriding_source(key) != ASSIGNMENT
        is_hidden = is_hidden_now or any(part.local for part in parts)
        if is_hidden:
            yield Cause("hidden", key, local.source if local else "")
        # A local source may override some entries of the dict, so warn. A whole dict also changes the entries that it
        # omits. For a single pushed entry that is already reported as `hidden`, the warning would add nothing.
        if local and (is_in_object or not is_hidden):
            yield Cause("merged", local.key, local.source)

    def _find_stronger_local(self, key: str) -> _LocalValue | None:
        """Return the first local value that overlaps a key and takes precedence over pushes."""
        for group in self._before.local or ():
            if group.overridable or group.source == ASSIGNMENT:
                continue
            for local_key in group.keys:
                if overlap(local_key, key):
                    return _LocalValue(key=local_key, source=group.source)
        return None

    def _find_uncovered(self, key: str, leaves: KeySet) -> Iterator[Cause]:
        """Yield the local values that apply for an unset key, or for the fields that a pushed object omits.

        *leaves* are the keys that the push sets.
        """
        for group in self._before.local or ():
            if group.source == ASSIGNMENT:
                continue
            for local_key in group.keys:
                if not overlap(local_key, key) or leaves.overlaps(local_key):
                    continue
                kind = self._classify_uncovered(key, local_key, group)
                if kind:
                    yield Cause(kind, local_key, group.source)

    def _classify_uncovered(self, key: str, local_key: str, group: LocalKeys) -> Kind | None:
        """Return what a local value of *group* does once a push to *key* no longer sets it, or None if nothing."""
        inner_key = max(key, local_key, key=len)
        old, new = self._pushed_at(inner_key)
        is_still_pushed = new is not UNSET
        if old is UNSET and not is_still_pushed:
            return None
        if is_still_pushed and group.overridable:
            return None
        if not is_at_or_above(key, local_key) or isinstance(new, dict):
            return "merged"
        if is_still_pushed:
            return "hidden"
        return "model_default" if group.indirect else "local"

    def _find_replaced(self, leaves: Mapping[str, Any]) -> Iterator[Cause]:
        """Yield the local values that the workers use until the pushed *leaves* take precedence over them."""
        for group in self._before.local or ():
            if not group.overridable:
                continue
            local_keys = set(group.keys)
            for key in leaves:
                if key not in local_keys:
                    continue
                old, _ = self._pushed_at(key)
                if group.source == ASSIGNMENT or old is UNSET:
                    yield Cause("local_old", key, MODEL_DEFAULT if group.indirect else group.source)

    def _find_restart(self, key: str) -> Iterator[Cause]:
        """Yield a cause if the push changes a restart-only setting, or leaves it with a pending restart."""
        default = next((part.default for part in _find(self._schemas, key)), UNSET)
        old, new = (default if value is UNSET else value for value in self._pushed_at(key))
        is_changed = old is not new and (new is UNSET or not is_same(old, new))
        is_pending = any(overlap(key, other) for other in self._before.restart_keys)
        if is_changed or is_pending:
            # If a restart is already pending, this change may restore the value that the worker started with, and so
            # make the restart unnecessary. Workers do not report that value, so the outcome is uncertain.
            yield Cause("restart", key, is_uncertain=is_changed and is_pending)


def _find(schemas: Iterable[Schema], key: str) -> list[Schema]:
    return [part for schema in schemas for part in schema.find(key)]


def _leaves(key: str, value: Any) -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict) and value:
        for name, inner in value.items():
            yield from _leaves(f"{key}.{quote_name(name)}", inner)
    else:
        yield key, value


def _restart_only(schemas: Sequence[Schema], key: str) -> list[str]:
    """Return the key, or the fields below it, that an application reads only at startup."""
    fields: dict[str, Schema] = {}
    for model in _find(schemas, key):
        fields.update(model.settings(f"{key}."))
    if fields:
        return [name for name, part in fields.items() if part.restart and not part.has_fields]
    # A dict entry has no `restart` flag of its own, so use that of the nearest declared field around it.
    for upper in keys_above(key):
        if _is_field(schemas, upper):
            is_restart_only = any(part.restart for part in _find(schemas, upper))
            return [key] if is_restart_only else []
    return []


def _is_field(schemas: Sequence[Schema], key: str) -> bool:
    """Return whether a class declares a key, as opposed to holding it in a dict."""
    parent, _, name = key.rpartition(".")
    owners = _find(schemas, parent) if parent else schemas
    options = chain.from_iterable(owner.options for owner in owners)
    return any(name in option.properties for option in options)


def _is_in_model(schemas: Sequence[Schema], key: str) -> bool:
    """Return whether the parent of a key has declared fields."""
    parent, _, _ = key.rpartition(".")
    return any(part.has_fields for part in _find(schemas, parent))

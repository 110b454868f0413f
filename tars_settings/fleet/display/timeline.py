"""The timeline of a scope: everything that changed the settings of its workers, with one entry per user action.

It covers the scope, the scopes that it inherits from, and those that override it for some of its workers. Group
membership and the service's settings are today's, because workers do not report their past.

Entries are structs that serialize to JSON, so that the CLI and the web UI show the same facts.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property, partial
from operator import itemgetter
from typing import Any, Literal

from msgspec import UNSET, Struct
from msgspec.structs import replace

from tars_settings.fleet.display.differences import DEFAULT, Difference, find_differences
from tars_settings.fleet.history.log import PastPush
from tars_settings.fleet.history.past_values import PastValue, PastValues, Position, push_keys
from tars_settings.fleet.history.rollouts import Rollout
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import mask_value
from tars_settings.protocol.merge import look_up, put
from tars_settings.protocol.names import ALL, is_at_or_above, service_of
from tars_settings.protocol.reasons import Rollback, format_reason, is_canary, rollback_of, without_marker
from tars_settings.protocol.temporary import CANCEL_TTL_S
from tars_settings.text import has_words, to_text

DEFAULT_OR_INHERITED = "default or inherited"
UNKNOWN = "unknown"
"""The sources of a `Difference` where this host's history has a gap."""


class Entry(Struct, frozen=True):
    """One user action. Secrets are masked unless the timeline reveals them."""

    kind: Literal["push", "rollback", "rollout", "canary"]
    """`canary` is a single stage, shown without its rollout."""
    scope: str
    """The target. For a rollout, this is the service."""
    epoch: int
    """The revision to pass to `rollback`. 0 for a rollout that has not reached the service."""
    at: int
    """The Unix time of that revision, or of a rollout's start if there is none."""
    writer: str
    by: str
    signers: tuple[str, ...]
    is_revoked: bool
    reason: str
    """The user's own words, without a marker."""
    for_s: int
    """The TTL in seconds, or 0 if the values are permanent."""
    is_cancellation: bool
    """Whether the push only ends the temporary values of its keys."""
    values: dict[str, Any]
    unset: tuple[str, ...]
    differences: tuple[Difference, ...]
    """The changes to the scope's permanent values. A key has none if the push repeats its value."""
    other_keys: tuple[str, ...]
    """The keys of a push to `_all` that the service does not define. A rollback undoes them too."""
    rollback: Rollback | None
    rollout: Rollout | None


class Page(Struct, frozen=True):
    """The latest entries that match a filter, newest first."""

    entries: list[Entry]
    older: int
    """The number of matching entries beyond the limit."""


@dataclass
class _Action:
    position: Position
    push: PastPush
    """The push that represents the action."""
    rollout: Rollout | None = None
    pushes: list[PastPush] = field(default_factory=list)


class Timeline:
    """The timeline of a service, a group or a worker. That of `_all` covers the whole fleet.

    Without *count_ended*, the stages of ended rollouts have no worker counts, which is faster in a large fleet.
    """

    def __init__(self, snapshot: FleetSnapshot, scope: str, *, reveal: bool = False, count_ended: bool = True) -> None:
        self._snapshot, self._scope, self._reveal, self._count_ended = snapshot, scope, reveal, count_ended
        self._histories: dict[str, PastValues] = {}

    @cached_property
    def scopes(self) -> list[str]:
        """The scopes that the timeline covers, in ascending precedence."""
        return list(dict.fromkeys((*self._snapshot.scopes(self._scope), self._scope)))

    def pushes(self) -> list[PastPush]:
        """Return the individual pushes, newest first. Their secrets are never masked."""
        return [push for _, push in reversed(self._placed)]

    def page(
        self, *, since_s: float = 0, before_s: float = 0, by: str = "", search: str = "", limit: int | None = None
    ) -> Page:
        """Return the latest entries that match all filters. Only those entries are diffed.

        A rollout matches *since_s* and *by* if any of its pushes does. *search* never matches a masked value.
        """
        actions = [
            action
            for action in self._actions
            if any(push.at >= since_s for push in action.pushes)
            and (not before_s or action.push.at < before_s)
            and any(is_by(push, by) for push in action.pushes)
            and (not search or has_words(self._searchable_texts(action), search))
        ]
        entries = list(map(self._describe, actions[:limit]))
        return Page(entries, len(actions) - len(entries))

    def rollouts(self) -> Iterator[tuple[Rollout, int, Callable[[], Entry]]]:
        """Yield each unmasked rollout, newest first, with the time of its last push and a function for its entry."""
        for action in self._actions:
            if action.rollout:
                yield action.rollout, max(push.at for push in action.pushes), partial(self._describe, action)

    def describe(self, push: PastPush) -> Entry:
        """Return an entry for one unmasked push from the snapshot's history, even if it is part of a rollout."""
        history = self._history(push.scope)
        return self._describe(_Action(history.positions[history.pushes.index(push)], push, None, [push]))

    # Which pushes, and which of them belong together

    def _history(self, scope: str) -> PastValues:
        if scope not in self._histories:
            self._histories[scope] = PastValues(self._snapshot.pushes, scope, self._snapshot.history(scope))
        return self._histories[scope]

    @cached_property
    def _placed(self) -> list[tuple[Position, PastPush]]:
        """The pushes with their positions, oldest first."""
        histories = map(self._history, self.scopes)
        placed = [pair for history in histories for pair in zip(history.positions, history.pushes, strict=True)]
        placed.sort(key=itemgetter(0))
        return [(position, push) for position, push in placed if self._own_keys(push)]

    def _own_keys(self, push: PastPush) -> list[str]:
        return [key for key in push_keys(push) if push.scope != ALL or key not in self._foreign_keys]

    @cached_property
    def _foreign_keys(self) -> set[str]:
        """The keys pushed to `_all` that the service defines under no name. Empty if its settings are unknown."""
        if self._scope == ALL:
            return set()
        report = self._snapshot.report(service_of(self._scope))
        if not any(schema.properties for schema in report.schemas):
            return set()
        keys = {key for push in self._history(ALL).pushes for key in push_keys(push)}
        unknown = {key for key in keys if not any(schema.find(key) for schema in report.schemas)}
        return unknown - report.current_names(unknown).keys()

    @cached_property
    def _actions(self) -> list[_Action]:
        """The user actions, newest first."""
        found = self._snapshot._rollouts(service_of(self._scope), count_ended=self._count_ended)
        rollouts = {place: it for it in found for place in it.pushes}
        actions, by_rollout = [], dict[tuple[str, str], _Action]()
        for position, push in self._placed:
            rollout = rollouts.get((push.scope, push.epoch))
            if rollout is None or not _is_part_of(push, rollout):
                actions.append(_Action(position, push, None, [push]))
                continue
            action = by_rollout.setdefault((rollout.service, rollout.id), _Action(position, push, rollout))
            if not action.pushes:
                actions.append(action)
            action.pushes.append(push)
            if push.scope == rollout.service and not push.for_s:
                action.position, action.push = position, push
        return sorted(actions, key=lambda action: action.position)[::-1]

    def _searchable_texts(self, action: _Action) -> Iterator[str]:
        if rollout := action.rollout:
            yield from ("rollout", rollout.state, rollout.outcome, *(stage.scope for stage in rollout.stages))
        for push in action.pushes:
            yield from (push.scope, push.by, push.writer, *push_keys(push))
            yield from (without_marker(push.reason),) if rollout else (push.reason, format_reason(push.reason))
            keys = self._own_keys(push)
            for key, value in (*push.values.items(), *push.former.items()):
                if key in keys:
                    yield f"{key}={to_text(self._mask(push.scope, key, key in push.secret, value))}"

    # What an action changed

    def _describe(self, action: _Action) -> Entry:
        push, rollout = action.push, action.rollout
        scope, keys = rollout.service if rollout else push.scope, self._own_keys(push)
        is_cancellation = push.for_s == CANCEL_TTL_S and not rollout
        secret = {*push.secret, *(rollout.secret if rollout else ())}
        values, differences = {}, list[Difference]()
        for key in sorted(keys):
            old, new = self._previous(action, scope, key), push.values.get(key, UNSET)
            mask = partial(self._mask, scope, key, key in secret or bool(old and old.is_secret))
            if new is not UNSET:
                values[key] = mask(new)
            if not is_cancellation:
                schemas = self._snapshot.report(service_of(scope)).find(key)
                found = find_differences(key, old.value if old else UNSET, new, mask, schemas)
                differences += self._with_sources(found, scope, action.position, is_known=old is not None)
                if old and isinstance(new, dict) and (dropped := self._dropped_defaults(action, scope, key, new)):
                    found = find_differences(key, dropped, {}, mask, schemas)
                    differences += (replace(difference, old_source=DEFAULT) for difference in found)
        rollback = None if rollout else rollback_of(push)
        return Entry(
            kind="rollout" if rollout else "rollback" if rollback else "canary" if is_canary(push) else "push",
            scope=scope,
            epoch=push.epoch if push.scope == scope else 0,
            at=push.at,
            writer=push.writer,
            by=push.by,
            signers=push.signers,
            is_revoked=push.is_revoked,
            reason=rollout.reason if rollout else without_marker(push.reason),
            for_s=0 if rollout or is_cancellation else push.for_s,
            is_cancellation=is_cancellation,
            values=values,
            unset=tuple(key for key in push.unset if key in keys),
            differences=tuple(differences),
            other_keys=tuple(key for key in push_keys(push) if key not in keys),
            rollback=rollback,
            rollout=rollout and replace(rollout, values=values),
        )

    def _previous(self, action: _Action, scope: str, key: str) -> PastValue | None:
        """Return the value that a key had in the target scope, or None if it is unknown."""
        push, history = action.push, self._history(scope)
        if push.scope != scope:
            return history.value_before(action.position, key)
        return PastValue(push.former.get(key, UNSET)) if history.is_complete_at(push.epoch - 1) else None

    def _dropped_defaults(self, action: _Action, scope: str, key: str, new: dict[str, Any]) -> dict[str, Any]:
        """Return the entries of today's default that a whole dict removed, where only entries were pushed before."""
        info = self._snapshot.report(service_of(scope)).settings.get(key)
        if info is None or not isinstance(info.default, dict) or new.keys() >= info.default.keys():
            return {}
        pushed: set[str] = set()
        for other in self._snapshot.scopes_above(scope):
            past = self._previous(action, other, key)
            if past is None or self._was_whole(action, other, key):
                return {}
            pushed.update(past.value if isinstance(past.value, dict) else ())
        return {name: it for name, it in info.default.items() if pushed and name not in pushed and name not in new}

    def _was_whole(self, action: _Action, scope: str, key: str) -> bool:
        """Return whether a scope had replaced the default of a dict before an action, instead of extending it."""
        history = self._history(scope)
        for position, push in zip(reversed(history.positions), reversed(history.pushes), strict=True):
            is_earlier = push.epoch < action.push.epoch if scope == action.push.scope else position < action.position
            if is_earlier and not push.for_s and (keys := [it for it in push_keys(push) if is_at_or_above(it, key)]):
                tree: dict[str, Any] = {}
                for other in sorted(keys):
                    put(tree, other, push.values.get(other, UNSET))
                return look_up(tree, key) is not UNSET
        return False

    def _with_sources(
        self, differences: Iterable[Difference], scope: str, position: Position, *, is_known: bool
    ) -> Iterator[Difference]:
        """Yield the differences, each with the source of a value that the scope itself did not set."""
        for difference in differences:
            if difference.path or difference.kind == "changed":
                yield difference
                continue
            is_removed = difference.kind == "removed"
            source, value = self._fallback(scope, position, difference) if is_known or is_removed else (UNKNOWN, UNSET)
            kind = difference.kind if value is UNSET else "changed"
            if is_removed:
                yield replace(difference, kind=kind, new=value, new_source=source)
            else:
                yield replace(difference, kind=kind, old=value, old_source=source)

    def _fallback(self, scope: str, position: Position, difference: Difference) -> tuple[str, Any]:
        """Return the scope that a key was inherited from and its value, or else `DEFAULT` and UNSET.

        The source is empty if the setting has no default. The value is also UNSET if it is secret or not a scalar.
        """
        key = difference.key
        for wider in reversed(self._snapshot.scopes_above(scope)[:-1]):
            past = self._history(wider).value_before(position, key)
            if past is None:
                return DEFAULT_OR_INHERITED, UNSET
            if past.value is not UNSET:
                is_secret = past.is_secret or difference.is_secret
                is_public = all(self._mask(it, key, is_secret, past.value) == past.value for it in (wider, scope))
                return wider, past.value if is_public and not isinstance(past.value, dict | list) else UNSET
        return "" if self._snapshot.report(service_of(scope)).is_required(key) else DEFAULT, UNSET

    def _mask(self, scope: str, key: str, is_secret: bool, value: Any) -> Any:
        if self._reveal:
            return value
        # A fleet that is focused on a service must mask the values of `_all` as those of the service.
        for other in (scope, service_of(self._scope)) if scope == ALL else (scope,):
            value = self._snapshot.mask(other, {key: value})[key]
        return mask_value(value, is_secret)


def is_by(push: PastPush, name: str) -> bool:
    """Return whether *name* is empty, or is the user or a writer key that made or re-signed a push."""
    return name in ("", push.by, push.writer, *push.signers)


def _is_part_of(push: PastPush, rollout: Rollout) -> bool:
    """Return whether a rollout's entry tells everything about a push.

    Any operator can attach a rollout's ID to a push, and that must not hide the push from the audit trail.
    """
    is_own = (push.writer, push.by) == (rollout.writer, rollout.by)
    if push.for_s == CANCEL_TTL_S:
        return (is_own or push.rollout is not None) and rollout.values.keys() >= set(push_keys(push))
    is_stage = any((stage.scope, stage.epoch) == (push.scope, push.epoch) for stage in rollout.stages)
    has_right_ttl = bool(push.for_s) != (push.scope == rollout.service)
    return is_own and is_stage and has_right_ttl and push.values == rollout.values and not push.unset

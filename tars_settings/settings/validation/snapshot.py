"""Building a snapshot: valid settings, made from the values of this process and as many of the fleet's as possible.

A push can be valid for one worker and not for another, so each worker decides which values it refuses. The result
follows from the pushes, the class and the environment, and not from the order of arrival: so equal workers have equal
settings. These rules apply, in this order:

1. If all values together are valid, they apply. Nearly always, this is the only validation.
2. An invalid value of this process itself is not the fleet's fault. If it is new, it raises an error.
3. A value in use stays without a new validation until its own key changes, whether the fleet or this process has set
   it. It can be the path of a file that was deleted, for example.
4. Otherwise the pushes are replayed in the order in which they were made, and in a conflict the newer one loses: see
   `selection`.
5. If the replay finds no valid settings, the previous ones stay. At a start, these are the last known good ones, or
   those without the fleet.

For example, a class demands that `low` is below `high`, which is 10. A push of `low=20` is refused. After a push of
`high=30`, both values apply.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Generic

from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.shadowing import find_shadowed
from tars_settings.protocol.status import Refusal, Shadow
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.validation.aliases import PushedNames, resolve_shared_names, use_field_names
from tars_settings.settings.validation.attempt import Attempt, S, assignment_id
from tars_settings.settings.validation.resolver import Resolver
from tars_settings.settings.validation.selection import NOTHING, Excluded, Selection


@dataclass(frozen=True)
class Snapshot(Generic[S]):
    """A settings object, and what became of the fleet's values."""

    settings: S
    assignments: tuple[Assignment, ...] = field(default=(), repr=False)
    """The assignments that the settings were made with."""
    refused: tuple[Refusal, ...] = ()
    """Pushed values that are not used, because the settings are not valid with them."""
    hidden: tuple[str, ...] = ()
    """Pushed keys that the environment, files or arguments of this process override."""
    unknown: tuple[str, ...] = ()
    """Pushed keys that the class does not have. This is normal while releases differ."""
    received: Sequence[Assignment] = field(default=(), repr=False)
    """All assignments from which these were chosen. The next search continues after them."""
    excluded: Excluded = field(default_factory=dict, repr=False)
    """Those that are not used."""
    shadowed: tuple[Shadow, ...] = ()
    """Pushed values that a stronger scope overrides."""


def build_snapshot(
    model: type[S],
    local: LocalValues,
    assignments: Sequence[Assignment],
    previous: Snapshot[S] | None = None,
    last_known_good: Callable[[], Sequence[Assignment]] = tuple,
    settings: S | None = None,
    carry_over_from: S | None = None,
) -> Snapshot[S]:
    """Return valid settings with as many of the fleet's values as possible.

    Args:
        model: The settings class.
        local: The result of `read_local_values`.
        assignments: All assignments that count, in the order that `merge` expects.
        previous: The snapshot to replace, perhaps with other local values. None at a start.
        last_known_good: Returns the assignments that were saved on this host. It is called only if they are needed.
        settings: An object to initialise. Without it, the result has a new object with read-only fields.
        carry_over_from: The object whose generated values stay. By default it is that of *previous*.

    Raises:
        ValidationError: the values of this process are invalid or incomplete. This happens only if they are new.
    """
    resolver = Resolver(model, local, previous.settings if previous else None, carry_over_from, settings)
    if previous is None:
        assignments = assignments or last_known_good()
    assignments = resolve_shared_names(model, assignments)
    named = use_field_names(model, assignments)
    first = resolver.attempt(named)
    if first.error is None:
        snapshot = _to_snapshot(resolver.finish(first), received=named)
    else:
        snapshot = _build_partial(first, named, previous, lambda: use_field_names(model, last_known_good()), resolver)
    return _for_status(snapshot, PushedNames(assignments, named))


def reject_changes(previous: Snapshot[S], assignments: Sequence[Assignment], message: str) -> Snapshot[S]:
    """Return the previous snapshot, with a rejection of every push that it does not reflect."""
    known = {(assignment.push, assignment.is_ended) for assignment in previous.received or previous.assignments}
    new = (a for a in assignments if (a.push, a.is_ended) not in known)
    rejected = [Refusal(assignment.scope, assignment.epoch, "", message) for assignment in new]
    earlier = [refusal for refusal in previous.refused if refusal in previous.excluded.values() or refusal.key]
    return replace(previous, refused=_unique([*earlier, *rejected]))


def select(model: type[S], local: LocalValues, assignments: Sequence[Assignment]) -> tuple[Snapshot[S], list[str]]:
    """Return what a new worker would make of the fleet's values, and the required settings that have no value.

    If there are such settings, the snapshot has no valid settings object.
    """
    resolver = Resolver(model, local, None, None, None)
    assignments = resolve_shared_names(model, assignments)
    named = use_field_names(model, assignments)
    selection = Selection(resolver, named, (), resolver.attempt(named))
    chosen, excluded = selection.choose()
    snapshot = _to_snapshot(chosen, selection.rejections(excluded))
    return _for_status(snapshot, PushedNames(assignments, named)), chosen.missing


def _for_status(snapshot: Snapshot[S], names: PushedNames) -> Snapshot[S]:
    """Return a snapshot that reports the shadowed values, and all keys under the names that were pushed."""
    refused = tuple(Refusal(r.scope, r.epoch, names.key(r.scope, r.epoch, r.key), r.message) for r in snapshot.refused)
    shadowed = tuple(
        Shadow(value.scope, names.key(value.scope, value.epoch, value.key), by.scope, by.epoch)
        for value, by in find_shadowed(snapshot.assignments)
    )
    return replace(snapshot, refused=refused, hidden=names.with_aliases(snapshot.hidden), shadowed=shadowed)


def _build_partial(
    first: Attempt[S],
    assignments: Sequence[Assignment],
    previous: Snapshot[S] | None,
    last_known_good: Callable[[], Sequence[Assignment]],
    resolver: Resolver[S],
) -> Snapshot[S]:
    """Return settings with a part of the assignments, after the *first* attempt with all of them failed."""
    has_new_values = resolver.has_new_local_values
    if has_new_values:
        first.raise_local_errors(resolver.attempt(()))
    accepted = resolver.keep_accepted()
    if accepted is not None:
        selection = Selection(resolver, assignments, accepted, first)
        progress = (previous.received, previous.excluded) if previous and not has_new_values else ()
        chosen, excluded = selection.choose(*progress)
        if chosen.error is None:
            return _to_snapshot(resolver.finish(chosen), selection.rejections(excluded), assignments, excluded)
    if previous is not None:
        if has_new_values:
            raise first.masked_error()
        return reject_changes(previous, assignments, first.message)
    for fallback in (last_known_good(), ()):
        current = resolver.attempt(fallback)
        if current.error is None:
            rejected = first.reject_all(_without(first.assignments, fallback))
            return _to_snapshot(resolver.finish(current), rejected.values())
    raise first.masked_error()


def _to_snapshot(
    attempt: Attempt[S],
    refused: Iterable[Refusal] = (),
    received: Sequence[Assignment] = (),
    excluded: Excluded = NOTHING,
) -> Snapshot[S]:
    dropped = attempt.dropped_keys() if attempt.error is None else []
    hidden, unknown = tuple(attempt.input.hidden), tuple(dict.fromkeys((*attempt.input.unknown, *dropped)))
    return Snapshot(attempt.settings, attempt.assignments, _unique(refused), hidden, unknown, received, excluded)


def _without(assignments: Iterable[Assignment], used: Iterable[Assignment]) -> Iterator[Assignment]:
    used_ids = set(map(assignment_id, used))
    return (assignment for assignment in assignments if assignment_id(assignment) not in used_ids)


def _unique(refused: Iterable[Refusal]) -> tuple[Refusal, ...]:
    return tuple(dict.fromkeys(refused))

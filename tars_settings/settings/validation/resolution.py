"""Resolving valid settings from the local values and as many of the fleet's values as possible.

A push can be valid for one worker and invalid for another, so each worker decides which values it rejects. The result
depends on the pushes, the class and the environment, but not on arrival order, so identical workers end up with
identical settings. These rules apply, in order:

1. If all values are valid together, they apply. This is nearly always the only validation.
2. An invalid local value is not the fleet's fault. If it is new, it raises an error.
3. A value in effect is not revalidated until its own key changes, whether it is pushed or local. It may be the path of
   a file that has since been deleted, for example.
4. Otherwise the pushes are replayed in the order in which they were made, and in a conflict the newer one loses: see
   `rejections`.
5. If the replay finds no valid settings, the previous settings stay. At startup, the fallback is the last-known-good
   values, or else the local values alone.

For example, a class requires `low` to be below `high`, which is 10. A push of `low=20` is rejected. After a push of
`high=30`, both values apply.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from pydantic_settings import BaseSettings

from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.shadowing import shadowed_values
from tars_settings.protocol.status import Refusal, Shadow
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.validation.aliases import PushedNames, resolve_shared_names, use_field_names
from tars_settings.settings.validation.attempt import Attempt, assignment_id, without_ids
from tars_settings.settings.validation.compacted_values import with_fallbacks
from tars_settings.settings.validation.local_keys import LocalKey, local_keys
from tars_settings.settings.validation.rejections import NOTHING, Excluded, Selection
from tars_settings.settings.validation.resolver import Purpose, Resolver


@dataclass(frozen=True)
class Resolution[S: BaseSettings]:
    """A settings object, and the outcome of each pushed value."""

    settings: S = field(repr=False)
    assignments: tuple[Assignment, ...] = field(default=(), repr=False)
    """The assignments that the settings were built from."""
    refused: tuple[Refusal, ...] = ()
    """Pushed values that were rejected, because they would make the settings invalid."""
    hidden: tuple[str, ...] = ()
    """Pushed keys that the environment, files or arguments of this process override."""
    unknown: tuple[str, ...] = ()
    """Pushed keys that the class does not define. This is normal while application versions differ."""
    received: Sequence[Assignment] = field(default=(), repr=False)
    """All assignments that were considered. The next selection resumes after them."""
    excluded: Excluded = field(default_factory=dict, repr=False)
    """The received assignments that are not applied."""
    shadowed: tuple[Shadow, ...] = ()
    """Pushed values that a higher-precedence scope overrides."""
    overwritten: Sequence[str] = ()
    """Pushed keys whose values the class's own code discards. Only a worker looks for them."""

    @cached_property
    def local(self) -> list[LocalKey]:
        """The settings that this process's own sources set. Computed on first use, so that it delays no push."""
        provenance = getattr(self.settings, "__provenance__", None)
        return local_keys(self.settings, provenance.local, provenance.requested) if provenance else []


def resolve[S: BaseSettings](
    model: type[S],
    local: LocalValues,
    assignments: Sequence[Assignment],
    previous: Resolution[S] | None = None,
    last_known_good: Callable[[], Sequence[Assignment]] = tuple,
    settings: S | None = None,
    carry_over_from: S | None = None,
    purpose: Purpose = Purpose.APPLY,
) -> Resolution[S]:
    """Return valid settings with as many of the fleet's values as possible.

    Args:
        model: The settings class.
        local: The result of `read_local_values`.
        assignments: All assignments for this worker, in the order that `merge` expects.
        previous: The resolution to replace, which may have different local values. None at startup.
        last_known_good: Returns the assignments that were saved on this host. Called only if they are needed.
        settings: An object to initialise. Values that are carried over may be in another one: use the resolution's.
            By default, a new object with read-only fields is created.
        carry_over_from: The object whose generated values are kept if there is no *previous* resolution.
        purpose: What the resolution is for.

    Raises:
        ValidationError: the local values are invalid or incomplete. Raised only if they are new.
    """
    resolver = Resolver(
        model,
        local,
        previous=previous.settings if previous else None,
        carry_over_from=carry_over_from,
        settings=settings,
        purpose=purpose,
    )
    assignments = resolve_shared_names(model, assignments)
    named = use_field_names(model, assignments)
    first = resolver.attempt(named)
    if first.error is None:
        resolution = _to_resolution(first, resolver.finish(first), received=named)
    else:
        resolution = _build_partial(first, named, previous, last_known_good, resolver)
    return _for_status(resolution, PushedNames(assignments, named))


def reject_changes[S: BaseSettings](
    previous: Resolution[S], assignments: Sequence[Assignment], message: str
) -> Resolution[S]:
    """Return the previous resolution, with a rejection of every push that it does not reflect."""
    known = {(assignment.push, assignment.is_ended) for assignment in previous.received or previous.assignments}
    rejected = []
    for assignment in assignments:
        if (assignment.push, assignment.is_ended) not in known:
            rejected.append(Refusal(assignment.scope, assignment.epoch, "", message))
    # Ignore the messages, because those in `refused` may have been masked further.
    excluded = {(refusal.scope, refusal.epoch, refusal.key) for refusal in previous.excluded.values() if refusal}
    earlier = [it for it in previous.refused if it.key or (it.scope, it.epoch, it.key) in excluded]
    return replace(previous, refused=_unique([*earlier, *rejected]))


def select[S: BaseSettings](
    model: type[S], resolver: Resolver[S], assignments: Sequence[Assignment]
) -> tuple[Resolution[S], Attempt[S]]:
    """Return the resolution that a new worker would build, and the attempt that it comes from.

    If the attempt has an error, the resolution's settings object is not valid.
    """
    assignments = resolve_shared_names(model, assignments)
    named = use_field_names(model, assignments)
    selection = Selection(resolver, named, (), resolver.attempt(named))
    chosen, excluded = selection.choose()
    resolution = _to_resolution(chosen, chosen.settings, selection.rejections(excluded))
    return _for_status(resolution, PushedNames(assignments, named)), chosen


def _for_status[S: BaseSettings](resolution: Resolution[S], names: PushedNames) -> Resolution[S]:
    """Return the resolution with shadowed values added, and with keys spelled as they were pushed."""
    refused = []
    for refusal in resolution.refused:
        key = names.key(refusal.scope, refusal.epoch, refusal.key)
        refused.append(Refusal(refusal.scope, refusal.epoch, key, refusal.message))
    shadowed = []
    for value, by in shadowed_values(resolution.assignments):
        key = names.key(value.scope, value.epoch, value.key)
        shadowed.append(Shadow(value.scope, key, by.scope, by.epoch))
    hidden = names.with_aliases(resolution.hidden)
    return replace(resolution, refused=tuple(refused), hidden=hidden, shadowed=tuple(shadowed))


def _build_partial[S: BaseSettings](
    first: Attempt[S],
    assignments: Sequence[Assignment],
    previous: Resolution[S] | None,
    last_known_good: Callable[[], Sequence[Assignment]],
    resolver: Resolver[S],
) -> Resolution[S]:
    """Return a resolution with a subset of the assignments, after the *first* attempt with all of them has failed."""
    model = type(first.settings)
    if resolver.has_new_local_values:
        first.raise_local_errors(without_fleet=resolver.attempt(()))

    if previous is None:
        saved = use_field_names(model, last_known_good())
        assignments = with_fallbacks(assignments, in_use=saved, seen=saved)
    else:
        seen = previous.received or previous.assignments
        assignments = with_fallbacks(assignments, in_use=previous.assignments, seen=seen)

    accepted = resolver.keep_accepted()
    if accepted is not None:
        selection = Selection(resolver, assignments, pinned=accepted, first=first)
        if previous is None or resolver.has_new_local_values:
            chosen, excluded = selection.choose()
        else:
            chosen, excluded = selection.choose(previous.received, previous.excluded)
        if chosen.error is None:
            settings = resolver.finish(chosen)
            refused = selection.rejections(excluded)
            return _to_resolution(chosen, settings, refused, received=assignments, excluded=excluded)

    # The replay has found no valid subset of the pushed values, so fall back to the last values that were valid.
    if previous is None:
        return _build_fallback(first, use_field_names(model, last_known_good()), resolver)
    if resolver.has_new_local_values:
        # Keeping the previous settings would silently ignore the new local values.
        raise first.masked_error()
    return reject_changes(previous, assignments, first.message)


def _build_fallback[S: BaseSettings](
    first: Attempt[S], saved: Sequence[Assignment], resolver: Resolver[S]
) -> Resolution[S]:
    """Return a resolution of the *saved* assignments, or else of the local values alone, or raise the *first* error."""
    for fallback in (saved, ()):
        current = resolver.attempt(fallback)
        if current.error is None:
            fallback_ids = set(map(assignment_id, fallback))
            rejected = first.reject_all(without_ids(first.assignments, fallback_ids))
            return _to_resolution(current, resolver.finish(current), rejected.values())
    raise first.masked_error()


def _to_resolution[S: BaseSettings](
    attempt: Attempt[S],
    settings: S,
    refused: Iterable[Refusal] = (),
    received: Sequence[Assignment] = (),
    excluded: Excluded = NOTHING,
) -> Resolution[S]:
    dropped = attempt.dropped_keys() if attempt.error is None else []
    return Resolution(
        settings,
        assignments=attempt.assignments,
        refused=_unique(refused),
        hidden=tuple(attempt.input.hidden),
        unknown=tuple(dict.fromkeys((*attempt.input.unknown, *dropped))),
        received=received,
        excluded=excluded,
    )


def _unique(refused: Iterable[Refusal]) -> tuple[Refusal, ...]:
    return tuple(dict.fromkeys(refused))

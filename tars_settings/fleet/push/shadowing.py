"""Reporting the values that override a pushed one: from a scope with higher precedence, or a worker's environment."""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cache
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.errors import TarsSettingsError
from tars_settings.fleet.history.log import rename
from tars_settings.fleet.push.result import PushResult, WorkerKey
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.merge import Assignment, effective, look_up, merge
from tars_settings.protocol.names import overlap, service_of
from tars_settings.protocol.query import Answer
from tars_settings.protocol.shadowing import shadowed_values
from tars_settings.protocol.status import Refusal, Shadow
from tars_settings.text import to_text


def add_env_overrides(
    result: PushResult, workers: Iterable[Worker], ask: Callable[..., Mapping[str, Answer]]
) -> PushResult:
    """Return *result* with the environment values that override the push. *ask* is `Fleet.ask`."""
    names, keys = {answer.worker for answer in result.hidden}, {answer.key for answer in result.hidden}
    if not names:
        return result
    try:
        answers = ask([worker for worker in workers if worker.name in names], keys)
    except TarsSettingsError:  # The push is already published, so its result must reach the caller.
        return result
    texts = {(name, used.key): to_text(used.value) for name, answer in answers.items() for used in answer.settings}
    hidden = tuple(replace(answer, message=texts.get((answer.worker, answer.key), "")) for answer in result.hidden)
    return replace(result, hidden=hidden)


def accepted(pushed: Iterable[Assignment], refused: Collection[Refusal]) -> list[Assignment]:
    """Return the assignments that a worker has not rejected."""
    return [a for a in pushed if not any(refusal.covers(a.scope, a.epoch, a.key) for refusal in refused)]


def infer_shadows(
    snapshot: FleetSnapshot, scope: str, keys: Collection[str], scopes: Iterable[str], refused: Collection[Refusal]
) -> list[Shadow]:
    """Return the shadowed values of a worker that applies *scopes*. Those of *keys* keep their pushed spelling."""
    renamed = effective(snapshot.with_current_names(accepted(snapshot.pushes.assignments(scopes), refused), scope))
    names = snapshot.current_names(scope, keys)
    as_pushed = {names.get(key, key): key for key in keys}
    return [Shadow(a.scope, as_pushed.get(a.key, a.key), by.scope, by.epoch) for a, by in shadowed_values(renamed)]


def predict_shadowed(snapshot: FleetSnapshot, worker: Worker, scope: str, values: Mapping[str, Any]) -> set[str]:
    """Return the keys of a planned push to *scope* that a worker's higher-precedence scopes would override."""
    stronger = [a for other in worker.scopes_over(scope) for a in snapshot.assignments(other)]
    if not stronger:
        return set()
    names = snapshot.current_names(worker.service, values)
    planned = [Assignment(scope, names.get(key, key), values[key], 0, "", "", 0) for key in sorted(values)]
    shadowed = {a.key for a, _ in shadowed_values([*planned, *stronger]) if a.scope == scope}
    return {key for key in values if names.get(key, key) in shadowed}


def add_shadowing(
    result: PushResult, snapshot: FleetSnapshot, keys: Collection[str], departed: Iterable[Worker] = ()
) -> PushResult:
    """Return *result* with the workers on which a scope with higher precedence overrides the pushed *keys*.

    *departed* are workers that have exited, oldest first. The snapshot may no longer list them.
    """

    @cache  # Many workers share the same groups.
    def infer(scopes: tuple[str, ...], refused: tuple[Refusal, ...]) -> list[Shadow]:
        """Return the shadowed values for a worker that does not report them, as versions before 0.5.0 do not."""
        return infer_shadows(snapshot, result.scope, keys, scopes, refused)

    @cache
    def describe(shadow: Shadow, refused: tuple[Refusal, ...]) -> str:
        # The worker has accepted a part of this push, which can be an object around a rejected key.
        rejected = {it.key for it in refused if (it.scope, it.epoch) == (shadow.by, shadow.epoch)}
        push = [
            a for a in snapshot.pushes.assignments([shadow.by]) if a.epoch == shadow.epoch and a.key not in rejected
        ]
        aliases = snapshot.report(service_of(result.scope)).find_aliases([shadow.key, *(a.key for a in push)])
        key = aliases.get(shadow.key, shadow.key)
        own = [assignment for assignment in rename(push, aliases) if overlap(assignment.key, key)]
        if (value := look_up(merge(own), key)) is UNSET:
            return f"no value, because {shadow.by} sets {own[-1].key}" if own else f"the value of {shadow.by}"
        text = to_text(snapshot.mask(result.scope, {key: value})[key])
        return f"{text}, the {'entries' if isinstance(value, dict) else 'value'} of {shadow.by}"

    def shadows(worker: Worker) -> Iterable[Shadow]:
        if worker.status.shadowed is not None:
            return worker.status.shadowed
        scopes = (result.scope, *filter(snapshot.pushes.store.journals, worker.scopes_over(result.scope)))
        return infer(scopes, worker.status.refused) if len(scopes) > 1 else ()

    workers = {w.name: w for w in (*departed, *snapshot.workers(result.scope)) if w.belongs_to(result.scope)}
    stronger = tuple(
        WorkerKey(worker.name, shadow.key, describe(shadow, worker.status.refused))
        for worker in (workers[name] for name in result.applied if name in workers)
        for shadow in shadows(worker)
        if shadow.scope == result.scope and shadow.key in keys and shadow.by in worker.scopes
    )
    overridden = {answer.worker for answer in stronger}
    return replace(result, applied=tuple(name for name in result.applied if name not in overridden), stronger=stronger)

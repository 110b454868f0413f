"""The push that the history of a service lists first, among those to its own scope and to the related ones."""

from collections.abc import Iterable, Mapping, Sequence

from tars_settings.fleet.history.known_pushes import Journals
from tars_settings.fleet.history.past_pushes import PastPush
from tars_settings.fleet.history.past_values import PastValues, Position, push_keys
from tars_settings.fleet.history.rollouts import Rollout
from tars_settings.protocol.names import ALL


def find_latest_push(
    journals: Journals, histories: Mapping[str, Sequence[PastPush]], rollouts: Iterable[Rollout], foreign_keys: set[str]
) -> PastPush | None:
    """Return the latest push that concerns a service, given the *histories* of its scopes in ascending precedence.

    A push to `_all` does not count if it has only *foreign_keys*, which the service lacks. Nor does a push that starts
    or ends a canary stage, because a rollout counts as its push to the whole service.
    """
    stage_pushes: set[tuple[str, int]] = set()
    for rollout in rollouts:
        stage_pushes.update((scope, epoch) for scope, epoch in rollout.pushes if scope != rollout.service)

    latest = None
    latest_position: Position = (0, 0)
    for scope, history in histories.items():
        past = PastValues(journals, scope, history)
        for position, push in zip(past.positions, past.pushes, strict=True):
            is_foreign = scope == ALL and foreign_keys.issuperset(push_keys(push))
            if position >= latest_position and not is_foreign and (scope, push.epoch) not in stage_pushes:
                latest, latest_position = push, position
    return latest

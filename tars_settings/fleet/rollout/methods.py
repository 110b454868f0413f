"""The rollout methods of `Fleet`."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from tars_settings.fleet.changes import Changes
from tars_settings.fleet.history.rollouts import Rollout
from tars_settings.fleet.push.publisher import TIMEOUT_S
from tars_settings.fleet.rollout.ending import abort
from tars_settings.fleet.rollout.operator import Operator
from tars_settings.fleet.rollout.plan import DEFAULT_BAKE_S, Plan, parse_groups
from tars_settings.fleet.rollout.runner import RolloutResult, Runner


class RolloutMethods(Operator):
    """Starts, validates and aborts canary rollouts. `FleetSnapshot.rollouts` reads them."""

    def roll_out(
        self,
        service: str,
        values: Mapping[str, Any],
        *,
        canary: Iterable[str],
        bake_s: int = DEFAULT_BAKE_S,
        reason: str = "",
        seen_epoch: int | None = None,
        force: bool = False,
        timeout_s: float = TIMEOUT_S,
        by: str = "",
        on_progress: Callable[[RolloutResult], object] = lambda result: None,  # noqa: ARG005
    ) -> RolloutResult:
        """Apply values to one canary group at a time, then to the whole service. Blocks until the rollout has ended.

        A stage passes if its workers use the values, report no new problem, do not restart, and respond to a query when
        the bake time ends. Otherwise all stages are rolled back. Check `is_ok` of the result: an aborted rollout does
        not raise. An exception, including KeyboardInterrupt or one from *on_progress*, also rolls back the canary
        stages before it propagates. Thread-safe.

        Args:
            service: The service to change.
            values: New values by key, as for `push`.
            canary: The groups or instances that receive the values first, in order.
            bake_s: How long to monitor each group, in seconds.
            reason: Shown in the history.
            seen_epoch: The latest revision of the service that the caller has seen, as for `push`.
            force: Skip the schema check, and the pre-flight validation before each stage after the first.
            timeout_s: How long each push waits for acknowledgements, and each query for responses.
            by: The author to record in the history. Defaults to the current user.
            on_progress: Called in this thread once the first stage is stored, then as workers acknowledge, and about
                once a second during the bake time.

        Raises:
            PushError: nothing was pushed, usually because `check_rollout` failed.
            BrokerError: the broker is unreachable. Canary groups may keep the values until they expire.
        """
        plan = Plan(
            service, Changes(values, reason=reason), parse_groups(service, canary), bake_s, force, by, timeout_s
        )
        return Runner(self, plan, on_progress).run(seen_epoch)

    def check_rollout(
        self,
        service: str,
        values: Mapping[str, Any],
        *,
        canary: Iterable[str],
        bake_s: int = DEFAULT_BAKE_S,
        reason: str = "",
        seen_epoch: int | None = None,
        force: bool = False,
    ) -> tuple[str, ...]:
        """Run the initial checks of `roll_out`, but do not push or query any worker. Return any warnings.

        The warnings name the problems that canaries already report, and the canaries that take no queries.

        Raises PushError if a value is invalid or already in effect, if a group is unknown, is offline or cannot test
        one of the keys, or if this operator lacks a permission. A failed `seen_epoch` check raises ConflictError.
        """
        plan = Plan(service, Changes(values, reason=reason), parse_groups(service, canary), bake_s, force)
        return Runner(self, plan).check(seen_epoch)

    def abort_rollout(self, service: str, rollout_id: str = "", *, reason: str = "", by: str = "") -> Rollout:
        """Roll back all stages of a rollout, by default the service's only active one, and return its final state.

        Works from any thread, process or host, even if the process that started the rollout has died. Blocks until the
        online workers have acknowledged. Idempotent if *rollout_id* is given.

        Raises PushError if there is no such rollout, if it has completed, or if this operator lacks a permission.
        """
        return abort(self, service, rollout_id, reason, by)

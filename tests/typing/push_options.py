"""mypy reports an ignore comment that is not needed, so a misspelt option must be an error at each step of a push."""

from tars_settings import Fleet
from tars_settings.cli.pushing import push_and_wait
from tars_settings.cli.rollout import run_rollout
from tars_settings.fleet.push import Changes, PlannedPush
from tars_settings.ui.api.rollouts import RolloutThreads
from tars_settings.ui.api.routes import Routes


def from_the_cli(fleet: Fleet, changes: Changes, plan: PlannedPush) -> None:
    push_and_wait(fleet, plan, seen_epok=1)  # type: ignore[call-arg]
    fleet.pipeline.publish(plan, expect_epok=1)  # type: ignore[call-arg]
    run_rollout(fleet, changes, plan, 1, canary=["a"], bake_s=1, forced=True)  # type: ignore[call-arg]


def from_the_http_api(fleet: Fleet, routes: Routes, rollouts: RolloutThreads) -> None:
    routes.push("app", seen_epok=1)  # type: ignore[call-arg]
    fleet.push("app", forced=True)  # type: ignore[call-arg]
    rollouts.start(  # type: ignore[call-arg]
        fleet, "app", {}, canary=[], bake_s=1, require_work=False, reason="", seen_epoch=1, force=False, by="", forced=1
    )

"""An untested stage fails if its workers count their work, unless `require_work` decides otherwise."""

import threading
from asyncio import CancelledError
from contextlib import suppress

import pytest

from tars_settings import Settings, SettingsConfigDict
from tests.support.pools import add_process


class Api(Settings, service="api"):
    rate: int = 1


class ApiWithoutQueries(Api, service="api"):
    model_config = SettingsConfigDict(answers=False)


@pytest.fixture
def canary(tars_fleet):
    return tars_fleet.join(Api, instance="c1")


@pytest.fixture
def other(tars_fleet):
    return tars_fleet.join(Api, instance="p1")


def roll_out(fleet, *, require_work=True, **stages):
    """Run a rollout without a bake time. *stages* has, for each canary, what happens once it has the value."""

    def on_progress(progress):
        if progress.bake_left_s is not None:
            stages[progress.push.scope.removeprefix("api@")]()
            fleet.settle()

    options = {"bake_s": 0, "timeout_s": 30, "require_work": require_work, "on_progress": on_progress}
    result = fleet.roll_out("api", {"rate": 7}, canary=list(stages), **options)
    fleet.settle()
    return result


def idle(live=None):
    pass


def succeed(live, subject="requests"):
    with live.track(subject):
        pass


def probe(live):
    succeed(live, "probes")


def cancel(live):
    with suppress(CancelledError), live.track("requests"):
        raise CancelledError


def hang(live):
    live.track("requests").__enter__()


@pytest.mark.parametrize(
    ("work", "counts"),
    [
        (idle, "no requests"),
        (probe, "1 probe, 0 failed; no requests"),
        (cancel, "1 request, 0 failed, 1 cancelled"),
        (hang, "no requests"),
    ],
)
def test_a_stage_without_a_success_is_rolled_back_and_gives_its_counts(tars_fleet, canary, other, work, counts):
    succeed(canary)
    result = roll_out(tars_fleet, c1=lambda: work(canary))
    assert result.rollout.outcome == f"api@c1 has counted no successful work: {counts}"
    assert result.rollout.outcome in str(result.error)
    assert "Check the new value" in result.error.hint.partition("bake for longer")[0]
    assert ([work.scope for work in result.work], result.warnings) == (["api@c1"], ())
    assert (canary.current.rate, other.current.rate) == (1, 1)


@pytest.mark.parametrize("require_work", [False, True, None])
def test_a_callback_that_outlasts_the_bake_leaves_a_busy_stage_untested(tars_fleet, canary, other, require_work):
    def serve_with_rare_errors():
        for number in range(100):
            with suppress(ValueError), canary.track("requests"):
                if number % 40 == 0:
                    raise ValueError

    is_loaded = threading.Event()
    canary.on_change(lambda _: is_loaded.wait())
    try:
        result = roll_out(tars_fleet, require_work=require_work, c1=serve_with_rare_errors)
    finally:
        is_loaded.set()
    assert other.current.rate == (7 if require_work is False else 1)
    (explanation,) = [str(result.error)] if require_work is not False else result.warnings
    assert ("has passed untested" if require_work is False else "on_change callback") in explanation


def restart(fleet, live):
    live.close()
    fleet.join(Api, instance="c1")


@pytest.mark.parametrize("restarts", [False, True])
def test_by_default_a_canary_that_counts_work_must_do_some(tars_fleet, canary, other, restarts):
    succeed(canary)
    result = roll_out(tars_fleet, require_work=None, c1=lambda: restarts and restart(tars_fleet, canary))
    assert (result.is_ok, other.current.rate) == (False, 1)
    for text in str(result.error), result.rollout.outcome:
        assert text.endswith("pass --no-require-work or set require_work to false")


def test_by_default_work_that_is_first_counted_during_the_stage_must_succeed(tars_fleet, canary, other):
    assert not roll_out(tars_fleet, require_work=None, c1=lambda: hang(canary)).is_ok
    assert other.current.rate == 1


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("before", [idle, probe])
def test_by_default_a_canary_that_counts_no_work_passes(tars_fleet, canary, other, before, restarts):
    before(canary)
    assert roll_out(tars_fleet, require_work=None, c1=lambda: restarts and restart(tars_fleet, canary)).is_ok
    assert other.current.rate == 7


@pytest.mark.parametrize(("model", "cause"), [(Api, "none has arrived"), (ApiWithoutQueries, "queries turned off")])
def test_a_stage_that_counts_nothing_names_track(tars_fleet, other, model, cause):
    tars_fleet.join(model, instance="c1")
    outcome = roll_out(tars_fleet, c1=idle).rollout.outcome
    assert cause in outcome
    assert "live.track()" in outcome
    assert other.current.rate == 1


@pytest.mark.parametrize(("second_stage", "rate"), [(succeed, 7), (idle, 1)])
def test_each_stage_needs_a_success(tars_fleet, canary, other, second_stage, rate):
    second = tars_fleet.join(Api, instance="c2")
    roll_out(tars_fleet, c1=lambda: succeed(canary), c2=lambda: second_stage(second))
    assert [live.current.rate for live in (canary, second, other)] == [rate] * 3


def test_a_stage_that_has_passed_may_lose_its_counts_in_a_restart(tars_fleet, canary, other):
    def restart_the_first_canary():
        canary.close()
        tars_fleet.join(Api, instance="c1")
        succeed(other)

    result = roll_out(tars_fleet, c1=lambda: succeed(canary), p1=restart_the_first_canary)
    assert (result.is_ok, result.warnings, result.work[0].subjects) == (True, (), {})


@pytest.mark.parametrize("overlaps", [False, True])
def test_a_canary_that_restarts_and_counts_nothing_passes_with_a_warning(tars_fleet, canary, other, overlaps):
    def restart():
        if overlaps:
            add_process(tars_fleet, Api, "c1", [])
        canary.close()
        if not overlaps:
            tars_fleet.join(Api, instance="c1")

    (warning,) = roll_out(tars_fleet, require_work=False, c1=restart).warnings
    assert warning.startswith("api@c1 has passed untested")
    assert other.current.rate == 7


def test_a_job_beside_a_canary_that_never_counts_causes_no_warning(tars_fleet, canary):
    result = roll_out(tars_fleet, require_work=False, c1=lambda: add_process(tars_fleet, Api, "c1", []).close())
    assert (result.is_ok, result.warnings) == (True, ())

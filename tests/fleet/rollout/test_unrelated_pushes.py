"""A push of another setting that is on its way to a canary when the bake time ends."""

import pytest

from tars_settings import Fleet, Settings, SettingsConfigDict
from tests.support.faulty_links import faulty_links, newest_link
from tests.support.interleaving import once_the_rollout_waits
from tests.support.virtual_time import VirtualTime


class App(Settings, service="app"):
    # Without queries, only a missing acknowledgement shows that a canary hangs.
    model_config = SettingsConfigDict(answers=False)
    a: int = 0
    b: int = 0


@pytest.fixture
def other(tars_fleet):
    return tars_fleet.join(App, instance="other")


@pytest.fixture
def link(tars_fleet, other):
    """The link of the only canary."""
    with faulty_links(tars_fleet):
        tars_fleet.join(App, instance="c1", groups=["canary"])
    link = newest_link(tars_fleet)
    yield link
    link.thaw()


@pytest.fixture
def shared(tars_fleet, link):
    """An operator whose timeouts elapse as soon as the fleet is idle."""
    clock = VirtualTime(tars_fleet.broker)
    with clock.installed(), Fleet() as fleet:
        clock.skip_timeouts_of(fleet)
        yield fleet


def roll_out(fleet, at_the_end=lambda: None):
    steps = [at_the_end]

    def on_progress(progress):
        if steps and progress.bake_left_s is not None:
            steps.pop()()

    return fleet.roll_out("app", {"a": 1}, canary="canary", bake_s=0, force=True, on_progress=on_progress)


def hold_a_push(fleet, link, scope="app"):
    link.freeze()
    assert "app@c1" in fleet.push(scope, {"b": 1}, force=True, timeout_s=0).waiting


def describe(result):
    return [(note.worker, note.kind) for note in result.problems]


@pytest.mark.parametrize("scope", ["app", "app@canary", "_all"])
def test_it_does_not_abort_the_rollout(shared, link, other, scope):
    with once_the_rollout_waits(link.thaw):
        result = roll_out(shared, lambda: hold_a_push(shared, link, scope))
    assert (describe(result), result.is_ok, other.current.a) == ([], True, 1)


def test_a_canary_that_never_acknowledges_it_aborts_the_rollout(shared, link, other):
    result = roll_out(shared, lambda: hold_a_push(shared, link))
    assert (describe(result), other.current.a) == ([("app@c1", "late")], 0)


def test_a_canary_that_has_missed_the_whole_bake_time_gets_no_more_time(shared, link, other):
    link.freeze()
    with once_the_rollout_waits(link.thaw):
        result = roll_out(shared)
    assert (describe(result), other.current.a) == ([("app@c1", "late")], 0)

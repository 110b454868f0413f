"""A callback gets the change that it has missed, but none that would make a restart callback loop."""

import os
from queue import SimpleQueue

import pytest

from tars_settings import Settings, fetch, join
from tests.support.waiting import wait_until


class Api(Settings, service="api"):
    rate: int = 1
    size: int = 1


class Calls(list):
    """A callback that records the old and new rate of each call."""

    def __call__(self, change):
        self.append((change.old.rate, change.new.rate))


def add_callback(live):
    live.on_change(calls := Calls())
    return calls


def assert_nothing_was_missed(fleet, live, calls):
    """Push another setting. If a change had been missed, the first call would have two different rates."""
    rate = live.current.rate
    fleet.push("api", {"size": live.current.size + 1})
    wait_until(lambda: calls)
    assert calls[0] == (rate, rate)


def test_a_late_callback_gets_the_change_since_the_start(tars_fleet):
    live = tars_fleet.join(Api)
    tars_fleet.push("api", {"rate": 2})
    tars_fleet.push("api", {"rate": 3})
    calls = add_callback(live)
    wait_until(lambda: calls == [(1, 3)])


def test_a_late_callback_that_raises_fails_the_push_that_it_has_missed(tars_fleet):
    live = tars_fleet.join(Api)
    epoch = tars_fleet.push("api", {"rate": 0}).epoch
    live.on_change(lambda change: 1 / change.new.rate)
    wait_until(lambda: tars_fleet.follow_push("api", epoch).failed)


def test_a_late_callback_gets_a_change_between_fetch_and_a_wait(tars_fleet):
    settings = fetch(Api)
    tars_fleet.push("api", {"rate": 2}, for_s=600)
    with join(settings) as live:
        assert live.wait_until_ready(30)
        calls = add_callback(live)
        wait_until(lambda: calls == [(1, 2)])


@pytest.mark.parametrize("is_late", [False, True])
def test_a_callback_beside_a_joined_class_gets_the_change_since_its_first_object(tars_fleet, is_late):
    assert Api().rate == 1
    tars_fleet.push("api", {"rate": 2})
    fetch(Api)  # Now the handle starts with the new value.
    live = join(Api)
    calls = add_callback(live.start() if is_late else live)
    with live:
        wait_until(lambda: calls == [(1, 2)])
    live.close()


def test_the_values_that_the_first_wait_brings_cause_no_call(tars_fleet):
    tars_fleet.push("api", {"rate": 2})
    live = tars_fleet.join(Api, instance="new")
    assert_nothing_was_missed(tars_fleet, live, add_callback(live))


@pytest.mark.parametrize(("joins_class", "is_late"), [(True, False), (True, True), (False, True)])
def test_an_override_that_a_new_object_lacks_at_every_start_causes_no_call(tars_fleet, joins_class, is_late):
    tars_fleet.push("api", {"rate": 2}, for_s=600)
    tars_fleet.join(Api).close()
    tars_fleet.settle()
    settings = Api()
    assert settings.rate == 1
    live = join(Api if joins_class else settings)
    del settings
    calls = add_callback(live.start() if is_late else live)
    with live:
        assert live.current.rate == 2
        assert_nothing_was_missed(tars_fleet, live, calls)
    live.close()


@pytest.mark.parametrize("reused", ["handle", "object", "class"])
def test_a_later_run_gets_no_call_for_a_change_of_an_earlier_one(tars_fleet, reused):
    subject = fetch(Api)
    if reused == "class":
        subject = Api
    with join(subject) as live:
        tars_fleet.push("api", {"rate": 2})
    tars_fleet.settle()
    with live if reused == "handle" else join(subject) as live:
        assert_nothing_was_missed(tars_fleet, live, add_callback(live))


@pytest.mark.posix
@pytest.mark.parametrize("has_parent_joined", [False, True])
def test_a_forked_child_gets_no_call_for_a_change_before_its_fork(operator, has_parent_joined):
    live = join(fetch(Api))
    if has_parent_joined:
        live.start()
    operator.push("api", {"rate": 2}, force=True)
    wait_until(lambda: live.current.rate == 2 if has_parent_joined else fetch(Api).rate == 2)
    reader, writer = os.pipe()
    if (child := os.fork()) == 0:
        old_rate = 0
        try:
            changes = SimpleQueue()
            live.start().on_change(changes.put)
            os.write(writer, b".")
            old_rate = changes.get(timeout=30).old.rate
        finally:
            os._exit(old_rate)
    os.close(writer)
    with os.fdopen(reader, "rb") as pipe:
        pipe.read(1)
    operator.push("api", {"size": 2}, force=True)
    live.close()
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 2

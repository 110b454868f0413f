"""No order of threads hides the failure of a callback. Each test holds the threads in one bad order."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event
from unittest.mock import Mock

import pytest
from pydantic import model_validator

from tars_settings import Settings, join
from tars_settings.live.joined_classes import update_binding
from tests.support.waiting import wait_for_worker, wait_until
from tests.support.worker_internals import (
    count_threads_in,
    record_statuses,
    reload_and_wait,
    run_after_publication,
    run_before_next_status,
    run_before_registration,
    wait_for_rounds,
    wake,
)

FOREVER_S = 3600


class Api(Settings, service="api", env_file="api.env"):
    rate: int = 1
    size: int = 1


class Gate:
    """Holds whoever passes, until the test opens it."""

    def __init__(self):
        self.reached, self.opened = Event(), Event()

    def hold(self):
        self.reached.set()
        assert self.opened.wait(60)

    def wait_until_reached(self):
        assert self.reached.wait(60)


def validated_by(check):
    """Return another class of the service, whose validator calls *check* with the settings."""

    class Plugin(Api, service="api"):
        @model_validator(mode="after")
        def validate_slowly(self):
            check(self)
            return self

    return Plugin


def divide(change):
    return 1 / change.new.rate


@pytest.fixture(autouse=True)
def _patient_worker(fleet, set_runtime, tmp_path, monkeypatch):
    set_runtime(fleet.broker.url, callback_wait_s=FOREVER_S)
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def threads():
    with ThreadPoolExecutor() as threads:
        yield threads


def test_a_push_that_arrives_while_a_class_starts_fails_with_its_callback(operator, threads):
    start, update = Gate(), Gate()
    plugin = join(validated_by(lambda settings: (start if settings.rate else update).hold()))
    plugin.on_change(divide)
    with join(Api) as live:
        wait_for_worker(operator, "api")
        started = threads.submit(plugin.start)
        start.wait_until_reached()
        pushed = threads.submit(operator.push, "api", {"rate": 0}, force=True)
        wait_until(lambda: live.current.rate == 0 and count_threads_in(update_binding) == 2)
        start.opened.set()
        started.result()
        update.opened.set()
        assert pushed.result().failed
        plugin.close()


def test_a_push_just_before_a_start_adds_its_callbacks_fails_with_them(operator, threads, monkeypatch):
    registration = Gate()
    run_before_registration(monkeypatch, registration.hold)
    plugin = join(validated_by(lambda settings: None))
    plugin.on_change(divide)
    with join(Api) as live:
        wait_for_worker(operator, "api")
        started = threads.submit(plugin.start)
        registration.wait_until_reached()
        pushed = threads.submit(operator.push, "api", {"rate": 0}, force=True)
        wait_until(lambda: plugin.current.rate == 0)
        wait_for_rounds(live, operator)
        registration.opened.set()
        started.result()
        assert pushed.result().failed
        plugin.close()


def test_a_push_just_before_on_change_adds_its_callback_fails_with_it(operator, threads, monkeypatch):
    registration = Gate()
    run_before_registration(monkeypatch, registration.hold)
    with join(Api) as live:
        wait_for_worker(operator, "api")
        threads.submit(live.on_change, divide)
        registration.wait_until_reached()
        pushed = threads.submit(operator.push, "api", {"rate": 0}, force=True)
        wait_until(lambda: live.current.rate == 0)
        wait_for_rounds(live, operator)
        registration.opened.set()
        assert pushed.result().failed


def test_a_reload_leaves_a_new_push_to_the_worker_which_waits_for_its_callback(operator, threads):
    update = Gate()
    with join(validated_by(lambda settings: settings.rate or update.hold())), join(Api) as live:
        live.on_change(divide)
        wait_for_worker(operator, "api")
        pushed = threads.submit(operator.push, "api", {"rate": 0}, force=True)
        update.wait_until_reached()
        reload_and_wait(live)
        assert live.current.rate == 1
        update.opened.set()
        assert pushed.result().failed


def test_a_push_that_shares_a_failed_call_with_a_reload_fails(fleet, operator, set_runtime, tmp_path):
    set_runtime(fleet.broker.url, callback_wait_s=0.01)
    first_call = Gate()
    with join(Api) as live:
        live.on_change(lambda change: first_call.hold() or divide(change))
        wait_for_worker(operator, "api")
        operator.push("api", {"rate": 2})
        first_call.wait_until_reached()
        epoch = operator.push("api", {"rate": 0}).epoch
        (tmp_path / "api.env").write_text("SIZE=5")
        reload_and_wait(live)
        first_call.opened.set()
        wait_until(lambda: operator.follow_push("api", epoch).failed)
        assert not operator.follow_push("api", epoch).running


@pytest.mark.parametrize("order", ["status during reload", "reload during status"])
def test_a_push_that_a_reload_makes_valid_is_not_applied_before_its_call_ends(operator, tmp_path, monkeypatch, order):
    def require_size(settings):
        if settings.rate == 0 and settings.size == 1:
            raise ValueError("the size is too small")

    call, reload = Gate(), Gate()
    with join(validated_by(require_size)) as live:
        live.on_change(lambda change: call.hold() or divide(change))
        wait_for_worker(operator, "api")
        epoch = operator.push("api", {"rate": 0}, force=True).epoch
        (tmp_path / "api.env").write_text("SIZE=5")
        statuses = record_statuses(monkeypatch)
        if order == "status during reload":
            run_after_publication(monkeypatch, reload.hold)
            live.reload()
        else:
            run_before_next_status(monkeypatch, lambda: reload_and_wait(live))
            wake(live)
        call.wait_until_reached()
        wait_for_rounds(live, operator)
        reload.opened.set()
        call.opened.set()
        wait_until(lambda: operator.follow_push("api", epoch).failed)
        assert statuses
        assert all(status.refused or status.running or status.failed for status in statuses)


def test_a_failure_is_reported_while_a_reload_hangs(fleet, operator, set_runtime):
    set_runtime(fleet.broker.url, callback_wait_s=0.01)
    reload, call = Gate(), Gate()
    with join(validated_by(lambda settings: call.reached.is_set() and reload.hold())) as live:
        live.on_change(lambda change: call.hold() or divide(change))
        wait_for_worker(operator, "api")
        epoch = operator.push("api", {"rate": 0}, force=True).epoch
        call.wait_until_reached()
        live.reload()
        reload.wait_until_reached()
        call.opened.set()
        wait_until(lambda: operator.follow_push("api", epoch).failed)
        reload.opened.set()


def test_an_exit_on_a_change_is_acknowledged_although_another_class_still_validates(operator, threads):
    update = Gate()
    live = join(Api).start()
    plugin = join(validated_by(lambda settings: settings.rate == 1 or update.hold())).start()
    wait_for_worker(operator, "api")
    pushed = threads.submit(operator.push, "api", {"rate": 2}, force=True)
    update.wait_until_reached()
    live.close()
    closed = threads.submit(plugin.close)
    wait_until(lambda: not plugin.is_running)
    update.opened.set()
    closed.result()
    assert pushed.result().applied


def test_a_start_that_close_interrupts_still_has_settings():
    live = join(validated_by(lambda settings: live.close()))
    live.start()
    assert live.current.rate == 1


def test_a_close_during_on_change_loses_no_acknowledgement(operator, threads, monkeypatch):
    with join(Api) as live:
        wait_for_worker(operator, "api")
        registration = Gate()
        run_before_registration(monkeypatch, registration.hold)
        threads.submit(live.on_change, divide, "size")
        registration.wait_until_reached()
        pushed = threads.submit(operator.push, "api", {"rate": 2}, force=True)
        wait_until(lambda: live.current.rate == 2)
        live.close()
        registration.opened.set()
        assert pushed.result().applied


def test_a_start_that_is_interrupted_before_its_callbacks_does_not_silence_the_worker(operator, monkeypatch):
    monkeypatch.setattr("tars_settings.live.run.start_steps.set_stale_start", Mock(side_effect=KeyboardInterrupt))
    live = join(Api)
    live.on_change(divide)
    with pytest.raises(KeyboardInterrupt):
        live.start()
    wait_for_worker(operator, "api")
    live.close()

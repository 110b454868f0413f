"""A service's classes share one wait for the broker after a crash."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from pydantic import ValidationError

from tars_settings import Settings, join
from tars_settings.connection.notifier import Notifier
from tars_settings.live.process import ending
from tests.support.expired_waits import record_expired_waits, replace_own_waits
from tests.support.waiting import wait_for_worker
from tests.support.worker_mishaps import stop_completely

WAIT_S = 0.01
PATIENCE_S = 30


class Api(Settings, service="api"):
    rate: int = 1


class Database(Settings, service="api"):
    size: int = 1


class Login(Settings, service="api"):
    realm: str


def crash():
    with suppress(ValueError), join(Api) as live:
        raise ValueError
    stop_completely(live)


@pytest.fixture(autouse=True)
def _crash_in_an_outage(fleet, monkeypatch):
    monkeypatch.setattr(ending, "MAX_STARTUP_WAIT_S", WAIT_S)
    fleet.broker.kill()
    crash()


def test_only_the_first_class_waits():
    with record_expired_waits() as expired_s, join(Api), join(Database):
        assert expired_s == [WAIT_S]


def test_another_crash_causes_another_wait():
    crash()
    with record_expired_waits() as expired_s, join(Api):
        assert expired_s == [WAIT_S]


def test_a_later_class_still_waits_for_a_required_value(monkeypatch):
    def give_up(_notifier, condition, timeout_s):
        if not condition():
            timeouts_s.append(timeout_s)

    timeouts_s = []
    monkeypatch.setattr("tars_settings.live.run.start_steps.MAX_STARTUP_WAIT_S", float("inf"))
    with join(Api), replace_own_waits(give_up), pytest.raises(ValidationError, match="realm"):
        join(Login).start()
    assert timeouts_s == [float("inf")]


def test_a_class_that_joins_during_the_wait_waits_until_its_end(monkeypatch):
    is_second_waiting = threading.Event()
    starts, was_over = [], []

    def wait(notifier, condition, timeout_s=None, real_wait=Notifier.wait):
        if timeout_s != WAIT_S:
            return real_wait(notifier, condition, timeout_s)
        if threading.current_thread() is threading.main_thread():
            starts.append(threads.submit(second.start))
            assert is_second_waiting.wait(PATIENCE_S)
            return real_wait(notifier, condition, timeout_s)
        was_over.append(bool(condition()))
        is_second_waiting.set()
        was_over.append(bool(real_wait(notifier, condition, PATIENCE_S)))
        return condition()

    monkeypatch.setattr(Notifier, "wait", wait)
    with closing(join(Database)) as second, ThreadPoolExecutor() as threads, join(Api):
        starts.pop().result()
    assert was_over == [False, True]


def test_a_start_still_has_settings_after_a_close_during_the_wait():
    live = join(Api)
    with closing(live), replace_own_waits(lambda *_: live.close()):
        assert live.start().current.rate == 1


def test_a_start_after_an_interrupted_wait_acknowledges_pushes(fleet):
    def interrupt(_notifier, _condition, _timeout_s):
        raise KeyboardInterrupt

    live = join(Api)
    with replace_own_waits(interrupt), pytest.raises(KeyboardInterrupt):
        live.start()
    fleet.broker.start()
    fleet.publish_trust()
    with live, fleet.operator() as operator:
        wait_for_worker(operator, "api")
        result = operator.push("api", {"rate": 2})
        assert (len(result.applied), live.current.rate) == (1, 2)

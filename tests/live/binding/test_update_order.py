"""What the application reads after a change describes the new settings, and their secrets are already masked."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from pydantic import Field, SecretStr

from tars_settings import Settings
from tars_settings.live.binding import binding
from tars_settings.live.cursor import Cursor
from tests.support.waiting import wait_until
from tests.support.worker_internals import (
    count_threads_in,
    hold_after_waking,
    run_before_publication,
    run_during_publication,
)


class Api(Settings, service="api"):
    attempt: int = 0
    code: SecretStr = SecretStr("")
    port: int = Field(0, ge=0, json_schema_extra={"restart": True})


def log_in(code):
    raise ValueError(f"{code.get_secret_value()} is not a valid key")


def read_status_after_change(live, changes):
    next(changes)
    return live.status


@pytest.fixture
def threads():
    with ThreadPoolExecutor() as threads:
        yield threads


def test_a_woken_watch_sees_the_restart_and_no_replaced_rejection(tars_fleet, threads, monkeypatch):
    live = tars_fleet.join(Api)
    assert tars_fleet.push("api", {"port": -1}, force=True).refused
    read = threads.submit(read_status_after_change, live, live.watch("port"))
    hold_after_waking(monkeypatch, live, until=read.done)
    tars_fleet.push("api", {"port": 80}, force=True)
    assert (read.result().restart, read.result().refused) == (("port",), ())


def test_a_watch_that_is_already_awake_gets_no_change_before_its_status(tars_fleet, threads, monkeypatch):
    reads = []

    def read_now():
        if may_read.is_set():
            reads.append(threads.submit(read_status_after_change, live, changes))
            wait_until(lambda: reads[0].done() or count_threads_in(Cursor.wait_for_next))

    may_read = threading.Event()
    run_during_publication(monkeypatch, read_now)
    live = tars_fleet.join(Api)
    changes = live.watch("port")
    may_read.set()
    tars_fleet.push("api", {"port": 80}, force=True)
    assert reads[0].result().restart == ("port",)


def test_a_callback_that_fails_at_once_logs_no_new_secret(tars_fleet, caplog, monkeypatch):
    monkeypatch.setattr(binding, "UPDATE_WAIT_S", 0)
    live = tars_fleet.join(Api)
    live.on_change(lambda change: log_in(change.new.code))
    hold_after_waking(monkeypatch, live, until=lambda: "is not a valid key" in caplog.text)
    tars_fleet.push("api", {"code": "sesame"})
    assert "********** is not a valid key" in caplog.text
    assert "sesame" not in caplog.text


def test_a_running_callback_logs_no_new_secret_from_the_joined_object(tars_fleet, caplog, monkeypatch):
    monkeypatch.setattr(binding, "UPDATE_WAIT_S", 60)
    settings, has_begun, has_changed = Api(), threading.Event(), threading.Event()

    def log_in_late(change):
        has_begun.set()
        has_changed.wait(60)
        log_in(settings.code)

    tars_fleet.join(settings).on_change(log_in_late, "attempt")
    tars_fleet.push("api", {"attempt": 1}, timeout_s=0)
    assert has_begun.wait(30)

    def let_the_callback_fail():
        has_changed.set()
        wait_until(lambda: "is not a valid key" in caplog.text or count_threads_in(binding.Binding.wait_for_update))

    run_before_publication(monkeypatch, let_the_callback_fail)
    tars_fleet.push("api", {"code": "sesame"}, timeout_s=0)
    wait_until(lambda: "is not a valid key" in caplog.text)
    assert "sesame" not in caplog.text

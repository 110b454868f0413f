"""The connection to the broker: how it begins, ends and begins again (cases W8, W12, W13, C7, C8 and C10)."""

import asyncio
import gc
import os
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Self
from unittest.mock import patch

import pytest
from pydantic import ValidationError, model_validator

from tars_settings import Settings, fetch, join
from tars_settings.connection import backoff, client, handler
from tars_settings.connection.handler import ClientHandler, Subscriptions
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.servers import CertificateError
from tars_settings.errors import BrokerError
from tars_settings.protocol.crypto import FleetKey, Signer
from tars_settings.protocol.events import Effect, Event, Now, Subscribed
from tars_settings.protocol.gossip.peer import Peer
from tests.connection.sessions import connack
from tests.support.brokers import Mosquitto
from tests.support.expired_waits import record_expired_waits
from tests.support.fleets import BrokerFleet
from tests.support.servers import serve
from tests.support.short_silence import short_silence
from tests.support.waiting import wait_for_worker, wait_until

pytestmark = pytest.mark.usefixtures("short_waits")


FOREVER_S = 3600
ATTEMPTS = 6


class SttSettings(Settings, service="stt-worker"):
    volume: int = 5


class TtsSettings(Settings, service="tts-worker"):
    volume: int = 5


class NeedySettings(Settings, service="stt-worker"):
    model: str


@pytest.fixture
def delays_s(short_waits: None, monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The delays that a worker chooses between its attempts. They are skipped, but the last one lasts forever."""
    chosen_s, next_delay_s = [], backoff.Backoff.next_delay_s

    def record(*arguments: Any, **options: Any) -> float:
        chosen_s.append(next_delay_s(*arguments, **options))
        return 0.0 if len(chosen_s) < ATTEMPTS else FOREVER_S

    monkeypatch.setattr(backoff, "FIRST_DELAY_S", 1.0)
    monkeypatch.setattr(backoff, "STABLE_SESSION_S", FOREVER_S)
    monkeypatch.setattr(backoff.Backoff, "next_delay_s", record)
    return chosen_s


def assert_doubling(delays_s: list[float]) -> None:
    for attempt, delay_s in enumerate(delays_s):
        assert 2**attempt / 2 <= delay_s <= 2**attempt


def test_a_worker_follows_again_after_a_thousand_failed_connections(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(backoff, "MAX_RECONNECT_DELAY_S", 0.0)
    attempts = []
    connect = Connection.open
    monkeypatch.setattr(Connection, "open", lambda *args: (attempts.append(1), connect(*args)))
    fleet.broker.stop()
    with join(SttSettings) as live:
        wait_until(lambda: len(attempts) > 1100, 100)
        fleet.broker.start()
        assert live.wait_until_ready(30)
    assert len(caplog.messages) == 1


@short_silence()
def test_a_worker_with_the_key_of_another_fleet_changes_nothing(fleet: BrokerFleet) -> None:
    before = fleet.broker.retained("#")
    stranger = FleetKey.create(Signer(b"s" * 32).public_key, b"s" * 32)
    with patch.dict(os.environ, TARS_SETTINGS_FLEET_KEY=str(stranger)), join(SttSettings) as live:
        wait_until(lambda: live.status.problems)
        wait_until(lambda: live.status.state == "degraded")
    assert {topic for topic in fleet.broker.retained("#") if "_schema" in topic} == set()
    assert fleet.broker.retained("system/config/_trust") == {
        topic: payload for topic, payload in before.items() if topic.endswith("_trust")
    }


def test_a_broker_that_hangs_up_at_once_is_tried_less_and_less_often(
    fleet: BrokerFleet, delays_s: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backoff, "MAX_RECONNECT_DELAY_S", 60.0)
    with serve(lambda _: None) as port:
        monkeypatch.setenv("TARS_SETTINGS_BROKER", f"mqtt://127.0.0.1:{port}")
        with join(SttSettings) as live:
            wait_until(lambda: len(delays_s) >= ATTEMPTS)
            assert not live.wait_until_ready(0.05)
    assert len(delays_s) == ATTEMPTS, "the worker observes the delay"
    assert_doubling(delays_s)


def test_a_failed_attempt_is_not_a_stable_session(
    fleet: BrokerFleet, delays_s: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backoff, "MAX_RECONNECT_DELAY_S", 60.0)
    monkeypatch.setattr(backoff, "STABLE_SESSION_S", -1.0)
    with serve(lambda _: None) as port:
        monkeypatch.setenv("TARS_SETTINGS_BROKER", f"mqtt://127.0.0.1:{port}")
        with join(SttSettings):
            wait_until(lambda: len(delays_s) >= ATTEMPTS)
    assert_doubling(delays_s)


def test_after_a_stable_session_a_worker_reconnects_soon(
    fleet: BrokerFleet, delays_s: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    def accept_and_close(client: socket.socket) -> None:
        client.recv(4096)
        client.sendall(connack(b""))
        client.recv(1)

    monkeypatch.setattr(backoff, "MAX_UNSTABLE_DELAY_S", 60.0)
    monkeypatch.setattr(backoff, "STABLE_SESSION_S", -1.0)
    with serve(accept_and_close) as port:
        monkeypatch.setenv("TARS_SETTINGS_BROKER", f"mqtt://127.0.0.1:{port}")
        with join(SttSettings):
            wait_until(lambda: len(delays_s) >= ATTEMPTS)
    assert max(delays_s) <= 1


def test_a_certificate_failure_is_tried_rarely(
    fleet: BrokerFleet, delays_s: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise CertificateError("expired")

    monkeypatch.setattr(backoff, "MAX_UNSTABLE_DELAY_S", 60.0)
    monkeypatch.setattr(Connection, "open", fail)
    with join(SttSettings):
        wait_until(lambda: len(delays_s) >= ATTEMPTS)
    assert_doubling(delays_s)


def test_the_log_says_when_an_outage_is_over(fleet: BrokerFleet, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "tars_settings")
    with join(SttSettings) as live:
        assert live.wait_until_ready(30)
        assert "reconnected" not in caplog.text
        fleet.broker.stop()
        wait_until(lambda: live.status.state == "offline")
        fleet.broker.start()
        wait_until(lambda: f"reconnected to {fleet.broker.url}" in caplog.messages)


def test_only_a_worker_is_patient_and_only_until_an_override_expires(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    patiences_s, connect = [], Connection.open

    def record(connection: Connection, timeout_s: float, accept: Any = None, patience_s: float = 0.0) -> None:
        patiences_s.append(patience_s)
        connect(connection, timeout_s, accept, patience_s)

    monkeypatch.setattr(Connection, "open", record)
    monkeypatch.setattr(client, "PATIENCE_S", 2 * FOREVER_S)
    with fleet.operator() as operator:
        fetch(SttSettings, 30)
        assert set(patiences_s) == {0}
        with join(SttSettings) as live:
            assert live.wait_until_ready(30)
            assert max(patiences_s) == 2 * FOREVER_S
            wait_for_worker(operator, "stt-worker")
            operator.push("stt-worker", {"volume": 6}, for_s=FOREVER_S)
            patiences_s.clear()
            fleet.broker.stop()
            wait_until(lambda: any(patiences_s))
    assert max(patiences_s) < 2 * FOREVER_S


def test_problems_that_alternate_are_logged_once(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    attempts = []

    def fail(*_: object) -> None:
        attempts.append(1)
        raise BrokerError(f"no {'answer' if len(attempts) % 2 else 'route'}")

    monkeypatch.setattr(Connection, "open", fail)
    with join(SttSettings):
        wait_until(lambda: len(attempts) > 10)
    assert caplog.messages == ["no answer", "no route"]


def test_a_refused_login_is_tried_rarely(
    tmp_path: Path, delays_s: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backoff, "MAX_UNSTABLE_DELAY_S", 60.0)
    with Mosquitto(password="secret") as broker:
        for name, value in BrokerFleet(broker, tmp_path).environment().items():
            monkeypatch.setenv(name, value.replace("secret", "guess"))
        with join(SttSettings) as live:
            wait_until(lambda: len(delays_s) >= ATTEMPTS)
            assert "Check the username and password" in live.status.problems[0]
        wait_until(lambda: broker.log.count("not authorised") == ATTEMPTS)
    assert_doubling(delays_s)


def test_closing_waits_half_a_second_at_most_if_the_broker_hangs(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    timeouts_s, join_thread = [], threading.Thread.join

    def record(thread: threading.Thread, timeout: float | None = None) -> None:
        timeouts_s.append(timeout)
        join_thread(thread, timeout)

    monkeypatch.setattr(client, "CONNECT_TIMEOUT_S", FOREVER_S)
    monkeypatch.setattr(threading.Thread, "join", record)
    with record_expired_waits() as expired_s:
        with join(SttSettings) as live:
            assert live.wait_until_ready()
            fleet.broker.pause()
        wait_until(lambda: live.status.state == "offline")
        with join(SttSettings):  # This one leaves while it connects.
            pass
    assert (timeouts_s, expired_s) == ([0.5, 0.5], [])


def test_entering_does_not_block_the_event_loop(fleet: BrokerFleet) -> None:
    loop_is_free = threading.Event()

    class SlowSettings(Settings, service="stt-worker"):
        @model_validator(mode="after")
        def _wait_for_the_event_loop(self) -> Self:
            assert loop_is_free.wait(30)
            return self

    async def run() -> None:
        asyncio.get_running_loop().call_soon(loop_is_free.set)
        async with join(SlowSettings) as live:
            assert await live.wait_until_ready_async(30)

    asyncio.run(run())


@pytest.mark.provokes_defects
def test_a_worker_survives_a_defect_and_does_not_fill_the_log(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(client, "ERROR_DELAY_S", 0.1)
    handle, failures_s, earlier_threads = Peer.handle, [], threading.enumerate()

    def fail_three_times(peer: Peer, event: Event, now: Now) -> list[Effect]:
        if len(failures_s) < 3 and threading.current_thread() not in earlier_threads:
            failures_s.append(time.monotonic())
            raise ZeroDivisionError
        return handle(peer, event, now)

    monkeypatch.setattr(Peer, "handle", fail_three_times)
    with join(SttSettings) as live:
        assert live.wait_until_ready(30)
    assert caplog.text.count("after an unexpected error") == 3
    assert min(later - earlier for earlier, later in pairwise(failures_s)) > 0.09


def test_threads_that_join_at_once_follow_as_one_worker(fleet: BrokerFleet) -> None:
    lives = [join(model) for model in (SttSettings, TtsSettings) for _ in range(10)]
    with fleet.operator() as operator, ThreadPoolExecutor(20) as pool:
        starts = [pool.submit(live.start) for live in lives]
        operator.push("_all", {"volume": 6}, force=True)
        for start in starts:
            start.result()
        wait_until(lambda: {live.current.volume for live in lives} == {6})
        wait_until(lambda: len(operator.workers()) >= 2)
        assert [worker.name for worker in operator.workers()] == ["stt-worker@pi-3", "tts-worker@pi-3"]
        for live in lives:
            pool.submit(live.close)


def test_a_class_that_joins_while_a_change_arrives_does_not_miss_it(fleet: BrokerFleet) -> None:
    is_building, may_continue = threading.Event(), threading.Event()

    class SlowSettings(SttSettings, service="stt-worker"):
        @model_validator(mode="after")
        def _wait(self) -> Self:
            is_building.set()
            assert may_continue.wait(30)
            return self

    with fleet.operator() as operator, join(SttSettings) as first, ThreadPoolExecutor(1) as pool:
        assert first.wait_until_ready(30)
        slow = join(SlowSettings)
        start = pool.submit(slow.start)
        assert is_building.wait(30)
        with join(SttSettings) as last:
            changes = last.watch()
            operator.push("stt-worker", {"volume": 6}, force=True, timeout_s=0)
            wait_until(lambda: first.current.volume == 6)
            may_continue.set()
            assert next(changes).new.volume == 6
            start.result()
            wait_until(lambda: slow.current.volume == 6)
        slow.close()


def test_a_worker_has_one_thread_and_one_for_each_callback(fleet: BrokerFleet) -> None:
    before = {*threading.enumerate()}
    with join(SttSettings) as live:
        assert live.wait_until_ready(30)
        assert [thread.name for thread in {*threading.enumerate()} - before] == ["tars-settings"]
        live.on_change(print)
        names = sorted(thread.name for thread in {*threading.enumerate()} - before)
        assert names == ["tars-settings", "tars-settings-callback"]


def test_joining_and_leaving_again_and_again_leaves_nothing_behind(fleet: BrokerFleet) -> None:
    def join_often(times: int) -> tuple[int, int, int]:
        for _ in range(times):
            with join(SttSettings) as live:
                live.on_change(print)
                assert live.wait_until_ready(30)
            with pytest.raises(ValidationError), join(NeedySettings):
                pass
        wait_until(lambda: threading.active_count() <= threads)
        gc.collect()
        return len(gc.get_objects()), len(os.listdir("/proc/self/fd"))

    threads = threading.active_count()
    objects, descriptors = join_often(5)
    more_objects, more_descriptors = join_often(20)
    assert more_objects - objects < 20
    assert more_descriptors == descriptors


def test_a_denied_topic_is_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    class Reader(ClientHandler):
        def optional_topics(self) -> list[str]:
            return ["a"]

    monkeypatch.setattr(handler, "RETRY_S", -1.0)
    requests: list[list[str]] = []
    link = Subscriptions(SimpleNamespace(subscribe=lambda topics, **_: requests.append(topics)))
    for answer, denied in (Subscribed(("a",), ("a",)), {"a": "let this user read it"}), (Subscribed(("a",)), {}):
        link.subscribe(Reader(), bool)
        link.receive(answer)
        assert link.denied == denied
    link.subscribe(Reader(), bool)
    assert requests == [["a"], ["a"]]

"""Workers that die together with their broker are found, with the manual's ACL. Running workers raise no alarm."""

import json
import socket
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from subprocess import PIPE
from typing import Any

import pytest
from msgspec.structs import replace
from starlette.testclient import TestClient

from tars_settings import BrokerError, Fleet
from tars_settings.connection import backoff, side_checks
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.runtime import Runtime
from tars_settings.fleet import roll_call
from tars_settings.protocol.status import Status
from tars_settings.ui import create_app
from tests.cli.conditions.deployment import BROKER, read_acl, read_metrics_grants
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person, TtsSettings, Workers, invent_worker, read_status
from tests.support.runtimes import SetRuntime, SkewedClock
from tests.support.servers import forward_to_broker, serve
from tests.support.waiting import wait_until
from tests.support.worker_mishaps import stop_completely

Join = Callable[..., Any]
ATTIC, KITCHEN = "stt-worker@attic", "stt-worker@kitchen"
LOST = f"the broker has lost the status of {ATTIC}"


def url(broker: Mosquitto, login: str) -> str:
    return f"mqtt://{login}:secret@127.0.0.1:{broker.port}"


def set_timeouts(set_runtime: SetRuntime, broker: Mosquitto, timeout_s: float) -> None:
    for login in ("ann", "guest", "metrics", "worker"):
        set_runtime(url(broker, login), query_timeout_s=timeout_s, preflight_timeout_s=timeout_s, sync_to_disk=False)


@pytest.fixture
def broker(set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch) -> Iterator[Mosquitto]:
    """A broker with the manual's ACL. Queries time out soon, so a test with running suspects must extend that."""
    monkeypatch.setattr(roll_call, "RECONNECT_WAIT_S", 0.0)
    with Mosquitto(acl=read_acl(), tells_uptime=True) as broker:
        set_timeouts(set_runtime, broker, 0.05)
        yield broker


@pytest.fixture
def ann(broker: Mosquitto, tmp_path: Path) -> Person:
    person = Person("ann", tmp_path)
    person.fleet = person.read("init", url(broker, "ann"), "--worker-broker", url(broker, "worker"))["environment"]
    return person


@pytest.fixture
def monitor(ann: Person, broker: Mosquitto, tmp_path: Path) -> Person:
    """The metrics job, set up as the manual says."""
    person = Person("monitor", tmp_path, ann.fleet | {BROKER: url(broker, "metrics")})
    ann.type("keys", "add", "metrics", person.read("keys", "new")["public_key"], *read_metrics_grants())
    return person


@pytest.fixture
def queries(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The topics of all queries."""
    topics, publish = [], Connection.publish

    def record(connection: Connection, topic: str, *arguments: Any, **options: Any) -> None:
        if "/_ask/" in topic:
            topics.append(topic)
        publish(connection, topic, *arguments, **options)

    monkeypatch.setattr(Connection, "publish", record)
    return topics


def cut_power(broker: Mosquitto, *workers: Any, empty: bool = False) -> None:
    """Stop the broker before the workers, so that nothing announces their end. Only the broker returns."""
    broker.save()
    broker.kill()
    for worker in workers:
        stop_completely(worker)
    broker.restart(empty=empty)


def read_health(person: Person, *, exit_code: int = 0) -> dict[str, bool]:
    return {worker["worker"]: worker["is_ok"] for worker in person.read("status", exit_code=exit_code)["workers"]}


def read_metric(person: Person, name: str) -> list[str]:
    lines = person.type("status", "--prometheus").splitlines()
    return [line.split()[-1] for line in lines if line.startswith(f"tars_settings_{name}{{")]


def open_fleet(person: Person, monkeypatch: pytest.MonkeyPatch) -> Fleet:
    with monkeypatch.context() as patch:
        patch.setenv("TARS_SETTINGS_STATE_DIR", str(person.state_dir))
        return Fleet()


def count_online(page: TestClient) -> list[tuple[int, int]]:
    return [(row["online"], row["problems"]) for row in page.get("/api/services").json()]


def test_a_worker_that_died_with_the_broker_is_offline_until_it_returns(
    ann: Person, monitor: Person, join: Join, broker: Mosquitto, workers: Workers, set_runtime: SetRuntime
) -> None:
    cut_power(broker, join("attic"))
    assert read_health(ann, exit_code=1) == {ATTIC: False}
    assert read_metric(monitor, "worker_online") == ["0"]
    assert "since the broker restarted" in ann.type("doctor", exit_code=3)
    set_timeouts(set_runtime, broker, 10)
    assert workers.start("attic").wait_until_ready(30)
    wait_until(lambda: ann.run("status").exit_code == 0)


def test_the_metrics_job_may_change_nothing(monitor: Person, join: Join) -> None:
    join("kitchen")
    assert "may not set" in monitor.type("push", "stt-worker", "silence_s=2", exit_code=1)


def test_any_number_of_dead_workers_is_found(ann: Person, broker: Mosquitto) -> None:
    for number in range(120):
        invent_worker(ann.fleet, broker, f"g{number}", Status("ready", at=int(time.time()) - 60, answers=True))
    assert [it["state"] for it in ann.read("status", exit_code=1)["workers"]] == ["offline"] * 120


def test_a_dead_worker_stays_offline_when_a_clock_that_was_set_back_passes_its_last_report(
    ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    cut_power(broker, join("attic"))
    set_runtime(url(broker, "ann"), clock=SkewedClock(-300))
    assert read_health(ann, exit_code=1) == {ATTIC: False}
    set_runtime(url(broker, "ann"), clock=SkewedClock(100))
    monkeypatch.setattr(roll_call, "read_uptime_s", lambda *_: 400)
    assert read_health(ann, exit_code=1) == {ATTIC: False}


def test_a_worker_that_has_reported_since_the_start_is_not_queried(
    ann: Person, join: Join, queries: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    join("kitchen")
    monkeypatch.setattr(roll_call, "read_uptime_s", lambda *_: 600)
    assert (read_health(ann), queries) == ({KITCHEN: True}, [])


def test_a_worker_with_a_slow_clock_is_queried_once(
    ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime, queries: list[str], monkeypatch
) -> None:
    set_timeouts(set_runtime, broker, 10)
    set_runtime(url(broker, "worker"), clock=SkewedClock(-900))
    join("kitchen")
    monkeypatch.setattr(roll_call, "read_uptime_s", lambda *_: 600)
    assert [read_health(ann) for _ in range(3)] == [{KITCHEN: True}] * 3
    assert queries == [TOPICS.question("stt-worker", "kitchen")]


@pytest.mark.parametrize("has_writer_key", [False, True])
def test_a_login_that_may_not_query_warns_and_accuses_nobody(
    ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime, tmp_path: Path, has_writer_key: bool
) -> None:
    set_runtime(url(broker, "worker"), clock=SkewedClock(-600))
    set_runtime(url(broker, "guest"), echo_timeout_s=0.1)
    join("kitchen")
    guest = Person("ann" if has_writer_key else "guest", tmp_path, ann.fleet | {BROKER: url(broker, "guest")})
    assert f"{KITCHEN} may have stopped" in guest.type("status")


def test_a_reader_gets_no_warning_about_a_worker_that_connected_right_after_the_start(
    ann: Person, broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = int(time.time())
    invent_worker(ann.fleet, broker, "attic", Status("ready", at=now_s - 5))
    monkeypatch.setattr(roll_call, "read_uptime_s", lambda *_: int(time.time()) - now_s)
    assert "may have stopped" not in Person("guest", tmp_path, ann.fleet | {BROKER: url(broker, "guest")}).type(
        "status"
    )


def test_the_restart_of_another_server_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    uptimes_s = {1: 9000, 2: None, 3: 20}
    monkeypatch.setattr(side_checks, "_read_server_uptime_s", lambda _, server: uptimes_s[server.port])
    address = BrokerAddress.parse("mqtt://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3")
    assert side_checks.read_uptime_s(address, Runtime()) == 20


@pytest.mark.parametrize("step", ["open", "subscribe"])
def test_a_failed_read_of_the_uptime_hides_no_dead_worker_and_accuses_no_running_one(
    ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime, step: str
) -> None:
    def refuse(*_: object) -> None:
        raise BrokerError("too many connections")

    def connect(server: BrokerAddress, client_id: str, will: Any) -> Connection:
        connection = Connection(server, client_id, will)
        if client_id.startswith("uptime"):
            setattr(connection, step, refuse if step == "open" else lambda _: None)
        return connection

    cut_power(broker, join("attic"))
    set_timeouts(set_runtime, broker, 10)
    join("kitchen")
    set_runtime(url(broker, "ann"), transport=connect, query_timeout_s=1, preflight_timeout_s=1)
    assert read_health(ann, exit_code=1) == {ATTIC: False, KITCHEN: True}


def test_a_broker_that_hangs_up_on_the_uptime_has_none(broker: Mosquitto) -> None:
    def hang_up(client: socket.socket) -> None:
        # Mosquitto disconnects a client that subscribes to an invalid filter.
        forward_to_broker(client, broker.port, replace=(b"$SYS/broker", b"$SYS/#roker"))

    with serve(hang_up) as port:
        address = BrokerAddress.parse(f"mqtt://ann:secret@127.0.0.1:{port}")
        assert side_checks.read_uptime_s(address, Runtime()) is None


@pytest.mark.parametrize("empty", [False, True], ids=["data kept", "data lost"])
def test_a_web_ui_that_stays_open_finds_a_dead_worker_without_a_request(
    ann: Person, join: Join, broker: Mosquitto, monkeypatch: pytest.MonkeyPatch, empty: bool
) -> None:
    attic = join("attic")
    with open_fleet(ann, monkeypatch) as fleet, TestClient(create_app(fleet, lambda _: "ann")) as page:
        count_online(page)
        cut_power(broker, attic, empty=empty)
        wait_until(lambda: not fleet.workers()[0].is_online)
        assert count_online(page) == [(0, 1)]


def test_the_web_ui_takes_only_a_response_or_a_new_status_for_a_sign_of_life(
    ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(roll_call, "INTERVAL_S", 0.05)
    set_runtime(url(broker, "worker"), clock=SkewedClock(-600))
    set_runtime(url(broker, "ann"), preflight_timeout_s=0.5)
    join("attic")
    status = read_status(ann.fleet, broker, "stt-worker", "attic")
    is_cut_off, publish = True, Connection.publish

    def drop_responses(connection: Connection, topic: str, *arguments: Any, **options: Any) -> None:
        if not (is_cut_off and "/_answer/" in topic):
            publish(connection, topic, *arguments, **options)

    monkeypatch.setattr(Connection, "publish", drop_responses)
    with open_fleet(ann, monkeypatch) as fleet, TestClient(create_app(fleet, lambda _: "ann")) as page:
        wait_until(lambda: count_online(page) == [(0, 1)])
        invent_worker(ann.fleet, broker, "attic", status)
        fleet.refresh()
        assert count_online(page) == [(0, 1)]
        is_cut_off = False
        wait_until(lambda: count_online(page) == [(1, 0)])


def test_the_web_ui_shows_a_silent_worker_as_online_with_its_next_status(
    ann: Person, broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    status = Status("ready", at=int(time.time()) - 60, answers=True)
    invent_worker(ann.fleet, broker, "attic", status)
    with open_fleet(ann, monkeypatch) as fleet, TestClient(create_app(fleet, lambda _: "ann")) as page:
        count_online(page)
        wait_until(lambda: not fleet.workers()[0].is_online)
        invent_worker(ann.fleet, broker, "attic", replace(status, at=int(time.time())))
        wait_until(lambda: fleet.workers()[0].is_online)


@pytest.mark.release
@pytest.mark.timeout(120)
def test_watch_prints_a_worker_that_died_with_the_broker(ann: Person, join: Join, broker: Mosquitto) -> None:
    cut_power(broker, join("attic"))
    with ann.start("watch", "--json", stdout=PIPE, stderr=PIPE) as process:
        try:
            event = next(event for event in map(json.loads, process.stdout) if "worker" in event)
        finally:
            process.kill()
    assert (event["worker"], event["state"]) == (ATTIC, "offline")


@pytest.fixture
def vanished(ann: Person, monitor: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime) -> None:
    """The monitor has seen the worker in the attic, which has since gone with the broker's data."""
    set_timeouts(set_runtime, broker, 10)
    attic = join("attic")
    assert read_health(monitor) == {ATTIC: True}
    cut_power(broker, attic, empty=True)
    ann.type("keys", "list")  # Restores the trust document.


@pytest.mark.usefixtures("vanished")
def test_a_vanished_worker_is_a_problem_until_it_returns(monitor: Person, join: Join, monkeypatch) -> None:
    assert LOST in monitor.type("status", "stt-worker", exit_code=1)
    assert read_metric(monitor, "fleet_problems") == ["1"]
    assert LOST in monitor.type("doctor", exit_code=3)
    with open_fleet(monitor, monkeypatch) as fleet, TestClient(create_app(fleet, lambda _: "ann")) as page:
        count_online(page)
        wait_until(lambda: LOST in str(fleet.problems))
    join("attic")
    assert read_health(monitor) == {ATTIC: True}


@pytest.mark.usefixtures("vanished")
def test_a_host_that_never_saw_a_vanished_worker_can_forget_it_for_all(
    ann: Person, monitor: Person, join: Join
) -> None:
    join("kitchen")
    join("hall", TtsSettings)
    ann.type("status", "tts-worker", "--forget")
    assert LOST in monitor.type("status", exit_code=1)
    monitor.type("status", "tts-worker")
    ann.type("status", "stt-worker", "--forget")
    assert ATTIC not in monitor.type("status")


def test_an_earlier_forget_does_not_excuse_a_later_loss(ann: Person, monitor: Person, broker: Mosquitto) -> None:
    invent_worker(ann.fleet, broker, "attic", Status("offline", problems=("exited with ValueError",)))
    invent_worker(ann.fleet, broker, "_forgotten", Status("ready"))
    assert read_health(monitor, exit_code=1) == {ATTIC: False}
    broker.forget(TOPICS.status("stt-worker", "attic"))
    assert LOST in monitor.type("status", exit_code=1)


def test_a_finished_job_and_a_replaced_pod_are_not_missed(ann: Person, join: Join, workers: Workers, broker) -> None:
    pod = workers.start("a", TARS_SETTINGS_DEPLOYMENT="web")
    workers.wait_for("web~a")
    for live in (join("cron"), pod):
        stop_completely(live)
    wait_until(
        lambda: not any(it["state"] != "offline" for it in json.loads(ann.run("status", "--json").stdout)["workers"])
    )
    ann.type("status")
    broker.restart(empty=True)
    assert read_health(ann) == {}


def test_status_waits_for_a_worker_that_reconnects_to_an_empty_broker(
    ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_timeouts(set_runtime, broker, 10)
    monkeypatch.setattr(roll_call, "RECONNECT_WAIT_S", 30.0)
    monkeypatch.setattr(backoff, "FIRST_DELAY_S", 1.0)
    monkeypatch.setattr(backoff, "MAX_RECONNECT_DELAY_S", 1.0)
    join("kitchen")
    ann.type("status")
    broker.restart(empty=True)
    assert [it["worker"] for it in json.loads(ann.run("status", "--json").stdout)["workers"]] == [KITCHEN]

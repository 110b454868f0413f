"""The broker has an older push than a worker. Commands that would make that loss permanent wait for the worker."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from tars_settings.fleet.admin import keys
from tests.fleet.members import shifted_clock
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person, Workers, invent_worker, read_status
from tests.support.runtimes import SetRuntime, SkewedClock
from tests.support.waiting import wait_until
from tests.support.worker_mishaps import stop_completely

pytestmark = pytest.mark.usefixtures("short_waits")
SAVES = ["list --save", "list stt-worker --save", "export"]


@pytest.fixture
def broker(
    request: pytest.FixtureRequest, set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Mosquitto]:
    monkeypatch.setattr(keys, "REPAIR_WAIT_S", 0.0)
    monkeypatch.setattr("tars_settings.fleet.session.MAX_REPAIR_S", 1.0)
    with Mosquitto(tells_uptime=getattr(request, "param", False)) as broker:
        set_runtime(broker.url, report_delay_s=0.0, sync_to_disk=False)
        yield broker


@pytest.fixture
def bob(ann: Person, tmp_path: Path) -> Person:
    """An operator who has pushed 0.6 a minute ago. His colleague Carl has pushed nothing."""
    bob = Person("bob", tmp_path, ann.fleet)
    ann.type("keys", "add", "bob", bob.read("keys", "new")["public_key"])
    ann.type("keys", "add", "carl", "ab" * 32)
    with shifted_clock(-60):
        bob.type("push", "stt-worker", "vad_threshold=0.6", "--force")
    return bob


@pytest.fixture
def _older_journal(bob: Person, broker: Mosquitto, workers: Workers) -> None:
    """Only a dead worker has Bob's 0.7. The broker has that worker's last report, and Bob's previous journal."""
    kitchen = workers.join("kitchen")
    journals = broker.retained(TOPICS.journal("stt-worker", "+"))
    bob.type("push", "stt-worker", "vad_threshold=0.7")
    status = broker.retained(TOPICS.status("stt-worker", "kitchen"))
    stop_completely(kitchen)
    for topic, payload in (journals | status).items():
        broker.publish(topic, payload)


def set_query_timeout(set_runtime: SetRuntime, broker: Mosquitto, timeout_s: float = 0.05) -> None:
    set_runtime(broker.url, query_timeout_s=timeout_s, preflight_timeout_s=timeout_s)


def restart_kitchen_and_remove_bob(ann: Person, workers: Workers) -> float:
    """Return the worker's threshold once it has dropped Bob's journal."""
    kitchen = workers.start("kitchen")
    assert kitchen.wait_until_ready(30)
    wait_until(lambda: ann.read("get", "stt-worker", "vad_threshold") == 0.7)
    wait_until(lambda: ann.run("status").exit_code == 0)
    trust = kitchen.status.trust
    ann.type("keys", "remove", "bob")
    wait_until(lambda: kitchen.status.trust > trust)
    return kitchen.current.vad_threshold


@pytest.mark.parametrize("broker", [True], indirect=True)
@pytest.mark.parametrize("is_retired", [False, True])
def test_a_removal_waits_for_a_worker_that_died_with_the_broker(
    ann: Person, bob: Person, broker: Mosquitto, workers: Workers, set_runtime: SetRuntime, is_retired: bool
) -> None:
    kitchen = workers.join("kitchen")
    broker.save()
    bob.type("push", "stt-worker", "vad_threshold=0.7")
    broker.kill()
    stop_completely(kitchen)
    broker.start()
    set_query_timeout(set_runtime, broker)
    error = ann.type("keys", "remove", "bob", exit_code=1)
    assert "stt-worker@kitchen may hold values of bob" in error
    if is_retired:
        assert "`tars-settings status stt-worker --forget`" in error
        ann.type("status", "stt-worker", "--forget")
        ann.type("keys", "remove", "bob")
    else:
        set_query_timeout(set_runtime, broker, 10)
        assert restart_kitchen_and_remove_bob(ann, workers) == 0.7


def test_a_running_worker_with_a_slow_clock_prevents_no_removal(
    ann: Person, bob: Person, broker: Mosquitto, workers: Workers, set_runtime: SetRuntime
) -> None:
    url = broker.url.replace("127.0.0.1", "localhost")
    set_runtime(url, clock=SkewedClock(-3600))
    workers.join("kitchen", TARS_SETTINGS_BROKER=url)
    assert "has not reported" in ann.type("status", exit_code=1)
    ann.type("keys", "remove", "bob")


@pytest.mark.usefixtures("_older_journal")
def test_a_removal_waits_for_a_worker_that_reports_a_later_journal(ann: Person, workers: Workers) -> None:
    assert "stt-worker@kitchen may hold values of bob" in ann.type("keys", "remove", "bob", exit_code=1)
    assert restart_kitchen_and_remove_bob(ann, workers) == 0.7


@pytest.mark.usefixtures("_older_journal")
def test_a_script_can_forget_the_worker_and_keep_the_older_value(
    ann: Person, broker: Mosquitto, set_runtime: SetRuntime
) -> None:
    assert "`tars-settings status stt-worker --forget`" in ann.type("keys", "remove", "bob", exit_code=1)
    set_query_timeout(set_runtime, broker)
    ann.type("status", "stt-worker", "--forget")
    ann.type("keys", "remove", "bob")
    assert ann.read("get", "stt-worker", "vad_threshold", "--reveal") == 0.6


@pytest.mark.usefixtures("_older_journal")
def test_the_journal_of_another_writer_prevents_no_removal(ann: Person) -> None:
    ann.type("keys", "remove", "carl")


@pytest.mark.usefixtures("_older_journal")
@pytest.mark.parametrize("command", SAVES)
def test_an_older_value_is_not_saved(ann: Person, workers: Workers, tmp_path: Path, command: str) -> None:
    file = tmp_path / "saved.yaml"
    assert "stt-worker@kitchen" in ann.type(*command.split(), file, exit_code=3)
    assert not file.exists()
    workers.start("kitchen")
    wait_until(lambda: ann.run(*command.split(), file).exit_code == 0)
    assert "0.7" in file.read_text()


@pytest.mark.usefixtures("_older_journal")
def test_a_script_can_save_another_service_or_forget_the_worker(
    ann: Person, broker: Mosquitto, set_runtime: SetRuntime
) -> None:
    ann.type("push", "tts-worker", "voice=joe", "--force")
    assert "joe" in ann.type("list", "tts-worker", "--reveal", "--save", "-")
    assert "`tars-settings status stt-worker --forget`" in ann.type("export", "-", exit_code=3)
    set_query_timeout(set_runtime, broker)
    ann.type("status", "stt-worker", "--forget")
    ann.type("export", "-")


@pytest.mark.parametrize(
    ("change", "skew_s"),
    [
        pytest.param("push stt-worker silence_s=3", 0, id="push"),
        pytest.param("push stt-worker silence_s=3", 3600, id="fast clock"),
        pytest.param("keys remove bob", 0, id="removal"),
    ],
)
def test_a_worker_that_has_missed_a_change_prevents_no_backup(
    ann: Person, bob: Person, broker: Mosquitto, workers: Workers, change: str, skew_s: int
) -> None:
    with shifted_clock(-60):
        ann.type("push", "stt-worker", "silence_s=2", "--force")
    kitchen = workers.join("kitchen")
    wait_until(lambda: len(read_status(ann.fleet, broker, "stt-worker", "kitchen").journals) == 2)
    status = read_status(ann.fleet, broker, "stt-worker", "kitchen")
    stop_completely(kitchen)
    with shifted_clock(-30):
        ann.type(*change.split())
    invent_worker(ann.fleet, broker, "kitchen", replace(status, at=status.at - 45 + skew_s))
    ann.type("export", "-")

"""The round trips and bytes of commands, and what must stay correct when a command reads only one service."""

from collections.abc import Callable, Iterator
from copy import copy
from pathlib import Path
from typing import Any

import pytest
from dotenv import dotenv_values
from pydantic import SecretStr

from tars_settings import Settings
from tars_settings.connection import mqtt
from tars_settings.fleet.push import pending
from tars_settings.mask import MASK
from tars_settings.protocol.crypto import Cipher, FleetKey
from tars_settings.protocol.status import Status, encode_status
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person, TtsSettings, invent_worker
from tests.support.counting_proxy import Traffic, count_traffic
from tests.support.limited_broker import limit
from tests.support.waiting import wait_until

Join = Callable[..., Any]
Measure = Callable[..., Traffic]


class DoorSettings(Settings, service="door"):
    voice: SecretStr = SecretStr("")


@pytest.fixture
def ben(ann: Person, tmp_path: Path) -> Person:
    """A reader on another host, with an empty cache."""
    return Person("ben", tmp_path, ann.fleet)


@pytest.fixture
def measure(ann: Person, broker: Mosquitto, join: Join, monkeypatch: pytest.MonkeyPatch) -> Iterator[Measure]:
    """Runs a command of Ann's through the proxy. The fleet has one worker, in the group berlin."""
    monkeypatch.setattr(pending, "REPUBLISH_AFTER_S", 30.0)  # A busy worker must not cause a repetition.
    join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    ann.type("push", "stt-worker", "silence_s=2")
    with count_traffic(broker.port) as traffic:
        far = copy(ann)

        def measure(*arguments: str, has_server_list: bool = False) -> Traffic:
            url = f"mqtt://127.0.0.1:{traffic.port}" + (f",localhost:{traffic.port}" if has_server_list else "")
            far.environment = ann.environment | ann.fleet | {"TARS_SETTINGS_BROKER": url}
            traffic.reset()
            far.type(*arguments)
            return copy(traffic)

        yield measure


@pytest.mark.parametrize(
    ("command", "round_trips"),
    [
        ("get stt-worker silence_s", 4),
        ("get stt-worker vad_threshold", 4),
        ("status", 4),
        ("status stt-worker", 4),
        ("push stt-worker silence_s={}", 7),
        ("push stt-worker@berlin silence_s={}", 8),  # The first push to a scope also publishes a manifest.
    ],
)
def test_round_trips_of(command: str, round_trips: int, measure: Measure) -> None:
    assert measure(*command.format(3).split()).round_trips <= round_trips


@pytest.mark.parametrize(
    ("command", "round_trips"), [("get stt-worker silence_s", 4), ("push stt-worker silence_s=3", 7)]
)
def test_a_server_list_costs_no_round_trips(
    command: str, round_trips: int, measure: Measure, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mqtt, "FIRST_ANSWER_S", 30.0)  # A busy machine must not cause a second attempt.
    assert measure(*command.split(), has_server_list=True).round_trips <= round_trips


def test_workers_of_other_services_cost_no_bytes(ann: Person, broker: Mosquitto, measure: Measure) -> None:
    def size(command: str, value: int) -> int:
        return measure(*command.format(value).split()).size

    commands = "get stt-worker silence_s", "push stt-worker silence_s={}"
    before = {command: size(command, 3) for command in commands}
    cipher = Cipher(FleetKey.parse(ann.fleet["TARS_SETTINGS_FLEET_KEY"]), TOPICS)
    for topic in (TOPICS.status("door", f"w{number}") for number in range(40)):
        broker.publish(topic, cipher.encrypt(topic, encode_status(Status("ready"))))
    for command in commands:
        assert size(command, 4) <= 1.1 * before[command]


def test_values_of_other_services_cost_get_no_bytes_and_push_no_subscriptions(ann: Person, measure: Measure) -> None:
    before = measure("get", "stt-worker", "silence_s").size
    for number in range(3):
        ann.type("push", f"door-{number}", "volume=1", "--force")
    assert measure("get", "stt-worker", "silence_s").size <= 1.1 * before
    assert not any(b"door" in request for request in measure("push", "stt-worker", "silence_s=3").requests)


def test_push_downloads_each_journal_of_another_service_once(ann: Person, broker: Mosquitto, measure: Measure) -> None:
    """Only the wildcard for all journals finds a scope that no worker has reported, and a push must sort after it."""
    before, known = measure("push", "stt-worker", "silence_s=3").size, broker.retained()
    for number in range(10):
        ann.type("push", f"door@w{number}", "volume=1", "--force")
    others = {topic: payload for topic, payload in broker.retained().items() if topic not in known}
    size = sum(len(topic) + len(payload) for topic, payload in others.items())
    assert measure("push", "stt-worker", "silence_s=4").size <= before + 1.5 * size


def test_push_on_a_new_host_finds_the_override_of_a_worker_that_has_yet_to_join(
    ann: Person, ben: Person, join: Join
) -> None:
    join("kitchen")
    ann.type("push", "stt-worker@attic", "silence_s=2", "--force")
    variables = dotenv_values(ann.state_dir / "operator.env")
    ben.environment["TARS_SETTINGS_WRITER_KEY"] = str(variables["TARS_SETTINGS_WRITER_KEY"])
    assert "stt-worker@attic" in ben.type("push", "stt-worker", "silence_s=3")


def test_get_on_a_new_host_finds_the_group_that_overrides_a_default(ann: Person, ben: Person, join: Join) -> None:
    join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    ann.type("push", "stt-worker@berlin", "silence_s=2")
    assert "The default is overridden for stt-worker@berlin." in ben.type("get", "stt-worker", "silence_s")


def test_a_new_host_gets_the_value_although_the_broker_keeps_no_order(
    ann: Person, ben: Person, broker: Mosquitto, join: Join
) -> None:
    join("kitchen")
    ann.type("push", "stt-worker", "silence_s=2")
    with limit(broker.port, delay_s=0.3, late_s=0.75) as port:
        ben.environment["TARS_SETTINGS_BROKER"] = f"mqtt://127.0.0.1:{port}"
        assert ben.read("get", "stt-worker", "silence_s") == 2


def test_a_value_in_all_stays_masked_if_only_another_service_declares_it_secret(
    ann: Person, ben: Person, join: Join
) -> None:
    join("kitchen", TtsSettings)
    ann.type("push", "_all", "voice=hunter2", "--for", "1h")  # Nothing signs it as secret yet.
    join("front", DoorSettings)
    assert [value["value"] for value in ben.read("status", "tts-worker")["temporary_values"]] == [MASK]
    ann.type("push", "_all", "voice=hunter3")
    assert ben.read("get", "tts-worker", "voice", exit_code=5) == MASK


@pytest.mark.parametrize("service", ["stt-worker", "unknown"])  # The second one makes it read the whole fleet.
def test_a_command_about_one_service_loses_no_history_of_another(
    service: str, ann: Person, ben: Person, join: Join
) -> None:
    join("kitchen")
    join("hall", TtsSettings)
    for number in range(12):  # More than the broker retains.
        ann.type("push", "tts-worker", f"voice=v{number}")
        if number == 5:
            ben.type("status")
    ben.run("get", service, "silence_s")
    assert len(ben.read("history", "tts-worker")) == 12


def test_a_command_about_one_service_restores_all_that_the_broker_has_lost(
    ann: Person, broker: Mosquitto, join: Join
) -> None:
    join("kitchen")
    for scope in ("stt-worker@gone", "door"):
        ann.type("push", scope, "silence_s=2", "--force")
    lost = [topic for topic in broker.retained() if TOPICS.parse_journal(topic)]
    for topic in lost:
        broker.publish(topic, b"")
    ann.type("get", "stt-worker", "silence_s")
    wait_until(lambda: broker.retained().keys() >= set(lost))


@pytest.mark.parametrize("has_journal", [True, False])
def test_a_late_trust_document_is_no_sign_of_data_loss_if_the_journals_are_there(
    has_journal: bool, ann: Person, broker: Mosquitto
) -> None:
    ann.type("push", "stt-worker" if has_journal else "door", "silence_s=2", "--force")
    invent_worker(ann.fleet, broker, "kitchen", Status("ready"))
    broker.publish(TOPICS.trust, b"")  # To the operator, it could as well be queued behind thousands of statuses.
    with count_traffic(broker.port) as traffic:
        ann.environment |= {"TARS_SETTINGS_BROKER": f"mqtt://127.0.0.1:{traffic.port}"}
        ann.run("status", "stt-worker")
        reads_whole_fleet = any(TOPICS.status("+", "+").encode() in request for request in traffic.requests)
    assert reads_whole_fleet != has_journal


@pytest.mark.parametrize("command", ["get", "explain"])
@pytest.mark.parametrize(("typo", "service"), [("stt-wroker", "stt-worker"), ("doorbel", "doorbell")])
def test_a_misspelled_service_gets_a_suggestion(
    command: str, typo: str, service: str, ann: Person, ben: Person, join: Join
) -> None:
    join("kitchen")
    ann.type("push", "doorbell", "volume=1", "--force")
    assert f"Did you mean {service}?" in ben.run(command, typo, "silence_s").output

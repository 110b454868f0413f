"""Several servers: commands, `Fleet` and `fetch` avoid a stale one on MQTT 3.1.1, and `doctor` compares them."""

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest
from pydantic import field_validator

from tars_settings import BrokerError, Fleet, PushError, fetch
from tars_settings.connection import backoff, freshness_probe, mqtt, server_comparison
from tars_settings.fleet.push import preflight
from tars_settings.fleet.snapshot import health
from tars_settings.protocol.crypto import Cipher, FleetKey, Signer
from tars_settings.protocol.gossip import catchup
from tars_settings.protocol.status import Status
from tests.support.brokers import Mosquitto
from tests.support.closed_ports import closed_port
from tests.support.command_line import TOPICS, Person, SttSettings, invent_worker
from tests.support.runtimes import SetRuntime
from tests.support.short_silence import short_silence
from tests.support.stale_nodes import CONNECT, Node, cluster, url_of
from tests.support.waiting import wait_until

BROKER = "TARS_SETTINGS_BROKER"
READ = "topic read system/config/#"


class PickySettings(SttSettings, service="stt-worker"):
    @field_validator("silence_s")
    @classmethod
    def is_lucky(cls, value: float) -> float:
        if value == 7:
            raise ValueError("unlucky")
        return value


@pytest.fixture(autouse=True)
def _short_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mqtt, "FIRST_ANSWER_S", 10.0)  # A busy machine must not change the order of the servers.
    monkeypatch.setattr(
        freshness_probe, "PAUSES_S", (0.02,) * 5
    )  # mosquitto delivers in order, so the pauses decide nothing.
    monkeypatch.setattr(server_comparison, "REPLICATION_DELAY_S", 0.0)


@pytest.fixture
def nodes(ann: Person, broker: Mosquitto) -> Iterator[list[Node]]:
    """Two nodes of a fleet whose `silence_s` is 2."""
    push(ann, "silence_s=2")
    with cluster(broker) as nodes:
        yield nodes


@pytest.fixture
def ben(ann: Person, nodes: list[Node], tmp_path: Path, set_runtime: SetRuntime) -> Person:
    """A host with Ann's writer key and no local state, which uses both nodes."""
    set_runtime(url := url_of(*(node.port for node in nodes)), retry_s=0.0)
    return second_host(ann, tmp_path, url)


def second_host(ann: Person, directory: Path, url: str) -> Person:
    lines = (ann.state_dir / "operator.env").read_text().splitlines()
    key = next(line.partition("=")[2] for line in lines if line.startswith("TARS_SETTINGS_WRITER_KEY="))
    return Person("ben", directory, {**ann.fleet, BROKER: url, "TARS_SETTINGS_WRITER_KEY": key})


def push(person: Person, value: str, scope: str = "stt-worker") -> str:
    return person.type("push", scope, value, "--force")


def fetch_as(person: Person, timeout_s: float = 30) -> SttSettings:
    with patch.dict(os.environ, person.environment):
        return fetch(SttSettings, timeout_s)


@contextmanager
def fleet_of(person: Person) -> Iterator[Fleet]:
    with patch.dict(os.environ, person.environment), Fleet() as fleet:
        yield fleet


def diagnose(person: Person) -> list[str]:
    """Return the problems that `doctor` finds, which must be the same in text and in JSON."""
    findings = map(json.loads, person.type("doctor", "--json", exit_code=3).splitlines())
    problems = [finding["text"] for finding in findings if not finding["is_ok"]]
    lines = person.type("doctor", exit_code=3).splitlines()
    assert [line.partition(": ")[2] for line in lines if line.startswith("PROBLEM")] == problems
    assert "ACL" not in "".join(problem for problem in problems if " lacks " not in problem)
    return problems


def copy_retained(source: Mosquitto, target: Mosquitto) -> None:
    for topic, payload in source.retained().items():
        target.publish(topic, payload)


def resolve_to(monkeypatch: pytest.MonkeyPatch, *records: tuple[str, int]) -> str:
    """Return the URL of a host name that has these records."""
    real = socket.getaddrinfo

    def resolve(host: str, *arguments: Any, **options: Any) -> Any:
        if host != "brokers.test":
            return real(host, *arguments, **options)
        return [real(ip, port, type=socket.SOCK_STREAM)[0] for ip, port in records]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    return "mqtt://brokers.test"


def test_readers_skip_a_stale_server(ann: Person, ben: Person, nodes: list[Node], broker: Mosquitto) -> None:
    nodes[0].freeze()
    push(ann, "silence_s=3")
    assert ben.type("get", "stt-worker", "silence_s", "--reveal").strip() == "3"
    assert fetch_as(Person("cron", ben.state_dir, ben.fleet)).silence_s == 3
    wait_until(lambda: not broker.retained("system/config/+/_probe/+"))


def test_dns_records_are_servers(ann: Person, ben: Person, nodes: list[Node], monkeypatch: pytest.MonkeyPatch) -> None:
    nodes[0].freeze()
    push(ann, "silence_s=3")
    ben.environment[BROKER] = resolve_to(monkeypatch, *(("127.0.0.1", node.port) for node in nodes))
    assert fetch_as(ben).silence_s == 3
    (problem,) = diagnose(ben)
    assert "is stale" in problem


def test_a_second_host_does_not_overwrite_a_confirmed_push(ann: Person, ben: Person, nodes: list[Node]) -> None:
    nodes[0].freeze()
    push(ann, "silence_s=3", "stt-worker@kitchen")
    push(ben, "vad_threshold=0.7", "stt-worker@kitchen")
    settings = fetch_as(Person("cron", ben.state_dir, {**ann.fleet, "TARS_SETTINGS_INSTANCE": "kitchen"}))
    assert (settings.silence_s, settings.vad_threshold) == (3, 0.7)


def test_without_a_fresh_server_nothing_is_trusted(ben: Person, nodes: list[Node]) -> None:
    for node in nodes:
        node.freeze()
    assert "is stale" in ben.type("get", "stt-worker", "silence_s", "--reveal", exit_code=3)
    with pytest.raises(BrokerError, match=r"has none cached: .* is stale"):
        fetch_as(ben, 2)


def test_an_open_fleet_moves_on_before_it_writes(ben: Person, nodes: list[Node]) -> None:
    with fleet_of(ben) as fleet:
        current = next(node for node in nodes if node.sent)
        current.freeze()
        current.sent.clear()
        assert fleet.push("stt-worker", {"silence_s": 4}, force=True).is_stored
        assert all(b"/_probe/" in body for header, body in current.sent if header & 0xF0 == 0x30)
    assert fetch_as(Person("cron", ben.state_dir, ben.fleet)).silence_s == 4


@pytest.mark.parametrize(
    "write",
    [
        lambda fleet: fleet.push("stt-worker", {"silence_s": 4}, force=True),
        lambda fleet: fleet.keys.add("eve", "ab" * 32),
        lambda fleet: fleet.forget([]),
    ],
    ids=["push", "keys", "forget"],
)
def test_an_open_fleet_writes_nothing_without_a_fresh_server(
    ann: Person, ben: Person, nodes: list[Node], broker: Mosquitto, write: Callable[[Fleet], object]
) -> None:
    ann.environment[BROKER], before = ben.environment[BROKER], broker.retained()
    with fleet_of(ann) as fleet:
        for node in nodes:
            node.freeze()
        with pytest.raises(BrokerError, match="is stale"):
            write(fleet)
    wait_until(lambda: broker.retained() == before)


@pytest.mark.parametrize("is_dual_stack", [False, True])
def test_a_single_server_is_not_probed(
    ben: Person, nodes: list[Node], monkeypatch: pytest.MonkeyPatch, is_dual_stack: bool
) -> None:
    node = nodes[0]
    records = ("::1", node.port), ("127.0.0.1", node.port)
    ben.environment[BROKER] = resolve_to(monkeypatch, *records) if is_dual_stack else url_of(node.port)
    push(ben, "silence_s=3")
    assert fetch_as(ben).silence_s == 3
    assert [header for header, _ in node.sent].count(CONNECT) == 2
    assert not any(b"_probe" in body for _, body in node.sent)


@pytest.mark.parametrize(
    ("rule", "is_checked"),
    [("topic write system/config/stt-worker/#", True), ("topic write system/config/+/_probe/+", True), ("", False)],
    ids=["one service", "probes only", "read-only"],
)
def test_the_documented_acls(tmp_path: Path, rule: str, is_checked: bool) -> None:
    with Mosquitto(acl="topic readwrite #") as broker, cluster(broker) as nodes:
        ann = Person("ann", tmp_path)
        ann.fleet = ann.read("init", broker.url)["environment"]
        push(ann, "silence_s=2")
        signer = Signer(os.urandom(32))
        ann.type("keys", "add", "ci", signer.public_key, "stt-worker")
        nodes[0].freeze()
        push(ann, "silence_s=3")
        broker.change_acl(f"{READ}\n{rule}")
        wait_until(lambda: "Reloading config" in broker.log)
        ci = Person("ci", tmp_path, {**ann.fleet, BROKER: url_of(*(node.port for node in nodes))})
        ci.environment["TARS_SETTINGS_WRITER_KEY"] = str(signer)
        result = ci.run("get", "stt-worker", "silence_s", "--reveal")
        assert result.exit_code == 0
        if is_checked:
            assert (result.stdout.strip(), result.stderr) == ("3", "")
            assert fetch_as(Person("cron", tmp_path, ci.fleet)).silence_s == 3
        else:
            assert result.stderr.count("cannot check whether") == 1


def test_a_broker_that_denies_by_disconnecting_gives_a_warning(ben: Person, nodes: list[Node]) -> None:
    for node in nodes:
        node.denied = b"_probe"
    result = ben.run("get", "stt-worker", "silence_s", "--reveal")
    assert (result.exit_code, result.stdout.strip()) == (0, "2")
    assert "cannot check whether" in result.stderr


def test_servers_with_mqtt_5_are_not_probed(ben: Person, nodes: list[Node]) -> None:
    for node in nodes:
        node.has_mqtt_5 = True
    push(ben, "silence_s=3")
    assert fetch_as(ben).silence_s == 3
    sent = [*nodes[0].sent, *nodes[1].sent]
    assert [header for header, _ in sent].count(CONNECT) == 2
    assert not any(b"_probe" in body for _, body in sent)


@pytest.mark.parametrize("has_cache", [False, True])
def test_fetch_leaves_a_server_without_a_trust_document(
    ann: Person, broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_cache: bool
) -> None:
    monkeypatch.setattr("tars_settings.live.fetch.TRUST_DELAY_S", 0.05)
    cron = Person("cron", tmp_path, ann.fleet)
    push(ann, "silence_s=2")
    if has_cache:
        assert fetch_as(cron).silence_s == 2
    push(ann, "silence_s=3")
    with Mosquitto() as empty:
        cron.environment[BROKER] = url_of(empty.port, broker.port)
        assert fetch_as(cron).silence_s == 3
        assert not empty.retained()


def test_fetch_leaves_each_empty_server_only_once(ann: Person, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tars_settings.live.fetch.TRUST_DELAY_S", 0.05)
    monkeypatch.setattr(catchup, "TIMEOUT_S", 1.0)
    monkeypatch.setattr(backoff, "COMMAND_DELAY_S", 0.01)
    with Mosquitto() as empty, cluster(empty) as nodes:
        cron = Person("cron", tmp_path, {**ann.fleet, BROKER: url_of(*(node.port for node in nodes))})
        for node in nodes:
            node.has_mqtt_5 = True
        with pytest.raises(BrokerError, match="no valid trust document"):
            fetch_as(cron)
    assert sum(header == CONNECT for node in nodes for header, _ in node.sent) <= 3


def test_a_killed_process_leaves_no_probe_behind(broker: Mosquitto) -> None:
    program = f"""
from tars_settings.connection.freshness_probe import *
with watch(BrokerAddress.parse({broker.url!r}), Runtime(), "a/_probe/b", is_publisher=True) as it, it.published():
    it.read()
    input()
"""
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE) as process:
        wait_until(lambda: broker.retained("a/#"))
        process.kill()
    wait_until(lambda: not broker.retained("a/#"))


def test_doctor_accepts_a_healthy_cluster(ben: Person, nodes: list[Node], broker: Mosquitto) -> None:
    output = ben.type("doctor")
    assert all(f":{node.port} returns newly retained messages" in output for node in nodes)
    assert "2 servers share retained messages" in output
    assert "2 servers hold the same pushes" in output
    wait_until(lambda: not broker.retained("system/config/+/_probe/+"))


def test_doctor_checks_servers_whose_names_only_a_proxy_resolves(
    ben: Person, nodes: list[Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "socks", SimpleNamespace(get_default_proxy=lambda: "a proxy"))
    assert "servers share retained messages" in ben.run("doctor").output


def test_doctor_reports_unreachable_and_stale_servers(ben: Person, nodes: list[Node]) -> None:
    nodes[0].freeze()
    with closed_port() as dead:
        ben.environment[BROKER] = url_of(dead, *(node.port for node in nodes))
        unreachable, stale = diagnose(ben)
    assert f":{dead}: connection refused" in unreachable
    assert f":{nodes[0].port} is stale" in stale


def test_doctor_reports_independent_brokers(ben: Person, broker: Mosquitto) -> None:
    with Mosquitto() as other:
        copy_retained(broker, other)
        ben.environment[BROKER] = url_of(broker.port, other.port)
        problems = diagnose(ben)
    assert len(problems) == 2
    assert all("does not receive messages from" in problem for problem in problems)


def test_doctor_names_the_scopes_that_each_server_lacks(ann: Person, ben: Person, broker: Mosquitto) -> None:
    push(ann, "voice=amy", "tts-worker")
    with Mosquitto() as other:
        copy_retained(broker, other)
        push(ann, "silence_s=3")
        push(ann, "silence_s=4", "stt-worker@kitchen")
        ann.type("keys", "add", "ci", Signer(os.urandom(32)).public_key)
        ben.environment[BROKER] = url_of(other.port)
        push(ben, "rate=1", "api")
        ben.environment[BROKER] = url_of(broker.port, other.port)
        findings = map(json.loads, ben.type("doctor", "--json", exit_code=3).splitlines())
        gaps = [finding["text"].partition(". Check")[0] for finding in findings if " lacks " in finding["text"]]
    assert [gap.partition(" lacks ")[2] for gap in gaps] == [
        "the latest pushes to api",
        "the latest trust document and the latest pushes to stt-worker, stt-worker@kitchen",
    ]
    assert (f":{broker.port} " in gaps[0], f":{other.port} " in gaps[1]) == (True, True)


def test_doctor_finds_an_old_journal_on_a_server_that_passes_the_probe(
    ann: Person, ben: Person, nodes: list[Node], broker: Mosquitto
) -> None:
    nodes[1].outdated = {topic: payload for topic, payload in broker.retained().items() if "/stt-worker/" in topic}
    push(ann, "silence_s=3")
    (problem,) = diagnose(ben)
    assert f":{nodes[1].port} lacks the latest pushes to stt-worker." in problem


@pytest.mark.parametrize("index", [0, 1])
def test_doctor_finds_a_missing_journal_on_a_server_that_passes_the_probe(
    ann: Person, ben: Person, nodes: list[Node], broker: Mosquitto, index: int
) -> None:
    before = broker.retained()
    push(ann, "silence_s=3", "stt-worker@kitchen")
    nodes[index].missed = broker.retained().keys() - before.keys()
    # On the server that Ben uses, the manifest shows the gap too.
    (problem,) = (problem for problem in diagnose(ben) if "the broker lacks what" not in problem)
    assert f":{nodes[index].port} lacks the latest pushes to stt-worker@kitchen." in problem


def test_doctor_does_not_mistake_pushes_on_their_way_for_a_gap(
    ann: Person, ben: Person, nodes: list[Node], broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lag_behind_one_push(value: int) -> None:
        nodes[1].outdated = {topic: payload for topic, payload in broker.retained().items() if "/stt-worker/" in topic}
        push(ann, f"silence_s={value}")

    lag_behind_one_push(3)
    clock = SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: lag_behind_one_push(4))
    monkeypatch.setattr(server_comparison, "time", clock)
    assert "2 servers hold the same pushes" in ben.type("doctor")


def time_out_only_on_the_current_server(fleet, monkeypatch):
    """Give up on queries and reads quickly until a failover. After it, a busy machine must not cause a timeout."""
    client = fleet.session.client
    first_transport, real_catch_up, real_exchange = client.transport, client.catch_up, preflight.exchange

    def choose_timeout_s():
        return 0.1 if client.transport is first_transport else 30.0

    def catch_up(_timeout_s, *topics, **options):
        return real_catch_up(choose_timeout_s(), *topics, **options)

    def exchange(observer, signer, workers, _timeout_s, *query):
        return real_exchange(observer, signer, workers, choose_timeout_s(), *query)

    monkeypatch.setattr(client, "catch_up", catch_up)
    monkeypatch.setattr(preflight, "exchange", exchange)


def test_an_open_fleet_leaves_a_hung_server_and_still_validates(
    ann: Person, ben: Person, nodes: list[Node], join: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    join("kitchen", PickySettings)
    for node in nodes:
        node.has_mqtt_5 = True
    with fleet_of(ben) as fleet:
        time_out_only_on_the_current_server(fleet, monkeypatch)
        next(node for node in nodes if node.sent).is_hung = True
        with pytest.raises(PushError, match="unlucky"):
            fleet.push("stt-worker", {"silence_s": 7})


def test_a_command_names_the_server_that_has_no_fleet(ben: Person, broker: Mosquitto) -> None:
    with Mosquitto() as empty, short_silence():
        ben.environment[BROKER] = url_of(empty.port, broker.port)
        output = ben.type("status", exit_code=3)
    assert f":{empty.port} matches your fleet key. Run `tars-settings doctor`" in output


def test_status_suggests_doctor_for_a_missed_push_only_with_several_servers(
    ann: Person, ben: Person, broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health, "GRACE_PERIOD_S", 0)
    read_key_id = Cipher(FleetKey.parse(ann.fleet["TARS_SETTINGS_FLEET_KEY"]), TOPICS).read_key_id
    invent_worker(ann.fleet, broker, "hall", Status("ready", at=int(time.time()), read_keys=(read_key_id,)))
    with_one, with_two = (person.type("status", exit_code=1) for person in (ann, ben))
    assert "has not received the latest revision" in with_one
    assert ("doctor" in with_one, "Run `tars-settings doctor`" in with_two) == (False, True)


def test_doctor_reports_nodes_that_share_only_live_messages(
    ben: Person, nodes: list[Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes[1].shares_retained = False
    monkeypatch.setattr(catchup, "TIMEOUT_S", 1.0)
    unshared, gaps = diagnose(ben)
    assert f":{nodes[1].port} does not retain messages from" in unshared
    assert f":{nodes[1].port} lacks the latest trust document and the latest pushes to stt-worker." in gaps

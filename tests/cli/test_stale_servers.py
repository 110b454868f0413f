"""With several servers, commands, `Fleet` and `fetch` do not trust a stale one, and `doctor` compares them."""

import json
import os
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import BrokerError, Fleet, fetch
from tars_settings.connection import mqtt, probe
from tars_settings.protocol.crypto import Signer
from tests.support.brokers import Mosquitto
from tests.support.closed_ports import closed_port
from tests.support.command_line import Person, SttSettings
from tests.support.limited_broker import limit
from tests.support.runtimes import SetRuntime
from tests.support.servers import refuse_mqtt_5
from tests.support.stale_nodes import CONNECT, Node, cluster, url_of
from tests.support.waiting import wait_until

BROKER = "TARS_SETTINGS_BROKER"
READ = "topic read system/config/#"


@pytest.fixture(autouse=True)
def _short_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mqtt, "FIRST_ANSWER_S", 10.0)  # A busy machine must not change the order of the servers.
    monkeypatch.setattr(probe, "PAUSES_S", (0.02,) * 5)  # mosquitto delivers in order, so the pauses decide nothing.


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
    assert "ACL" not in "".join(problems)
    return problems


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


def test_without_a_fresh_server_nothing_is_trusted(
    ben: Person, nodes: list[Node], caplog: pytest.LogCaptureFixture
) -> None:
    for node in nodes:
        node.freeze()
    assert "is stale" in ben.type("get", "stt-worker", "silence_s", "--reveal", exit_code=3)
    caplog.clear()
    assert fetch_as(ben, 2).silence_s == SttSettings.model_fields["silence_s"].default
    assert "the settings of stt-worker may be stale" in caplog.text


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


def test_a_broker_that_denies_by_disconnecting_gives_a_warning(ben: Person, broker: Mosquitto) -> None:
    with limit(broker.port, denied="_probe") as one, limit(broker.port, denied="_probe") as two:
        ben.environment[BROKER] = url_of(one, two)
        result = ben.run("get", "stt-worker", "silence_s", "--reveal")
    assert (result.exit_code, result.stdout.strip()) == (0, "2")
    assert "cannot check whether" in result.stderr


def test_a_stale_server_is_skipped_with_mqtt_3(ann: Person, ben: Person, nodes: list[Node]) -> None:
    nodes[0].freeze()
    push(ann, "silence_s=3")
    with refuse_mqtt_5(nodes[0].port) as one, refuse_mqtt_5(nodes[1].port) as two:
        ben.environment[BROKER] = url_of(one, two)
        assert ben.type("get", "stt-worker", "silence_s", "--reveal").strip() == "3"


def test_a_killed_process_leaves_no_probe_behind(broker: Mosquitto) -> None:
    program = f"""
from tars_settings.connection.probe import *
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
        ben.environment[BROKER] = url_of(broker.port, other.port)
        problems = diagnose(ben)
    assert len(problems) == 2
    assert all("does not receive messages from" in problem for problem in problems)


def test_doctor_reports_nodes_that_share_only_live_messages(ben: Person, nodes: list[Node]) -> None:
    nodes[1].shares_retained = False
    (problem,) = diagnose(ben)
    assert f":{nodes[1].port} does not retain messages from" in problem

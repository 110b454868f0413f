"""A fleet with five operators on brokers with limits. `tests/support/limited_broker.py` imitates those of others."""

import random
import re
import string
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.errors import BrokerError
from tars_settings.fleet.push import publisher
from tars_settings.mask import MASK
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.gossip import catchup_timer
from tars_settings.protocol.names import Topics
from tars_settings.protocol.status import Status, encode_status
from tars_settings.ui.views.page_state import describe_page
from tests.support.brokers import Mosquitto
from tests.support.certificates import Authority
from tests.support.clocks import fixed_clock
from tests.support.fleets import BrokerFleet
from tests.support.limited_broker import limit
from tests.support.waiting import wait_until

pytestmark = pytest.mark.usefixtures("short_waits")

OPERATORS = range(1, 6)
NO_ORDER = {"delay_s": 0.02, "late_s": 0.05}


class SttSettings(Settings, service="stt-worker"):
    text: str = ""


@pytest.fixture
def broker() -> Iterator[Mosquitto]:
    with Mosquitto(options=["set_tcp_nodelay true", "max_inflight_messages 10"]) as running:
        yield running


@pytest.fixture
def fleet(broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> BrokerFleet:
    fleet = BrokerFleet(broker, tmp_path, writers=len(OPERATORS))
    for name, value in fleet.environment().items():
        monkeypatch.setenv(name, value)
    return fleet


@pytest.fixture(autouse=True)
def _no_late_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only with `NO_ORDER` is it worth waiting for a missing journal."""
    monkeypatch.setattr(publisher, "LATE_FACTOR", 0)


def expect_late_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wait longer than usual for late messages, because a busy machine delays them too."""
    monkeypatch.setattr(publisher, "LATE_FACTOR", 25)


def random_text(seed: int, length: int) -> str:
    """Return a text that compression does not make much smaller."""
    return "".join(random.Random(seed).choices(string.ascii_letters, k=length))


def use_proxy(monkeypatch: pytest.MonkeyPatch, port: int) -> None:
    monkeypatch.setenv("TARS_SETTINGS_BROKER", f"mqtt://127.0.0.1:{port}")


@pytest.mark.parametrize(
    "limits", [{"unconfirmed": 10}, {"subscriptions": 50}, pytest.param(NO_ORDER, marks=pytest.mark.release)], ids=str
)
@fixed_clock()  # Elapsed time would hide that an operator missed a push.
def test_five_operators_and_a_worker_with_two_groups_work_with(
    limits: dict[str, Any], fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TARS_SETTINGS_GROUPS", "berlin,rev-b")
    if limits == NO_ORDER:
        expect_late_messages(monkeypatch)
    with limit(fleet.broker.port, **limits) as port:
        use_proxy(monkeypatch, port)
        with join(SttSettings) as live:
            assert live.wait_until_ready(30)
            for number in OPERATORS:
                with fleet.operator(f"laptop-{number}", port, number) as operator:
                    result = operator.push("stt-worker@berlin", {"text": str(number)}, force=True)
                    assert (result.epoch, result.replaced) == (number, ())
            wait_until(lambda: live.current.text == "5")


@pytest.mark.parametrize("groups", ["", "berlin,rev-b"])
def test_a_worker_and_an_operator_need_as_many_subscriptions_as_the_manual_says(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, groups: str
) -> None:
    names = [name for name in groups.split(",") if name]
    scopes = ["stt-worker", *(f"stt-worker@{name}" for name in names)]
    monkeypatch.setenv("TARS_SETTINGS_GROUPS", groups)
    for scope, number in product(scopes, OPERATORS):
        with fleet.operator(f"laptop-{number}", writer=number) as operator:
            operator.push(scope, {"text": f"{number}"}, force=True)
    for_worker = read_number("a worker", len(names))
    with limit(fleet.broker.port, subscriptions=for_worker) as port:
        use_proxy(monkeypatch, port)
        with join(SttSettings) as live, fleet.operator("new") as operator:
            assert live.wait_until_ready(30)
            wait_until(lambda: any(worker.status.answers for worker in operator.workers()))
            assert operator.ask(operator.workers())
            assert live.status.problems == ()
    with limit(fleet.broker.port, subscriptions=for_worker - 1) as port:
        use_proxy(monkeypatch, port)
        with join(SttSettings) as live, fleet.operator("new") as operator:
            wait_until(lambda: "allow more subscriptions per client" in " ".join(live.status.problems))
            wait_until(lambda: [worker.status.answers for worker in operator.workers()] == [False])
    for_operator = read_number("an operator", len(scopes))
    with limit(fleet.broker.port, subscriptions=for_operator) as port, fleet.operator("new", port) as operator:
        assert operator.push("stt-worker", {"text": "new"}, force=True).is_stored
        assert not operator.problems


def read_number(member: str, number: int) -> int:
    """Return how many subscriptions a member needs by the manual, with a number of groups or of scopes with values."""
    manual = (Path(__file__).parents[2] / "docs" / "reference" / "brokers.rst").read_text("utf-8")
    match = re.search(rf"- For {member}: (\d+) \+ operators . \((\d+) \+ ", manual)
    assert match
    return int(match[1]) + len(OPERATORS) * (int(match[2]) + number)


@fixed_clock()  # Elapsed time would hide that the operator missed a push.
def test_a_new_computer_continues_the_pushes_although_the_broker_keeps_no_order(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    with fleet.operator("old") as operator:
        for number in range(5):
            operator.push("stt-worker", {"text": str(number)}, force=True)
    expect_late_messages(monkeypatch)
    with limit(fleet.broker.port, **NO_ORDER) as port, fleet.operator("new", port) as operator:
        assert operator.push("stt-worker", {"text": "new"}, force=True).epoch == 6


def test_an_old_computer_does_not_replace_newer_pushes_although_the_broker_keeps_no_order(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    for host in ("old", "new"):
        with fleet.operator(host) as operator:
            operator.push("stt-worker", {"text": host}, force=True)
    before = fleet.broker.retained()
    expect_late_messages(monkeypatch)
    with limit(fleet.broker.port, **NO_ORDER) as port, fleet.operator("old", port):
        pass
    assert fleet.broker.retained() == before


def test_an_operator_finds_values_although_the_broker_hides_stored_messages_from_wildcards(fleet: BrokerFleet) -> None:
    for host in ("old", "new"):
        with fleet.operator(host) as operator:
            operator.push("stt-worker@berlin", {"text": host}, force=True)
    manifests = "system/config/_all/_manifest/+"
    wait_until(lambda: fleet.broker.retained(manifests))
    with limit(fleet.broker.port, hides_retained=True) as port, fleet.operator("third", port) as operator:
        assert operator.services() == ["stt-worker"], "a manifest names it"

    fleet.broker.forget(*fleet.broker.retained(manifests))
    with limit(fleet.broker.port, hides_retained=True) as port, fleet.operator("fourth", port) as operator:
        assert operator.services() == [], "nothing names them"
        state = describe_page(operator, "stt-worker@berlin")
        assert [(setting.info.key, setting.value) for setting in state.settings] == [("text", MASK)]
        assert operator.values("stt-worker", "berlin") == {"text": "new"}


def test_sixty_workers_are_forgotten_with_ten_unconfirmed_messages(fleet: BrokerFleet) -> None:
    topics = Topics("system/config")
    for number in range(60):
        topic = topics.status("stt-worker", f"gone-{number}")
        fleet.broker.publish(topic, Cipher(fleet.key, topics).encrypt(topic, encode_status(Status("offline", at=1))))
    with limit(fleet.broker.port, unconfirmed=10) as port, fleet.operator(port=port) as operator:
        assert len(operator.workers()) == 60
        operator.forget(operator.workers())
        wait_until(lambda: fleet.broker.retained().keys() == {topics.trust, topics.forget_mark("stt-worker")})
        assert operator.problems == ()


def test_a_push_above_an_unannounced_size_limit_fails_with_its_size(tmp_path: Path, short_waits: None) -> None:
    with (
        Mosquitto(options=["message_size_limit 2000"]) as broker,
        BrokerFleet(broker, tmp_path).operator() as operator,
        pytest.raises(BrokerError, match=r"\([2-4],\d{3} bytes\)"),
    ):
        operator.push("stt-worker", {"text": random_text(0, 4000)}, force=True, timeout_s=0)


def test_old_pushes_make_room_if_the_broker_accepts_only_small_messages(tmp_path: Path) -> None:
    with Mosquitto(options=["max_packet_size 2000"]) as broker, BrokerFleet(broker, tmp_path).operator() as operator:
        epoch = 0
        for number in range(4):
            result = operator.push("stt-worker", {"text": random_text(number, 700)}, force=True)
            assert result.epoch > epoch
            epoch = result.epoch


@pytest.mark.parametrize(
    ("limits", "problem"),
    [
        ({"subscriptions": 10}, "allow more subscriptions per client"),
        ({"subscribes_per_s": 5, "second_s": 3600}, "Message rate too high. Raise this limit"),
        ({"denied": "/_trust"}, "let this user read .*system/config/_trust"),
    ],
    ids=str,
)
def test_an_operator_learns_at_once_which_limit_prevents_a_push(
    limits: dict[str, Any], problem: str, fleet: BrokerFleet
) -> None:
    def push(operator: Fleet) -> None:
        with operator:
            operator.push("stt-worker", {"text": "new"}, force=True)

    with limit(fleet.broker.port, **limits) as port, pytest.raises(BrokerError, match=problem):
        push(fleet.operator(port=port))
    assert len(fleet.broker.retained()) == 1


@pytest.mark.parametrize(
    ("limits", "problem"),
    [
        ({"subscriptions": 10}, "allow more subscriptions per client"),
        ({"denied": "/_status/pi-3"}, "let this user read .*stt-worker/_status/pi-3"),
    ],
    ids=str,
)
def test_a_worker_logs_which_limit_it_exceeds(
    limits: dict[str, Any],
    problem: str,
    fleet: BrokerFleet,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    with limit(fleet.broker.port, **limits) as port:
        use_proxy(monkeypatch, port)
        with join(SttSettings):
            wait_until(lambda: caplog.messages)
    assert re.search(problem, caplog.messages[0])


def test_a_worker_says_that_its_schema_is_too_large_for_the_broker(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class LargeSettings(Settings, service="stt-worker"):
        text: str = random_text(0, 3000)

    with Mosquitto(options=["max_packet_size 2000"]) as broker:
        for name, value in BrokerFleet(broker, tmp_path).environment().items():
            monkeypatch.setenv(name, value)
        with join(LargeSettings) as live:
            wait_until(lambda: "at most 2000 bytes. Raise this limit" in "".join(live.status.problems))


# Repairs


def repair_access_rules(_: Path) -> tuple[Mosquitto, Callable[[], object]]:
    broker = Mosquitto(acl="topic read #")
    return broker, lambda: broker.change_acl("topic readwrite #")


def repair_certificate(directory: Path) -> tuple[Mosquitto, Callable[[], object]]:
    certificate = Authority(directory / "right").issue()
    ca = directory / "ca.pem"
    ca.write_bytes(Authority(directory / "wrong").ca.read_bytes())
    broker = Mosquitto("mqtts", certificate=replace(certificate, ca=ca))
    return broker, lambda: ca.write_bytes(certificate.ca.read_bytes())


@pytest.mark.parametrize("prepare", [repair_access_rules, repair_certificate])
def test_a_worker_recovers_without_a_restart_after(
    prepare: Callable[[Path], tuple[Mosquitto, Callable[[], object]]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(catchup_timer, "RETRY_INTERVAL_S", 0.2)
    broker, repair = prepare(tmp_path)
    with broker:
        for name, value in BrokerFleet(broker, tmp_path).environment().items():
            monkeypatch.setenv(name, value)
        with join(SttSettings) as live:
            wait_until(lambda: live.status.problems)
            repair()
            wait_until(lambda: not live.status.problems)
            wait_until(lambda: any("_status" in topic for topic in broker.retained()))
            assert live.status.state == "ready"


def test_a_broker_that_hangs_up_for_new_topics_loses_no_worker(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Access rules that were written for an earlier release do not have the topics of questions."""
    with limit(fleet.broker.port, denied="/_ask/") as port, fleet.operator() as operator:
        use_proxy(monkeypatch, port)
        with join(SttSettings) as live:
            wait_until(lambda: [worker.status.answers for worker in operator.workers() if worker.is_online] == [False])
            assert operator.push("stt-worker", {"text": "a"}).applied
            assert live.current.text == "a"

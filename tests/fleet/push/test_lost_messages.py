"""Brokers that lose messages, and disks that are full (cases C1, C2, C5, C7 and C10)."""

import os
import re
import resource
import select
import signal
import socket
import threading
from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import Fleet, Live, PushResult, Settings, join
from tars_settings.errors import BrokerError, PushError
from tars_settings.fleet.observer.operator_client import OperatorClient
from tars_settings.fleet.push import pending as push
from tars_settings.fleet.push import publisher
from tars_settings.limits import MAX_JOURNAL_BYTES
from tests.support.brokers import Mosquitto
from tests.support.clocks import fixed_clock
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.operators import finish_an_earlier_catch_up_first
from tests.support.processes import run_in_child
from tests.support.servers import ignore_wildcards, lose_messages, serve
from tests.support.waiting import wait_until


class WebSettings(Settings, service="web"):
    volume: int = 5
    voice: str = "anna"


def random_text(number_of_bytes: int) -> str:
    return b64encode(os.urandom(number_of_bytes)).decode()


@pytest.mark.parametrize("others", [{}, {"voice": "tom"}], ids=["all values", "one of two values"])
def test_a_push_says_which_values_were_replaced_by_those_that_the_broker_had_lost(
    fleet: BrokerFleet,
    start_worker: Callable[..., WorkerProcess],
    others: dict[str, str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(publisher, "MAX_LATE_S", 0)  # The push comes before the repair.
    worker = start_worker(WebSettings)
    with fleet.operator() as operator:
        wait_until(operator.workers)
        fleet.broker.save()
        for volume in (2, 3, 4):
            operator.push("web", {"volume": volume})
    os.kill(worker.pid, signal.SIGSTOP)  # It must not repair the broker before the push.
    fleet.broker.kill()
    fleet.broker.start()
    with fleet.operator("new-laptop") as operator:
        result = operator.push(
            "web",
            {"volume": 9, **others},
            force=True,  # This asks no worker. The stopped one would not answer for ten seconds.
            on_progress=lambda _: os.kill(worker.pid, signal.SIGCONT),
        )
    assert [assignment.value for assignment in result.replaced][-1:] == [4]
    assert not result.is_ok
    assert worker.state.settings == {"volume": 4, "voice": "anna", **others}


@fixed_clock()  # In a new fleet, the first push after a loss skips only two revisions, however much time has passed.
def test_an_operator_who_has_only_the_trust_document_does_not_lose_against_old_values(
    fleet: BrokerFleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    with fleet.operator("new-laptop"):
        pass
    worker = start_worker(WebSettings)
    with fleet.operator() as operator:
        wait_until(operator.workers)
        for volume in (2, 3):
            operator.push("web", {"volume": volume})
    os.kill(worker.pid, signal.SIGSTOP)
    fleet.broker.restart(empty=True)
    with fleet.operator("new-laptop") as operator:
        operator.push("web", {"volume": 9}, force=True)
        os.kill(worker.pid, signal.SIGCONT)
        wait_until(lambda: worker.state.settings["volume"] == 9)
        assert operator.values("web") == {"volume": 9}


def test_a_push_counts_although_the_disk_is_full(fleet: BrokerFleet) -> None:
    def push() -> None:
        with fleet.operator() as operator:
            operator.push("web", {"volume": 6}, force=True)
            resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100))
            operator.push("web", {"voice": "tom"}, force=True)
            operator.push("web", {"volume": 7}, force=True)
            wait_until(lambda: "operator.db cannot be written" in str(operator.problems))

    run_in_child(push)
    with fleet.operator() as operator:
        assert operator.values("web") == {"volume": 7, "voice": "tom"}


def pause_at_next_push(broker: Mosquitto, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the broker stop to answer just before it gets the next push."""

    def pause_and_write(client: OperatorClient, *arguments: Any) -> None:
        broker.pause()
        write(client, *arguments)

    write = OperatorClient.write
    monkeypatch.setattr(push, "REPUBLISH_AFTER_S", 0.1)
    monkeypatch.setattr(OperatorClient, "write", pause_and_write)


def test_a_push_that_did_not_reach_the_broker_does_not_go_out_with_the_next_command(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    with fleet.operator() as operator:
        operator.push("web", {"volume": 6}, force=True)
        pause_at_next_push(fleet.broker, monkeypatch)
        with pytest.raises(BrokerError, match="may be in effect"):
            operator.push("web", {"voice": "tom"}, force=True, timeout_s=0.1)
    fleet.broker.restart(empty=True)
    with fleet.operator() as operator:
        assert operator.values("web") == {"volume": 6}


@pytest.mark.parametrize("for_s", [0, 600])
def test_a_push_that_failed_is_taken_back_also_if_the_broker_goes_on_later(
    for_s: int, fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    with fleet.operator() as operator, fleet.operator("colleague") as colleague:
        operator.push("web", {"volume": 6, "voice": "tom"}, force=True)
        pause_at_next_push(fleet.broker, monkeypatch)
        with pytest.raises(BrokerError, match="may be in effect") as caught:
            operator.push("web", {"volume": 7}, force=True, for_s=for_s, timeout_s=0.1)
        (epoch,) = re.findall(r"revision (\d+)", str(caught.value))
        fleet.broker.resume()
        wait_until(lambda: [push.reason for push in colleague.history("web")[:1]] == [f"take back push {epoch}"])
        assert colleague.values("web") == operator.values("web") == {"volume": 6, "voice": "tom"}


def test_a_push_that_stays_because_the_connection_has_ended_can_be_taken_back_as_the_error_says(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_pushing, is_cut = threading.Event(), threading.Event()

    def forward(client: socket.socket) -> None:
        """Forward everything to the broker until it has the push, but none of its answers to that."""
        with socket.create_connection(("127.0.0.1", fleet.broker.port)) as server:
            while colleague.values("web") != {"volume": 7}:
                for source in select.select([client, server], [], [], 0.01)[0]:
                    data = source.recv(65536)
                    if source is client:
                        server.sendall(data)
                    elif not is_pushing.is_set():
                        client.sendall(data)
        client.close()
        is_cut.set()

    def on_progress(_: PushResult) -> None:
        if is_pushing.is_set():
            is_cut.wait(30)
        is_pushing.set()

    monkeypatch.setattr(push, "REPUBLISH_AFTER_S", 0.1)
    with fleet.operator("colleague") as colleague, serve(forward) as port:
        colleague.push("web", {"volume": 6}, force=True)
        with fleet.operator(port=port) as operator, pytest.raises(BrokerError, match="may be in effect") as caught:
            operator.push("web", {"volume": 7}, force=True, timeout_s=0.1, on_progress=on_progress)
        with fleet.operator() as operator:
            assert operator.values("web") == {"volume": 7}
            (command,) = re.findall("`tars-settings rollback (.+)`", str(caught.value))
            scope, number = command.split()
            operator.roll_back(scope, int(number))
            assert operator.values("web") == {"volume": 6}


@pytest.mark.usefixtures("patient_catch_ups")
def test_a_push_that_workers_use_is_not_taken_back_when_the_broker_loses_it(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(push, "REPUBLISH_AFTER_S", 0.1)
    lost = push.PushResult("web", 1, is_stored=False, applied=("web@pi-3",))
    with fleet.operator() as operator:
        with (
            patch.object(push.PendingPush, "result", lambda _: lost),
            pytest.raises(BrokerError, match="stays in effect"),
        ):
            operator.push("web", {"volume": 6}, force=True, timeout_s=0.1)
        assert operator.values("web") == {"volume": 6}


def test_a_push_is_not_taken_back_because_the_broker_is_slow(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(push, "REPUBLISH_AFTER_S", 0.2)
    catch_up = OperatorClient.catch_up

    def resume_and_catch_up(client: OperatorClient, timeout_s: float, *topics: str) -> float:
        fleet.broker.resume()
        return catch_up(client, 60)

    with fleet.operator() as operator:
        operator.push("web", {"volume": 7}, force=True)
        pause_at_next_push(fleet.broker, monkeypatch)
        monkeypatch.setattr(OperatorClient, "catch_up", resume_and_catch_up)
        assert operator.push("web", {"volume": 8}, force=True, timeout_s=0.5).is_stored
        assert operator.values("web") == {"volume": 8}


@pytest.mark.usefixtures("patient_catch_ups")
def test_a_push_that_the_broker_does_not_accept_is_taken_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(push, "REPUBLISH_AFTER_S", 0.2)
    with Mosquitto(options=["message_size_limit 3000"]) as broker:
        fleet = BrokerFleet(broker, tmp_path)
        with fleet.operator() as operator:
            operator.push("web", {"volume": 6}, force=True)
            with pytest.raises((BrokerError, PushError)):
                operator.push("web", {"voice": os.urandom(4000).hex()}, force=True, timeout_s=1)
        with fleet.operator() as operator:
            assert operator.values("web") == {"volume": 6}
            operator.push("web", {"volume": 7}, force=True)
            assert operator.values("web") == {"volume": 7}


@pytest.fixture
def sign_together(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """After this call, two hosts publish their next pushes only when both have signed them."""
    write, barrier = OperatorClient.write, threading.Barrier(2)

    def wait_and_write(client: OperatorClient, *arguments: Any) -> None:
        with suppress(threading.BrokenBarrierError):
            barrier.wait(60)
            barrier.abort()  # Later journals do not wait.
        write(client, *arguments)

    return lambda: monkeypatch.setattr(OperatorClient, "write", wait_and_write)


@pytest.mark.parametrize(("former_bytes", "new_bytes"), [(45_000, 100), (100, 45_000)], ids=["room", "did not fit"])
def test_two_hosts_that_push_with_one_key_leave_a_message_that_every_broker_keeps(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, former_bytes: int, new_bytes: int
) -> None:
    """The first host pushes after the second has signed its journal, and before that one is published."""
    write, accepted = OperatorClient.write, {}

    def is_accepted(operator: Fleet, key: str) -> bool:
        try:
            return operator.push("web", {key: random_text(new_bytes)}, force=True).is_stored
        except PushError:
            return False

    def write_after_the_first_host(client: OperatorClient, *arguments: Any) -> None:
        monkeypatch.setattr(OperatorClient, "write", write)
        accepted["a"] = is_accepted(one, "a")
        write(client, *arguments)

    with fleet.operator("one") as one, fleet.operator("two") as two:
        one.push("web", {"voice": random_text(former_bytes)}, force=True)
        monkeypatch.setattr(OperatorClient, "write", write_after_the_first_host)
        accepted["b"] = is_accepted(two, "b")
        expected = {"voice", *(key for key in accepted if accepted[key])}
        wait_until(lambda: one.values("web").keys() == expected)
        wait_until(lambda: max(map(len, fleet.broker.retained().values())) <= MAX_JOURNAL_BYTES)
    assert all(accepted.values()) == (new_bytes < former_bytes)


def test_two_pushes_that_are_both_rolled_back_leave_a_message_that_every_broker_keeps(fleet, monkeypatch):
    """Each rollback still has the other host's value, so the later host must merge the two."""
    write, writes = OperatorClient.write, Counter()
    both, first_is_done = threading.Barrier(2, timeout=60), threading.Event()

    def write_in_step(client, *arguments):
        writes[client] += 1
        is_push, is_rollback = writes[client] == 1, writes[client] == 2
        is_later = (is_push or is_rollback) and both.wait() == 1
        if is_rollback and is_later:
            assert first_is_done.wait(60)
            client.catch_up(60)
            finish_an_earlier_catch_up_first(client)
        write(client, *arguments)
        if is_push:
            assert client.notifier.wait(lambda: len(client.peer.store.journals("web")) == 2, 60)

    def push_too_much(operator, key):
        with pytest.raises(PushError, match="rolled back"):
            operator.push("web", {key: random_text(45_000)}, force=True)
        first_is_done.set()

    with fleet.operator("one") as one, fleet.operator("two") as two, ThreadPoolExecutor() as pool:
        one.push("web", {"volume": 6}, force=True)
        monkeypatch.setattr(OperatorClient, "write", write_in_step)
        monkeypatch.setattr(push, "REPUBLISH_AFTER_S", 60)
        list(pool.map(push_too_much, (one, two), "ab"))
        wait_until(lambda: one.values("web") == two.values("web") == {"volume": 6})
        wait_until(lambda: len(one.snapshot().pushes.store.journals("web")) == 1)
        wait_until(lambda: max(map(len, fleet.broker.retained().values())) <= MAX_JOURNAL_BYTES)


def test_of_two_hosts_that_push_one_setting_with_one_key_the_loser_learns_which_value_applies(
    fleet: BrokerFleet, sign_together: Callable[[], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    both_have_written = threading.Barrier(2)

    def write_and_read_both(client: OperatorClient, *arguments: Any) -> None:
        write(client, *arguments)
        client.catch_up(60)  # The broker has this journal,
        with suppress(threading.BrokenBarrierError):
            both_have_written.wait(60)
            both_have_written.abort()  # Only one of the hosts may have to publish again.
        client.catch_up(60)  # and here is that of the other host.

    with fleet.operator("one") as one, fleet.operator("two") as two, ThreadPoolExecutor() as pool:
        sign_together()
        write = OperatorClient.write
        monkeypatch.setattr(OperatorClient, "write", write_and_read_both)
        results = list(
            pool.map(lambda host, volume: host.push("web", {"volume": volume}, force=True), (one, two), (6, 7))
        )
        volume = one.values("web")["volume"]
    assert sorted([assignment.value for assignment in result.replaced] for result in results) == [[], [volume]]


def test_the_newest_push_counts_although_only_an_offline_worker_knows_those_before_it(
    fleet: BrokerFleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    with fleet.operator("old-laptop") as operator:
        operator.push("web", {"volume": 1}, force=True)
    worker = start_worker(WebSettings)
    with fleet.operator("new-laptop") as operator:
        for volume in (2, 3):
            operator.push("web", {"volume": volume}, force=True)
    wait_until(lambda: worker.state.settings["volume"] == 3)
    worker.stop()
    fleet.broker.restart(empty=True)
    with fleet.operator("old-laptop") as operator:
        operator.push("web", {"volume": 9}, force=True)
    worker = start_worker(WebSettings)
    wait_until(lambda: worker.state.status.state == "ready")
    assert worker.state.settings["volume"] == 9


@fixed_clock()  # Elapsed time also skips revisions.
def test_only_the_first_push_after_a_loss_leaves_numbers_for_unknown_ones(fleet: BrokerFleet) -> None:
    with fleet.operator() as operator:
        operator.push("web", {"volume": 6}, force=True)
    fleet.broker.restart(empty=True)
    with fleet.operator() as operator:
        epochs = [operator.push("web", {"volume": volume}, force=True).epoch for volume in (6, 6, 7)]
        others = [operator.push(scope, {"volume": 6}, force=True).epoch for scope in ("door", "door@kitchen")]
    assert epochs == [4, 4, 5]
    assert others == [3, 3]


@contextmanager
def join_through(port: int) -> Iterator[Live[WebSettings]]:
    """Yield a worker behind a proxy. It runs in this process, because forking beside the proxy's thread is unsafe."""
    with patch.dict(os.environ, TARS_SETTINGS_BROKER=f"mqtt://127.0.0.1:{port}"), join(WebSettings) as live:
        yield live


def test_a_push_is_repeated_if_a_worker_did_not_get_it(fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(push, "REPUBLISH_AFTER_S", 0.2)
    loses_next = threading.Event()
    with lose_messages(fleet.broker.port, loses_next) as port, fleet.operator() as operator, join_through(port):
        wait_until(lambda: any(worker.status.state == "ready" for worker in operator.workers()))
        loses_next.set()
        assert operator.push("web", {"volume": 6}, force=True, timeout_s=60).is_ok  # No query gets lost in its place.
        assert not loses_next.is_set()


@pytest.mark.parametrize("who", ["a worker", "an operator"])
def test_a_broker_that_lost_everything_gets_it_back_from_any_member(
    fleet: BrokerFleet, start_worker: Callable[..., WorkerProcess], who: str
) -> None:
    with fleet.operator() as operator:
        if who == "a worker":
            start_worker(WebSettings)
            wait_until(operator.workers)
        operator.push("web", {"volume": 6}, force=True)
        if who == "an operator":
            fleet.broker.restart(empty=True)
            wait_until(lambda: fleet.broker.retained("+/+/web/+"))
    if who == "a worker":
        fleet.broker.restart(empty=True)
    newcomer = start_worker(WebSettings, "pi-4")
    wait_until(lambda: newcomer.state.settings["volume"] == 6)


def test_a_broker_without_wildcards_is_enough(fleet: BrokerFleet) -> None:
    with ignore_wildcards(fleet.broker.port) as port, join_through(port) as live:
        assert live.wait_until_ready(60)
        epochs = []
        for volume in (6, 7):
            with fleet.operator(f"laptop-{volume}", port) as operator:
                epochs.append(operator.push("web", {"volume": volume}, force=True).epoch)
                wait_until(lambda volume=volume: live.current.volume == volume)
        with fleet.operator("another", port) as operator:
            operator.push("web@pi-3", {"voice": "tom"}, force=True)
        reads: list[tuple[Callable[[Fleet], object], object]] = [
            (lambda operator: operator.values("web"), {"volume": 7}),
            (lambda operator: operator.values("web", "pi-3"), {"volume": 7, "voice": "tom"}),
            (lambda operator: [push.epoch for push in operator.history("web")], epochs[::-1]),
            (lambda operator: operator.last_epoch("web@pi-3"), 1),
        ]
        for number, (read, expected) in enumerate(reads):  # What one call has found, the next one knows.
            with fleet.operator(f"new-laptop-{number}", port) as operator:
                assert read(operator) == expected


def test_a_push_is_not_repeated_before_it_was_published(fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    """The repetition would be the previous journal, and replace the push on the broker."""
    monkeypatch.setattr(push, "REPUBLISH_AFTER_S", 0.01)
    write, catch_up, held = OperatorClient.write, OperatorClient.catch_up, []

    def write_and_catch_up(client: OperatorClient, timeout_s: float, *topics: str, **options: Any) -> float:
        while held:
            write(client, *held.pop(0))
        return catch_up(client, 60, *topics, **options)

    with fleet.operator() as operator:
        operator.push("web", {"volume": 7}, force=True)
        monkeypatch.setattr(OperatorClient, "write", lambda _, *arguments: held.append(arguments))
        monkeypatch.setattr(OperatorClient, "catch_up", write_and_catch_up)
        assert operator.push("web", {"volume": 8}, force=True, timeout_s=0.1).is_stored

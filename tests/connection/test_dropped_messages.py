"""A read whose tail the broker has dropped is an error, until its queue is large enough."""

import socket
import subprocess
import threading
import time
from contextlib import suppress
from unittest.mock import patch

import pytest

from tars_settings import BrokerError
from tars_settings.config import DEFAULT_TOPIC_PREFIX
from tars_settings.connection.mqtt import Connection
from tars_settings.fleet import session
from tars_settings.fleet.observer.operator_client import OperatorClient
from tars_settings.protocol.events import Received
from tars_settings.protocol.gossip.catchup import MAX_DURATION_S, TIMEOUT_S
from tars_settings.protocol.gossip.catchup_timer import RETRY_INTERVAL_S
from tars_settings.testing.clock import FakeClock
from tests.support.command_line import Person
from tests.support.large_reads import check_large_reads, invent_workers, retain
from tests.support.limited_broker import PUBLISH, SUBACK, limit
from tests.support.runtimes import SkippingClock, call_when_idle
from tests.support.servers import packet, read_packet, serve
from tests.support.waiting import wait_until

WORKERS = 960
ERROR = "broker has dropped messages.*max_queued_messages"


class Queue:
    """A proxy that drops the retained messages of a subscription beyond a limit, as mosquitto does on a slow link."""

    def __init__(self, broker_port):
        self._broker_port = broker_port
        self.limit = 930
        self.short_reads = 0
        self.drops_everything = False
        """Whether the queue is still full when later subscriptions are acknowledged."""

    def handle(self, client):
        with socket.create_connection(("127.0.0.1", self._broker_port)) as broker, broker.makefile("rb") as stream:
            threading.Thread(target=self._upload, args=(client, broker), daemon=True).start()
            self.broker, queued = broker, 0
            while True:
                header, body = read_packet(stream)
                if self.drops_everything and queued > self.limit:
                    continue
                is_retained = header & 0xF1 == PUBLISH | 1
                queued = 0 if header == SUBACK else queued + is_retained
                self.short_reads += is_retained and queued == self.limit + 1
                if not is_retained or queued <= self.limit:
                    client.sendall(packet(header, body))

    def _upload(self, client, broker):
        with suppress(OSError):
            while data := client.recv(4096):
                broker.sendall(data)
            broker.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def queue(fleet):
    with fleet.operator() as operator:
        operator.push("stt-worker", {"rate": 1}, force=True)
        invent_workers(operator.config, WORKERS)
    queue = Queue(fleet.broker.port)
    with serve(queue.handle) as queue.port:
        yield queue


@pytest.mark.parametrize(
    "command",
    [
        "status",
        "status --json",
        "get stt-worker rate",
        "push stt-worker rate=2 --force",
        "export backup",
        "list --save backup",
        "doctor",
    ],
)
def test_a_command_fails_without_a_partial_result(fleet, queue, tmp_path, monkeypatch, command):
    monkeypatch.chdir(tmp_path)
    with fleet.operator() as operator:
        variables = {"TARS_SETTINGS_WRITER_KEY": str(operator.config.writer_key)}
        ann = Person(
            "ann",
            tmp_path,
            fleet.environment() | variables | {"TARS_SETTINGS_BROKER": f"mqtt://127.0.0.1:{queue.port}"},
        )
        output = " ".join(ann.type(*command.split(), exit_code=3).split())
        operator.refresh()
        assert operator.values("stt-worker") == {"rate": 1}
    assert "broker has dropped messages" in output
    assert "max_queued_messages" in output
    assert "gateway" not in output
    assert "workers known" not in output
    assert not (tmp_path / "backup").exists()


@pytest.mark.parametrize("drops_everything", [False, True])
def test_a_revocation_goes_ahead_with_a_warning(fleet, queue, tmp_path, monkeypatch, drops_everything):
    def drain_and_report(client):
        """The queue has drained by the time that the read times out."""
        queue.drops_everything = False
        report(client)

    report = OperatorClient.report_dropped_messages
    monkeypatch.setattr(OperatorClient, "report_dropped_messages", drain_and_report)
    queue.drops_everything = drops_everything
    variables = {"TARS_SETTINGS_BROKER": f"mqtt://127.0.0.1:{queue.port}", "TARS_SETTINGS_ROOT_KEY": str(fleet.root)}
    owner = Person("ann", tmp_path, fleet.environment() | variables)
    assert "ops-1 may have pushed more values" in owner.type("keys", "revoke", "ops-1")
    with fleet.operator("new-host") as operator:
        assert operator.values("stt-worker") == {}


@pytest.mark.parametrize("is_live", [False, True])
def test_the_error_is_the_same_and_prompt_if_acknowledgements_are_dropped_too(fleet, queue, set_runtime, is_live):
    class Stalling(Connection):
        """Once the queue is full, the timeout passes second by second, and then time stands still."""

        def poll(self, timeout_s):
            if len(messages) >= queue.limit and clock.monotonic() < deadline_s:
                clock.advance(1)
                return [Received(messages[-1].topic, messages[-1].payload)] if is_live else []
            events = super().poll(timeout_s)
            messages.extend(event for event in events if isinstance(event, Received))
            return events

    clock, messages, queue.drops_everything = FakeClock(int(time.time())), [], True
    deadline_s = clock.monotonic() + TIMEOUT_S + 1
    set_runtime(f"mqtt://127.0.0.1:{queue.port}", clock=clock, transport=Stalling)
    with patch.object(session, "TIMEOUT_S", MAX_DURATION_S), pytest.raises(BrokerError, match=ERROR):
        fleet.operator(port=queue.port).open()


def test_messages_that_the_broker_holds_back_after_a_large_read_are_fetched_without_a_repair(fleet, queue, set_runtime):
    class HoldingBack(Connection):
        """After the marker, retained messages wait for the next subscription, as on mosquitto with a full socket."""

        has_marker = is_flushed = False

        def subscribe(self, topics, **options):
            self.is_flushed = self.has_marker
            super().subscribe(topics, **options)

        def poll(self, timeout_s):
            events, held[:] = [*held, *super().poll(timeout_s)], []
            passed = []
            for event in events:
                is_retained = isinstance(event, Received) and event.retained
                (held if is_retained and self.has_marker and not self.is_flushed else passed).append(event)
                self.has_marker |= is_retained and event.topic.endswith("/_trust")
            return passed

    held, clock = [], FakeClock(int(time.time()))  # No repair or timeout is ever due.
    set_runtime(fleet.broker.url, clock=clock, transport=HoldingBack)
    with patch.object(session, "TIMEOUT_S", MAX_DURATION_S), fleet.operator() as operator:
        assert (len(operator.workers()), operator.problems) == (WORKERS, ())


@pytest.mark.parametrize("denial", ["unreadable", "denied"])
def test_an_acl_without_the_markers_filter_still_tells_a_short_read_from_a_complete_one(fleet, queue, denial):
    end_marker_filter = f"{DEFAULT_TOPIC_PREFIX}/+"
    with_length = chr(len(end_marker_filter)) + end_marker_filter  # As in a packet, so that no longer filter matches.
    with limit(queue.port, **{denial: with_length}) as port:
        with pytest.raises(BrokerError, match=ERROR):
            fleet.operator(port=port).open()
        queue.limit = 2 * WORKERS
        with fleet.operator(port=port) as operator:
            assert (len(operator.workers()), operator.problems) == (WORKERS, ())


def test_watch_reports_a_short_read_and_its_end(fleet, queue, tmp_path):
    def reconnect(limit, expected):
        queue.limit = limit
        queue.broker.shutdown(socket.SHUT_RDWR)
        assert any(expected in line for line in watch.stderr)

    queue.limit = 2 * WORKERS
    ann = Person("ann", tmp_path, fleet.environment() | {"TARS_SETTINGS_BROKER": f"mqtt://127.0.0.1:{queue.port}"})
    with ann.start("watch", stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as watch:
        try:
            assert "Waiting for changes" in watch.stderr.readline()
            reconnect(930, "has dropped messages")
            reconnect(2 * WORKERS, "complete again")
        finally:
            watch.kill()


def test_a_read_that_fits_succeeds(fleet, queue):
    queue.limit = WORKERS + 2  # With the journal and the marker.
    with fleet.operator(port=queue.port) as operator:
        assert (len(operator.workers()), operator.problems, queue.short_reads) == (WORKERS, (), 0)


def test_a_lost_trust_document_raises_no_alarm(fleet, caplog):
    with fleet.operator() as operator:
        config = operator.config
    check_large_reads(config, WORKERS)
    assert "dropped" not in caplog.text


def test_a_new_host_does_not_blame_the_queue_for_a_lost_trust_document(fleet, queue, set_runtime):
    def time_out(connection):
        if not connection.unanswered:
            clock.skipped_s += TIMEOUT_S

    with fleet.operator() as operator:
        config = operator.config
    retain(config, {f"{config.prefix}/_trust": b""})
    clock = SkippingClock()
    set_runtime(fleet.broker.url, clock=clock, transport=call_when_idle(time_out))
    with pytest.raises(BrokerError, match="no fleet on this broker"):
        fleet.operator("new").open()


@pytest.mark.parametrize("is_asked", [True, False])
def test_an_open_fleet_notices_a_short_read_after_a_reconnect_and_recovers(fleet, queue, set_runtime, is_asked):
    clock, queue.limit = SkippingClock(), 2 * WORKERS
    set_runtime(f"mqtt://127.0.0.1:{queue.port}", clock=clock)
    with fleet.operator(port=queue.port) as operator:
        queue.limit = 930
        client = operator.session.client
        client.fail_over("the link has dropped")
        wait_until(lambda: any("has dropped messages" in problem for problem in operator.problems))
        assert queue.short_reads == 2
        for action in (
            operator.refresh,
            operator.export,
            lambda: operator.push("stt-worker@new", {"rate": 2}, force=True),
        ):
            with pytest.raises(BrokerError, match=ERROR):
                action()

        queue.limit = 2 * WORKERS
        if is_asked:
            operator.refresh()
        else:
            clock.skipped_s = RETRY_INTERVAL_S
            client.wake()
        wait_until(lambda: not operator.problems)
        assert operator.export()

"""A read whose tail the broker has dropped is an error, until its queue is large enough."""

import socket
import subprocess
import threading
from contextlib import suppress

import pytest

from tars_settings import BrokerError
from tars_settings.protocol.events import Received
from tars_settings.protocol.gossip.catchup import RETRY_INTERVAL_S, TIMEOUT_S
from tests.support.command_line import Person
from tests.support.large_reads import check_large_reads, invent_workers, retain
from tests.support.limited_broker import PUBLISH, SUBACK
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


def test_the_error_is_the_same_if_acknowledgements_are_dropped_too(fleet, queue, set_runtime):
    def time_out(_):
        if len(statuses) >= queue.limit:
            clock.skipped_s = TIMEOUT_S

    class Counting(call_when_idle(time_out)):
        def poll(self, timeout_s):
            events = super().poll(timeout_s)
            statuses.extend(event for event in events if isinstance(event, Received))
            return events

    clock, statuses, queue.drops_everything = SkippingClock(), [], True
    set_runtime(f"mqtt://127.0.0.1:{queue.port}", clock=clock, transport=Counting)
    with pytest.raises(BrokerError, match=ERROR):
        fleet.operator(port=queue.port).open()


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
        client = operator._session.client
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

"""Commands that write many messages keep every value, over a slow link and after an interruption (W11, X2)."""

import math
import re
import shlex
import socket
import subprocess
import threading
from contextlib import contextmanager, suppress
from unittest.mock import patch

import pytest

from tars_settings.cli import app
from tars_settings.fleet import batch
from tars_settings.progress import use_display
from tests.connection.sites import open_fleet
from tests.growth.fleets import BROKER_OPTIONS, LargeFleet
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS
from tests.support.counting_proxy import count_traffic
from tests.support.large_reads import invent_workers
from tests.support.sampling import sample
from tests.support.servers import packet, read_packet, serve
from tests.support.waiting import wait_until

pytestmark = pytest.mark.usefixtures("short_waits")

GATEWAYS = 98
WRITES = GATEWAYS + 2
"""The journals of the gateways and of their service, and the trust document."""
SITES = {f"gateway@g{number:05}": f"site-{number}" for number in range(GATEWAYS)}
REVOKE = ["keys", "revoke", "ops-1", "--since", "9999-01-01"]
RETAINED_PUBLISH = 0x33


@pytest.fixture
def broker():
    with Mosquitto(options=BROKER_OPTIONS) as broker:
        yield broker


@pytest.fixture
def fleet(broker, tmp_path):
    fleet = LargeFleet(broker, tmp_path)
    fleet.add_service("gateway", workers=GATEWAYS, has_overrides=True)
    return fleet


@pytest.fixture(params=["remove", "revoke", "import"])
def command(request, fleet, broker, tmp_path):
    if request.param == "remove":
        return ["keys", "remove", "ops-1"]
    if request.param == "revoke":
        return REVOKE
    fleet.owner("backup-host").type("export", tmp_path / "backup")
    broker.restart(empty=True)
    return ["import", str(tmp_path / "backup")]


def assert_finished(fleet, command):
    with open_fleet(fleet.owner("new-host")) as operator:
        assert {scope: operator.values(scope).get("site") for scope in SITES} == SITES
        assert ("ops-1" in [writer.name for writer in operator.keys.writers]) == (command[0] == "import")


class Link:
    """A proxy that is cut in place of a write."""

    def __init__(self, broker):
        self._broker = broker
        self.writes_left = math.inf
        self.recovers = False
        """Whether the client can connect again."""
        self.is_cut = False

    def handle(self, client):
        if self.is_cut and not self.recovers:
            return
        with socket.create_connection(("127.0.0.1", self._broker.port)) as broker, client.makefile("rb") as stream:
            download = threading.Thread(target=self._download, args=(broker, client), daemon=True)
            download.start()
            while True:
                header, body = read_packet(stream)
                self.writes_left -= header == RETAINED_PUBLISH
                if self.writes_left < 0 and not self.is_cut:
                    break
                broker.sendall(packet(header, body))
            broker.shutdown(socket.SHUT_WR)
            download.join()
            self.is_cut = True

    def _download(self, broker, client):
        with suppress(OSError):
            while data := broker.recv(65536):
                client.sendall(data)


@pytest.fixture
def link(broker):
    link = Link(broker)
    with serve(link.handle) as link.port:
        yield link


def run_remedy(host, command):
    """Repeat a command, and run the `import` that it asks for."""
    result = host.run(*command)
    if result.exit_code:
        hint = re.search("`tars-settings (import .*)`", result.output)
        assert hint, result.output
        assert "Not restored" not in host.type(*shlex.split(hint[1]))


def test_each_journal_is_written_once_and_read_a_few_times(fleet, broker, command):
    with count_traffic(broker.port) as traffic:
        host = fleet.owner("ann", traffic.port)
        host.type(*command)
    assert_finished(fleet, command)
    topic = TOPICS.journal(max(SITES), "").encode()
    writes = [request for request in traffic.requests if request[2:].startswith(topic)]
    assert len(writes) == 1
    assert sum(request.count(topic) for request in traffic.requests) <= 20
    assert not list(host.state_dir.glob("revoked-*"))


def test_the_values_that_a_person_keeps_are_one_batch(fleet, broker, monkeypatch):
    monkeypatch.setattr("tars_settings.cli.commands.keys.is_interactive", lambda: True)
    monkeypatch.setattr("tars_settings.cli.commands.keys.confirm", lambda _: True)
    with count_traffic(broker.port) as traffic:
        fleet.owner("ann", traffic.port).type("keys", "revoke", "ops-1")
    assert_finished(fleet, REVOKE)
    assert traffic.round_trips < GATEWAYS / 2


def test_ctrl_c_says_that_the_key_is_gone_and_how_to_restore_the_values(fleet):
    with patch("tars_settings.fleet.admin.kept_values.reserve_revisions", side_effect=KeyboardInterrupt):
        output = fleet.owner("ann").type(*REVOKE, exit_code=130)
    assert "ops-1 is revoked" in output
    assert "tars-settings import" in output


def test_forget_deletes_all_statuses_although_a_read_could_overtake_them(fleet, broker):
    with open_fleet(fleet.owner("ann")) as operator:
        invent_workers(operator.config, 120)
    with count_traffic(broker.port) as traffic:
        fleet.owner("ann", traffic.port).type("status", "stt-worker", "--forget")
    assert not broker.retained(TOPICS.status("stt-worker", "+"))


def test_a_batch_continues_on_a_new_connection(fleet, link, command):
    link.writes_left, link.recovers = 30, True
    fleet.owner("ann", link.port).type(*command)
    assert link.is_cut
    assert_finished(fleet, command)


POINTS = sample([41, 0, 1, 2, 19, 21, 60, 80, WRITES - 2, WRITES - 1], every=10)


@pytest.mark.parametrize("writes", POINTS)
def test_a_cut_link_fails_the_command_and_loses_no_value(fleet, link, command, writes):
    link.writes_left = writes
    output = fleet.owner("ann", link.port).type(*command, exit_code=3)
    assert ("tars-settings import" in output) == (command == REVOKE)
    run_remedy(fleet.owner("ann"), command)
    assert_finished(fleet, command)


@pytest.mark.new_interpreter
@pytest.mark.parametrize("writes", POINTS)
def test_a_killed_command_loses_no_value(fleet, link, command, writes):
    link.writes_left = writes
    with fleet.owner("ann", link.port).start(*command, stderr=subprocess.DEVNULL) as process:
        wait_until(lambda: link.writes_left < 0)
        process.kill()
    wait_until(lambda: link.is_cut)
    run_remedy(fleet.owner("ann"), command)
    assert_finished(fleet, command)


def test_a_hung_broker_fails_a_batch_that_has_shown_its_progress(fleet, broker, monkeypatch):
    shown = []

    @contextmanager
    def display(description):
        if callable(description):
            shown.append(description())
        yield

    def hang_and_write(*arguments):
        broker.pause()
        return batch.write_batch(*arguments)

    monkeypatch.setattr(batch, "TIMEOUT_S", 1)
    monkeypatch.setattr("tars_settings.fleet.admin.keys.write_batch", hang_and_write)
    with patch.object(app, "use_display", lambda _: use_display(display)):
        output = fleet.owner("ann").type("keys", "remove", "ops-1", exit_code=3)
    broker.resume()
    assert "not responding" in output
    assert shown == [f"Writing to the broker: {GATEWAYS + 1} messages left"]


def test_values_that_cannot_be_signed_do_not_prevent_a_revocation(fleet):
    owner = fleet.owner("ann")
    del owner.environment["TARS_SETTINGS_WRITER_KEY"]
    result = owner.run(*REVOKE)
    assert result.exit_code
    assert "ops-1 is revoked, but no value was kept in gateway" in result.output
    assert "ops-1" not in fleet.owner("new-host").type("keys", "list")

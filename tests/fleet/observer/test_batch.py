"""Commands that write many messages keep every value, over a slow link and after an interruption (W11, X2)."""

from contextlib import contextmanager
from unittest.mock import patch

import pytest

from tars_settings.cli import app
from tars_settings.connection.mqtt import Connection
from tars_settings.fleet import session
from tars_settings.fleet.observer import batch
from tars_settings.progress import use_display
from tars_settings.protocol.gossip import repair
from tests.connection.sites import open_fleet
from tests.growth.fleets import BROKER_OPTIONS, LargeFleet
from tests.support.brokers import Mosquitto
from tests.support.command_line import TODAY, TOPICS, read_before_today
from tests.support.counting_proxy import count_traffic
from tests.support.cut_links import CutLink
from tests.support.large_reads import invent_workers
from tests.support.servers import serve

pytestmark = pytest.mark.usefixtures("short_waits")

GATEWAYS = 98
SITES = {f"gateway@g{number:05}": f"site-{number}" for number in range(GATEWAYS)}
REVOKE = ["keys", "revoke", "ops-1", "--since", str(TODAY)]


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
        read_before_today(fleet.owner("ann"))
        return REVOKE
    fleet.owner("backup-host").type("export", tmp_path / "backup")
    broker.restart(empty=True)
    return ["import", str(tmp_path / "backup")]


def assert_finished(fleet, command):
    with open_fleet(fleet.owner("new-host")) as operator:
        assert {scope: operator.values(scope).get("site") for scope in SITES} == SITES
        assert ("ops-1" in [writer.name for writer in operator.keys.writers]) == (command[0] == "import")


@pytest.fixture
def link(broker):
    link = CutLink(broker)
    with serve(link.handle) as link.port:
        yield link


def test_each_journal_is_written_once_and_read_a_few_times(fleet, broker, command):
    with count_traffic(broker.port) as traffic:
        host = fleet.owner("ann", traffic.port)
        host.type(*command)
    assert_finished(fleet, command)
    topic = TOPICS.journal(max(SITES), "").encode()
    writes = [request for request in traffic.requests if request[2:].startswith(topic)]
    assert len(writes) == 1
    assert sum(request.count(topic) for request in traffic.requests) <= 20


def test_the_values_that_a_person_keeps_are_one_batch(fleet, broker, monkeypatch):
    monkeypatch.setattr("tars_settings.cli.commands.keys.is_interactive", lambda: True)
    monkeypatch.setattr("tars_settings.cli.commands.keys.ask_yes_or_no", lambda _: True)
    with count_traffic(broker.port) as traffic:
        fleet.owner("ann", traffic.port).type("keys", "revoke", "ops-1")
    assert_finished(fleet, REVOKE)
    assert traffic.round_trips < GATEWAYS / 2


def test_ctrl_c_says_that_the_key_is_gone_and_loses_no_value(fleet):
    read_before_today(fleet.owner("ann"))
    with patch("tars_settings.fleet.admin.kept_values.reserve_revisions", side_effect=KeyboardInterrupt):
        output = fleet.owner("ann").type(*REVOKE, exit_code=130)
    assert "ops-1 is revoked" in output
    assert_finished(fleet, REVOKE)


def test_forget_deletes_all_statuses_although_a_read_could_overtake_them(fleet, broker):
    with open_fleet(fleet.owner("ann")) as operator:
        invent_workers(operator.config, 120)
    with count_traffic(broker.port) as traffic:
        fleet.owner("ann", traffic.port).type("status", "stt-worker", "--forget")
    assert list(broker.retained(TOPICS.status("stt-worker", "+"))) == [TOPICS.forget_mark("stt-worker")]


def test_a_batch_continues_on_a_new_connection(fleet, link, command):
    link.writes_left, link.recovers = 30, True
    fleet.owner("ann", link.port).type(*command)
    assert link.is_cut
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
    read_before_today(owner)
    del owner.environment["TARS_SETTINGS_WRITER_KEY"]
    result = owner.run(*REVOKE)
    assert result.exit_code
    assert "ops-1 is revoked, but no value was kept in gateway" in result.output
    assert "ops-1" not in fleet.owner("new-host").type("keys", "list")


@pytest.fixture
def emptied_broker(fleet, broker, monkeypatch):
    """Only Ann's host still has the fleet's messages, and gossip is too slow for a command."""
    monkeypatch.setattr(repair, "MAX_WAIT_S", 1e9)
    fleet.owner("ann").type("history")
    broker.restart(empty=True)


@pytest.mark.usefixtures("emptied_broker")
def test_a_command_repairs_all_of_an_emptied_broker(fleet, broker, monkeypatch):
    monkeypatch.setattr(session, "MAX_REPAIR_S", 60)
    with count_traffic(broker.port) as traffic:
        assert "has lost values" not in fleet.owner("ann", traffic.port).type("keys", "list")
    assert len(broker.retained(TOPICS.journal("+", "+"))) == GATEWAYS + 1


@pytest.mark.usefixtures("emptied_broker")
@pytest.mark.parametrize("fault", ["stalls", "is cut", "only forwards"])
def test_a_command_warns_of_an_unfinished_repair_and_goes_on(fleet, broker, set_runtime, monkeypatch, fault):
    class Faulty(Connection):
        is_stuck = False

        def publish(self, topic, payload, **options):
            if max(SITES) not in topic:
                super().publish(topic, payload, **options)
            elif fault == "only forwards":
                super().publish(topic, payload, retain=False)
            elif fault == "is cut":
                broker.kill()
            else:
                self.is_stuck = True

        @property
        def unacknowledged_count(self):
            return super().unacknowledged_count + self.is_stuck

    set_runtime(broker.url, transport=Faulty)
    monkeypatch.setattr(session, "MAX_REPAIR_S", 1)
    output = fleet.owner("ann").type("keys", "list")
    assert "has lost values" in output
    assert "ops-1" in output

"""Key changes on a bad day: a failed attempt, a wrong date, a broker that refuses or stalls, a full disk."""

import resource
from datetime import date, timedelta
from unittest.mock import patch

import pytest

from tars_settings import Signer
from tars_settings.connection.mqtt import Connection
from tars_settings.fleet.admin import keys
from tars_settings.fleet.observer import batch
from tars_settings.fleet.observer.operator_client import OperatorClient
from tests.support.brokers import Mosquitto
from tests.support.clocks import clock_on
from tests.support.command_line import Person
from tests.support.fleets import BrokerFleet
from tests.support.processes import run_in_child

pytestmark = pytest.mark.usefixtures("short_waits")

DAY_OF_THEFT = date.today()
REVOKE = ["keys", "revoke", "ops-1", "--since", str(DAY_OF_THEFT)]
REVOKE_IN_FUTURE = ["keys", "revoke", "ops-1", "--since", "9999-01-01"]


@pytest.fixture
def broker():
    with Mosquitto(acl="topic readwrite #") as broker:
        yield broker


@pytest.fixture
def fleet(broker, tmp_path):
    return BrokerFleet(broker, tmp_path, writers=2)


def owner(fleet, writer=2):
    secrets = {"TARS_SETTINGS_WRITER_KEY": str(fleet.writers[writer - 1]), "TARS_SETTINGS_ROOT_KEY": str(fleet.root)}
    return Person("ann", fleet.directory, fleet.environment("ann") | secrets)


def push_rates(fleet, *rates, writer=1):
    with fleet.operator("leaver", writer=writer) as operator:
        return [operator.push("app", {"rate": rate}, force=True).epoch for rate in rates]


def read_before_theft(person):
    with clock_on(DAY_OF_THEFT - timedelta(1)):
        person.type("history")


@pytest.fixture
def ann(fleet):
    """The owner. She has read the rate 5 of `ops-1`, but not yet the thief's 666."""
    push_rates(fleet, 5)
    read_before_theft(owner(fleet))
    push_rates(fleet, 666)
    return owner(fleet)


def read_fleet(fleet):
    """Return the operators and the rate, as another host finds them."""
    with fleet.operator("other-host") as operator:
        return [writer.name for writer in operator.keys.writers], operator.values("app").get("rate")


def interrupt_before_the_key_goes(person, *command):
    with patch.object(OperatorClient, "write", side_effect=KeyboardInterrupt):
        return person.type(*command, exit_code=130)


def test_a_repeated_revocation_keeps_the_same_values_and_names_none(fleet, ann):
    assert "Repeat this command" in interrupt_before_the_key_goes(ann, *REVOKE)
    output = ann.type(*REVOKE)
    assert "Check" not in output
    assert "future" not in output
    assert read_fleet(fleet) == (["ops-2"], 5)


def test_a_corrected_date_names_the_value_that_is_already_kept(fleet, ann):
    # Midnight may have passed since the tests were collected.
    with clock_on(DAY_OF_THEFT):
        ann.type("history")
    next_day = DAY_OF_THEFT + timedelta(1)
    with clock_on(next_day):
        interrupt_before_the_key_goes(ann, "keys", "revoke", "ops-1", "--since", next_day)
    assert "Check rate in app" in ann.type(*REVOKE)
    assert read_fleet(fleet) == (["ops-2"], 666)


def test_a_future_date_changes_nothing(fleet, ann, broker):
    messages = broker.retained()
    assert "is in the future" in ann.type(*REVOKE_IN_FUTURE, exit_code=1)
    assert broker.retained() == messages


@pytest.mark.parametrize("has_seen_theft", [False, True])
def test_a_full_disk_does_not_prevent_a_revocation(fleet, ann, has_seen_theft):
    def revoke():
        resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100))
        ann.type(*REVOKE)

    if has_seen_theft:
        ann.type("history")
    run_in_child(revoke)
    assert read_fleet(fleet) == (["ops-2"], 5)


def test_a_denied_revocation_does_not_say_that_the_key_is_revoked(fleet, broker, ann, monkeypatch):
    monkeypatch.setattr(keys, "TIMEOUT_S", 3)
    monkeypatch.setattr(batch, "RETRY_DELAYS_S", ())
    broker.change_acl("topic read #")
    broker.restart()
    assert "ops-1 is not confirmed" in ann.type(*REVOKE, exit_code=3)
    assert "ops-1" in [writer["name"] for writer in ann.read("keys", "list")]
    assert read_fleet(fleet) == (["ops-1", "ops-2"], 666)


def test_a_stalled_journal_does_not_prevent_a_revocation(fleet, broker, ann, set_runtime, monkeypatch):
    class Stalling(Connection):
        """Sends nothing from the first journal on."""

        is_stuck = False

        def publish(self, topic, payload, **options):
            self.is_stuck |= "/app/" in topic
            if not self.is_stuck:
                super().publish(topic, payload, **options)

        def subscribe(self, topics, **options):
            if not self.is_stuck:
                super().subscribe(topics, **options)

    monkeypatch.setattr(batch, "TIMEOUT_S", 1)
    set_runtime(broker.url, transport=Stalling)
    assert "ops-1 is revoked" in ann.type(*REVOKE, exit_code=3)
    set_runtime(broker.url, transport=Connection)
    assert read_fleet(fleet) == (["ops-2"], None)
    ann.type("history")
    assert read_fleet(fleet) == (["ops-2"], 5)


def test_without_a_date_the_first_write_revokes_the_key(broker, ann, set_runtime):
    topics = []

    class Recording(Connection):
        def publish(self, topic, payload, **options):
            topics.append(topic)
            super().publish(topic, payload, **options)

    set_runtime(broker.url, transport=Recording)
    ann.type("keys", "revoke", "ops-1")
    assert topics[0].endswith("/_trust")


def test_a_rollback_after_a_revocation_is_right_or_refused(fleet):
    ann = owner(fleet)
    push_rates(fleet, 100)
    early = ann.read("push", "app", "burst=2", "--force")["epoch"]
    recent = push_rates(fleet, *range(15))[-2]
    ann.type("history")
    next_day = date.today() + timedelta(1)
    with clock_on(next_day):
        ann.type("keys", "revoke", "ops-1", "--since", next_day)
    ann.type("rollback", "app", "--to", early, exit_code=1)
    ann.type("rollback", "app", "--to", recent)
    assert read_fleet(fleet) == (["ops-2"], 13)


@pytest.mark.parametrize("owner_wins_ties", [False, True])
def test_a_repeated_removal_counts_the_values_and_allows_a_rollback(fleet, owner_wins_ties):
    taker, leaver = sorted((1, 2), key=lambda number: fleet.writers[number - 1].key_id, reverse=owner_wins_ties)
    ann, command = owner(fleet, taker), ["keys", "remove", f"ops-{leaver}"]
    push_rates(fleet, 5, 6, writer=leaver)
    interrupt_before_the_key_goes(ann, *command)
    assert ann.read(*command)["kept"] == {"app": 1}
    ann.type("rollback", "app")
    assert read_fleet(fleet) == ([f"ops-{taker}"], 5)


def test_a_removal_does_not_count_an_earlier_key_of_the_same_name(fleet, ann):
    ann.type("keys", "remove", "ops-1")
    fleet.writers[0] = Signer(b"n" * 32)
    ann.type("keys", "add", "ops-1", fleet.writers[0].public_key)
    with fleet.operator() as successor:
        successor.push("app", {"burst": 2}, force=True)
    assert ann.read("keys", "remove", "ops-1")["kept"] == {"app": 1}

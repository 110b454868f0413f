"""Workers and operators whose login mosquitto's ACL restricts."""

import msgspec
import pytest

from tars_settings import Settings, fetch, join
from tars_settings.errors import BrokerError
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.gossip import bridge_rebroadcast, repair
from tars_settings.protocol.signed_lines import sign_line
from tars_settings.protocol.trust import TrustDocument
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS
from tests.support.operators import get_observer
from tests.support.short_silence import short_silence
from tests.support.waiting import wait_until

READ_ONLY = "topic read #"


class App(Settings, service="app"):
    rate: int = 1


@pytest.fixture
def broker():
    with Mosquitto(acl="topic readwrite #") as broker:
        yield broker


@pytest.fixture
def journal(fleet):
    """The topic of a journal that sets `rate` to 2."""
    with fleet.operator() as operator:
        operator.push("app", {"rate": 2}, force=True)
    return TOPICS.journal("app", fleet.writers[0].key_id)


@pytest.fixture
def early_rebroadcasts(monkeypatch):
    monkeypatch.setattr(bridge_rebroadcast, "PRECAUTION_DELAY_S", 0.05)


def restrict(broker, acl):
    broker.change_acl(acl)
    broker.restart()  # Nothing shows when a running broker has loaded the new rules.


def wait_for_denial(operator, *topics):
    """Wait until the broker has denied these topics, and the operator has updated its problems."""
    client = get_observer(operator).client
    wait_until(lambda: set(topics) <= set(client.transport.denied))
    operator.refresh()


def remove_all_operators(fleet):
    document = TrustDocument(2, fleet.root.public_key, (), 0)
    line = sign_line("trust", fleet.key.fleet_id, msgspec.json.encode(document), [fleet.root])
    fleet.broker.publish(TOPICS.trust, Cipher(fleet.key, TOPICS).encrypt(TOPICS.trust, line.text))


def is_denial_reported(problems, topic):
    return any(f"does not accept messages on {topic}" in problem for problem in problems)


def test_a_worker_that_may_read_nothing_is_not_ready_and_names_the_acl(broker, journal, caplog):
    fetch(App)
    restrict(broker, "topic readwrite other/#")
    with short_silence(), join(App) as live:
        wait_until(lambda: live.status.state in ("ready", "degraded"))
        assert not live.wait_until_ready(0)
        assert live.current.rate == 2
        wait_until(lambda: "check the broker URL, the ACL" in caplog.text)


def test_fetch_warns_if_it_may_read_nothing(broker, journal, caplog):
    fetch(App)
    restrict(broker, "topic readwrite other/#")
    with short_silence():
        assert fetch(App, timeout_s=30).rate == 2
    assert "the settings of app may be stale" in caplog.text


def test_denied_rebroadcasts_are_no_problem_for_a_read_only_login(fleet, journal, early_rebroadcasts, caplog):
    restrict(fleet.broker, READ_ONLY)
    with fleet.operator("guest") as guest:
        wait_for_denial(guest, TOPICS.trust, journal)
        assert guest.problems == ()
    assert caplog.text == ""


def test_a_read_only_login_gets_no_alarm_when_an_operator_is_removed(fleet, journal, early_rebroadcasts, caplog):
    restrict(fleet.broker, READ_ONLY)
    with fleet.operator("guest") as guest:
        wait_for_denial(guest, journal)
        remove_all_operators(fleet)
        wait_until(lambda: guest.values("app") == {})
        guest.refresh()
        assert guest.problems == ()
    assert caplog.text == ""


def test_a_denied_push_is_reported_also_after_a_denied_rebroadcast(fleet, journal, early_rebroadcasts):
    restrict(fleet.broker, READ_ONLY)
    with fleet.operator("guest") as guest:
        wait_for_denial(guest, journal)
        with pytest.raises(BrokerError, match=f"does not accept messages on {journal}"):
            guest.push("app", {"rate": 3}, force=True)
        guest.refresh()
        assert is_denial_reported(guest.problems, journal)


def test_a_read_only_login_reports_that_it_cannot_restore_a_lost_journal(fleet, journal):
    restrict(fleet.broker, READ_ONLY)
    with fleet.operator("guest") as guest:
        fleet.broker.forget(journal)
        wait_until(lambda: any("this login may not restore" in problem for problem in guest.problems))
        assert not is_denial_reported(guest.problems, journal)
        restrict(fleet.broker, "topic readwrite #")
        wait_until(lambda: fleet.broker.retained(journal) and not guest.problems)


@pytest.mark.usefixtures("short_waits")
def test_a_read_only_login_is_not_told_to_write_or_to_look_for_an_attacker(fleet, journal, caplog, monkeypatch):
    monkeypatch.setattr(repair, "REPAIRS_BEFORE_BACKOFF", 1)
    restrict(fleet.broker, READ_ONLY)
    with fleet.operator("guest"):
        pass
    fleet.broker.restart(empty=True)
    with short_silence(), fleet.operator("guest") as guest:
        wait_for_denial(guest, TOPICS.trust, journal)
        assert any("this login may not restore" in problem for problem in guest.problems)
        # Not the log: with this backoff, the first repair looks repeated until the broker has denied it.
        assert "write" not in str(guest.problems)
    [warning] = [record.getMessage() for record in caplog.records if record.name == "tars_settings.repair"]
    assert "may still lack some" in warning
    assert "write" not in warning


def test_a_worker_that_could_not_restore_a_topic_is_reported_before_it_is_lost(fleet, journal, early_rebroadcasts):
    restrict(fleet.broker, f"{READ_ONLY}\ntopic write system/config/app/#\ntopic write system/config/app@pi-3/#")
    with join(App) as live:
        wait_until(lambda: is_denial_reported(live.status.problems, TOPICS.trust))
        assert live.wait_until_ready(30)

"""What an operator's connection adds to a worker's."""

from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from tars_settings.protocol.events import Publish
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.writing.journal_writer import sign_journal
from tars_settings.storage.replica import LockedError, Replica
from tests.support.command_line import TOPICS
from tests.support.operators import get_observer
from tests.support.processes import run_in_child


@pytest.fixture
def topic(tars_fleet):
    """A journal that only the operator and the broker have."""
    tars_fleet.push("app", {"rate": 2}, force=True)
    return TOPICS.journal("app", tars_fleet.config.writer_key.key_id)


def lose(fleet, topic):
    fleet.settle()
    fleet.broker.publish(Publish(topic, b""))
    fleet.settle()


def pass_a_minute(fleet):
    for _ in range(6):
        fleet.advance(10)


def test_no_repair_can_replace_a_write_while_gossip_is_paused(tars_fleet, topic):
    with get_observer(tars_fleet).client.without_gossip():
        lose(tars_fleet, topic)
        pass_a_minute(tars_fleet)
        assert topic not in tars_fleet.broker.retained
    pass_a_minute(tars_fleet)
    assert topic in tars_fleet.broker.retained


def test_the_echo_of_a_batch_does_not_count_as_stored(tars_fleet, topic, monkeypatch):
    client, broker = get_observer(tars_fleet).client, tars_fleet.broker
    payload, publish = broker.retained[topic], broker.publish
    with client.without_gossip():
        lose(tars_fleet, topic)
        monkeypatch.setattr(broker, "publish", lambda message: publish(replace(message, retain=False)))
        with client.publishing({topic: payload}) as batch:
            tars_fleet.settle()
        assert batch.echoed == {topic}
        assert not client.peer.is_stored(topic)


def test_a_postponed_journal_reaches_the_cache_although_that_was_locked_for_a_moment(tars_fleet, topic, monkeypatch):
    client = get_observer(tars_fleet).client
    store = client.peer.store.copy()
    kept = sign_journal(store, "app", tars_fleet.config.writer_key, [Delta(2**10, 0, values={"rate": 3})])
    store.add_lines(topic, [kept])
    with client.without_gossip():
        with monkeypatch.context() as locked:
            locked.setattr(Replica, "save", Mock(side_effect=LockedError("database is locked")))
            client.postpone({topic: store.payload(topic)}, 30)
        assert client.wait_until_saved(30) == ""
        assert kept.text in store.cipher.decrypt(topic, client.replica.load()[topic])


def test_an_open_fleet_survives_a_fork(operator, caplog):
    run_in_child(lambda: None)
    operator.push("app", {"rate": 2}, force=True)
    assert operator.values("app") == {"rate": 2}
    assert caplog.text == ""

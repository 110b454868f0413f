"""What an operator's connection adds to a worker's."""

import pytest
from msgspec.structs import replace

from tars_settings.protocol.events import Publish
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


def test_an_open_fleet_survives_a_fork(operator, caplog):
    run_in_child(lambda: None)
    operator.push("app", {"rate": 2}, force=True)
    assert operator.values("app") == {"rate": 2}
    assert caplog.text == ""

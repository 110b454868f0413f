"""What only the in-memory broker offers: crashes, and knowing when all clients are idle."""

import threading

import pytest

from tars_settings.connection.address import BrokerAddress
from tars_settings.protocol.events import Connected, Disconnected, Publish, Received, Subscribed
from tars_settings.testing.broker import InMemoryBroker, InMemoryConnection


@pytest.fixture
def memory():
    return InMemoryBroker("state")


def connect(will=None):
    connection = InMemoryConnection(BrokerAddress.parse("memory://state"), "client", will)
    connection.open(0)
    assert connection.poll(0) == [Connected()]
    return connection


def test_a_crash_loses_all_messages_and_sessions_without_a_will(memory):
    connection = connect(Publish("will", b"lost"))
    connection.publish("a", b"1")
    memory.crash()
    assert [type(event) for event in connection.poll(0)] == [Disconnected]
    connection.abandon()
    assert (memory.retained, memory.connections) == ({}, [])


def test_only_retained_messages_change_what_is_stored(memory):
    connection = connect()
    connection.publish("a", b"1")
    connection.publish("a", b"2", retain=False)
    connection.publish("a", b"", retain=False)
    assert memory.retained == {"a": b"1"}
    connection.publish("a", b"")
    assert memory.retained == {}


def test_a_wildcard_matches_exactly_one_level(memory):
    memory.retained = dict.fromkeys(["a.b/c", "a.b/c/d", "axb/c", "a.b"], b"1")
    connection = connect()
    connection.subscribe(["a.b/+"])
    assert connection.poll(0) == [Subscribed(("a.b/+",)), Received("a.b/c", b"1", retained=True)]


@pytest.mark.usefixtures("memory")
def test_a_session_can_do_without_its_own_messages():
    connection = connect()
    connection.subscribe(["a"], skip_own=True)
    connection.subscribe(["b", "c"])
    assert connection.stop_echo("b", may_unsubscribe=False)
    for topic in "abc":
        connection.publish(topic, b"1")
    assert [event.topic for event in connection.poll(0) if isinstance(event, Received)] == ["c"]


@pytest.mark.usefixtures("memory")
def test_the_topic_counts_towards_the_packet_limit_of_mqtt():
    connection = connect()
    assert connection.max_payload_bytes("é") == connection.max_payload_bytes("") - 2
    assert connection.max_payload_bytes("") < 2**28 - 1


def test_the_broker_is_quiet_only_while_every_client_polls_with_nothing_to_do(memory):
    assert memory.wait_until_quiet(0)
    assert not memory.wait_until_quiet(0, lambda: False)
    connection = connect()
    connection.subscribe(["a"])
    connection.poll(0)
    for interrupt in (connection.wake, lambda: memory.publish(Publish("a", b"1"))):
        assert not memory.wait_until_quiet(0)
        thread = threading.Thread(target=connection.poll, args=[60], daemon=True)
        thread.start()
        assert memory.wait_until_quiet(10)
        with memory.lock:
            interrupt()
            assert not connection.is_waiting
        thread.join(10)
        assert not thread.is_alive()

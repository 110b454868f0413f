"""The broker in memory does what mosquitto does."""

from collections.abc import Iterator

import pytest

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.runtime import resolve_runtime
from tars_settings.connection.transport import Transport
from tars_settings.errors import BrokerError
from tars_settings.protocol.events import Connected, Event, Publish, Received, Subscribed
from tars_settings.testing.broker import InMemoryBroker
from tests.support.brokers import Mosquitto


@pytest.fixture(params=["mosquitto", "memory"])
def url(request: pytest.FixtureRequest) -> Iterator[str]:
    if request.param == "memory":
        broker = InMemoryBroker("test")
        yield "memory://test"
        assert not broker.connections
    else:
        with Mosquitto() as mosquitto:
            yield mosquitto.url


def connect(url: str, name: str, will: Publish | None = None) -> Transport:
    address = BrokerAddress.parse(url)
    connection = resolve_runtime(url).transport(address, name, will)
    connection.open(5)
    assert connection.poll(5) == [Connected()]
    return connection


def receive(connection: Transport, count: int) -> list[Event]:
    """Return this many messages, without the answers to subscriptions."""
    messages: list[Event] = []
    while len(messages) < count:
        events = connection.poll(5)
        assert events, f"only {messages}"
        messages += [event for event in events if not isinstance(event, Subscribed)]
    return messages


def test_messages_are_stored_and_forwarded(url: str) -> None:
    first, second = connect(url, "first"), connect(url, "second")
    first.publish("a/b/c", b"1")
    first.publish("a/b/d", b"2")
    first.publish("a/b/d", b"")
    first.subscribe(["a/b/d"])
    assert first.poll(5) == [Subscribed(("a/b/d",))]

    second.subscribe(["a/b/c", "a/+/d", "+/b"])
    assert receive(second, 1) == [Received("a/b/c", b"1", retained=True)]
    second.subscribe(["a/b/c"])
    assert receive(second, 1) == [Received("a/b/c", b"1", retained=True)], "a new subscription repeats the message"

    for payload in (b"3", b""):
        second.publish("a/b/d", payload)
        assert receive(first, 1) == receive(second, 1) == [Received("a/b/d", payload)]
    first.close()
    second.close()


def test_only_a_lost_connection_has_a_last_will(url: str) -> None:
    observer = connect(url, "observer")
    observer.subscribe(["+"])
    assert observer.poll(5) == [Subscribed(("+",))]
    connect(url, "closed", Publish("closed", b"will")).close()
    connect(url, "lost", Publish("lost", b"will")).abandon()
    assert receive(observer, 1) == [Received("lost", b"will")]
    observer.close()


def test_wake_ends_a_poll(url: str) -> None:
    connection = connect(url, "sleeper")
    connection.wake()
    assert connection.poll(60) == []
    assert connection.poll(0.001) == []
    connection.close()


def test_a_broker_that_has_ended_cannot_be_reached() -> None:
    with pytest.raises(BrokerError, match="memory://ended"):
        connect("memory://ended", "late")

"""A session can watch a topic without receiving its own messages."""

from contextlib import closing

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Received, Subscribed


def messages_until_marker(connection):
    """Publish on the topic `own`, and return what arrives before a later marker."""
    connection.publish("own", b"1")
    connection.publish("marker", b"1")
    topics = []
    while "marker" not in topics:
        events = connection.poll(10)
        assert events
        topics += [event.topic for event in events if isinstance(event, Received)]
        assert not any(event.denied for event in events if isinstance(event, Subscribed))
    return topics[:-1]


def test_a_watched_topic_delivers_neither_echoes_nor_its_retained_message_again(broker):
    with closing(Connection(BrokerAddress.parse(broker.url), "echo")) as connection:
        connection.open(10)
        connection.subscribe(["marker"])
        connection.subscribe(["own"], skip_own=True)
        assert connection.unanswered == ["marker", "own"]
        assert messages_until_marker(connection) == []
        assert connection.stop_echo("own", may_unsubscribe=False)
        assert messages_until_marker(connection) == []
        assert connection.unanswered == []

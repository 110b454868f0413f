"""Retained messages on a broker that the tests reach only over MQTT, and that real fleets may use."""

import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from secrets import token_bytes, token_hex
from unittest.mock import patch

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.retained import RETRY_S, read_retained, write_retained
from tars_settings.errors import BrokerError
from tars_settings.protocol.events import Disconnected, Received
from tests.support.waiting import wait_until

FIRST_LEVEL = "tars-settings-test"
TIMEOUT_S = 30.0
QUIET_S = 2.0
"""The silence that ends a read. MQTT does not mark the last retained message."""
DELETE_TIMEOUT_S = 300.0
MAX_ROUNDS_WITHOUT_PROGRESS = 10


@contextmanager
def connect(address: BrokerAddress) -> Iterator[Connection]:
    """Yield an open connection. Its client ID is random, so that it displaces no other client."""
    with closing(Connection(address, f"test-{token_hex(8)}")) as connection:
        connection.open(TIMEOUT_S)
        yield connection


def publish_all(address: BrokerAddress, prefix: str, messages: Mapping[str, bytes]) -> None:
    """Publish retained messages and then the prefix's marker, and block until that returns. Raises BrokerError."""
    marker, payload = _marker(prefix), token_bytes()
    with connect(address) as connection:
        connection.subscribe([marker])
        for topic, message in messages.items():
            connection.publish(topic, message)
        connection.publish(marker, payload)
        if not any(message.payload == payload for message in _receive(connection, 4 * TIMEOUT_S)):
            raise BrokerError(f"the broker does not return messages on {marker}")


def wait_for_replication(address: BrokerAddress, prefix: str) -> None:
    """Block until each listed server that is up has what the others have retained. VerneMQ needs a second."""
    if not address.others:
        return
    with ExitStack() as stack:
        connections = []
        for server in address.hosts:
            with suppress(BrokerError):
                connections.append(stack.enter_context(connect(server)))
        markers = [f"{_marker(prefix)}-{token_hex(4)}" for _ in connections]
        for connection, marker in zip(connections, markers, strict=True):
            write_retained(connection, marker, b"marker")
        for connection in connections:
            for marker in markers:
                wait_until(partial(read_retained, connection, marker, RETRY_S))


@contextmanager
def temporary_prefix(address: BrokerAddress) -> Iterator[str]:
    """Yield a new topic prefix, and delete its retained messages afterwards.

    Raises BrokerError at the start if the prefix is not writable, and AssertionError at the end if it may not be empty.
    """
    prefix = f"{FIRST_LEVEL}/{token_hex(8)}"
    with connect(address) as connection:
        write_retained(connection, _marker(prefix), b"marker")
    # Record this process's topics, because some brokers find none with a wildcard.
    with patch.object(Connection, "publish", autospec=True, side_effect=Connection.publish) as publish:
        try:
            yield prefix
        finally:
            _delete_prefix(address, prefix, [call.args[1] for call in publish.call_args_list])


def _delete_prefix(address: BrokerAddress, prefix: str, published: Iterable[str]) -> None:
    """Delete and list in rounds, because a broker can drop both deletions and parts of a read."""
    marker = _marker(prefix)
    topics = {topic for topic in published if topic.startswith(f"{prefix}/")}
    end_s = time.monotonic() + DELETE_TIMEOUT_S
    rounds_without_progress = 0
    while rounds_without_progress < MAX_ROUNDS_WITHOUT_PROGRESS and time.monotonic() < end_s:
        previous = topics
        try:
            publish_all(address, prefix, dict.fromkeys(topics - {marker}, b""))
            topics = _list_topics(address, prefix)
            is_marker_deleted = _delete_topic(address, marker)
            if topics == {marker} and is_marker_deleted:  # Without the marker, the read proves nothing.
                return
            reason = f"the broker still returns {len(topics)} of them" if topics else "a wildcard cannot list them"
        except BrokerError as error:
            reason = str(error)
        rounds_without_progress = rounds_without_progress + 1 if topics == previous else 0
    raise AssertionError(f"retained messages may remain under '{prefix}/#': {reason}")


def _list_topics(address: BrokerAddress, prefix: str) -> set[str]:
    """Return the retained topics that one wildcard read finds."""
    topics = set()
    with connect(address) as connection:
        connection.subscribe([f"{prefix}/#"])
        try:
            for message in _receive(connection, QUIET_S):
                if message.payload and message.topic.startswith(f"{prefix}/"):
                    topics.add(message.topic)
        except BrokerError:  # EMQX disconnects in the middle of a large read. That must not look complete.
            topics.discard(_marker(prefix))
    return topics


def _delete_topic(address: BrokerAddress, topic: str) -> bool:
    """Delete a retained message, and return whether it is gone."""
    with connect(address) as connection:
        connection.subscribe([topic])
        connection.publish(topic, b"")
        list(_receive(connection, QUIET_S))  # Some brokers acknowledge a deletion before they apply it.
        return not read_retained(connection, topic, QUIET_S)


def _receive(connection: Connection, quiet_s: float) -> Iterator[Received]:
    """Yield messages until the broker is silent for *quiet_s*. Raises BrokerError if it disconnects."""
    end_s = time.monotonic() + quiet_s
    while (remaining_s := end_s - time.monotonic()) > 0:
        for event in connection.poll(remaining_s):
            end_s = time.monotonic() + quiet_s
            if isinstance(event, Disconnected):
                raise BrokerError(event.reason)
            if isinstance(event, Received):
                yield event


def _marker(prefix: str) -> str:
    return f"{prefix}/test/end/mark"

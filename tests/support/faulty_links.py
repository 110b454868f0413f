"""Connections to an in-memory broker that fail when a test says so. They know the queries of the service `app`."""

import math
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from tars_settings.config import DEFAULT_TOPIC_PREFIX
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tars_settings.protocol.events import Event, Publish, Received
from tars_settings.protocol.names import Topics
from tars_settings.testing import InMemoryFleet
from tars_settings.testing.broker import InMemoryConnection

TOPICS = Topics(DEFAULT_TOPIC_PREFIX)
QUERIES = TOPICS.question("app", "")
RESPONSES = TOPICS.answer("app", "")


class FaultyLink(InMemoryConnection):
    """The connection of one worker or operator. It works until a test changes that."""

    def __init__(self, address: BrokerAddress, client_id: str, will: Publish | None = None) -> None:
        super().__init__(address, client_id, will)
        self.queries_to_lose = 0.0
        self.requests_until_cut = math.inf
        """How many more pushes and queries get through. The link is cut in place of the next one."""
        self.responses = 0
        """How many responses to queries have reached the broker."""
        self.is_cut = False
        self._may_run = threading.Event()
        self._may_run.set()

    @property
    def is_frozen(self) -> bool:
        return not self._may_run.is_set()

    @property
    def is_waiting(self) -> bool:
        return self.is_frozen or super().is_waiting

    def freeze(self) -> None:
        """Stop an idle client, as SIGSTOP would. The broker notices nothing, and queues its messages."""
        self._may_run.clear()

    def thaw(self) -> None:
        with self._changed:
            self._may_run.set()
            self.wake()

    def cut(self) -> None:
        """Let nothing more through in either direction. The broker publishes the last will when the client closes."""
        self.is_cut = True

    def poll(self, timeout_s: float) -> list[Event]:
        events = super().poll(timeout_s)
        self._may_run.wait()
        return events

    def deliver(self, event: Event) -> None:
        if self.is_cut:
            return
        if self.queries_to_lose and isinstance(event, Received) and event.topic.startswith(QUERIES):
            self.queries_to_lose -= 1
            return
        super().deliver(event)

    def subscribe(self, topics: Sequence[str], *, skip_own: bool = False) -> None:
        if not self.is_cut:
            super().subscribe(topics, skip_own=skip_own)

    def publish(self, topic: str, payload: bytes, *, retain: bool = True, expiry_s: int = 0) -> None:
        if topic.startswith(QUERIES) or TOPICS.parse_journal(topic):
            if not self.requests_until_cut:
                self.cut()
            self.requests_until_cut -= 1
        if self.is_cut:
            return
        if topic.startswith(RESPONSES):
            self.responses += 1
        super().publish(topic, payload, retain=retain, expiry_s=expiry_s)

    def close(self) -> None:
        if self.is_cut:
            self.abandon()
        else:
            super().close()


@contextmanager
def faulty_links(fleet: InMemoryFleet) -> Iterator[None]:
    """Give a `FaultyLink` to each worker and operator that connects to an open fleet inside the block."""
    url = fleet.config.broker
    with use_runtime(url, replace(resolve_runtime(url), transport=FaultyLink)):
        yield


def newest_link(fleet: InMemoryFleet) -> FaultyLink:
    """Return the link of the worker or operator that has connected last."""
    link = fleet.broker.connections[-1]
    assert isinstance(link, FaultyLink)
    return link

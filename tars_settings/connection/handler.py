"""The process that a client connects, as the client sees it."""

import math
import time
from collections.abc import Callable, Collection, Iterable
from threading import Thread

from tars_settings.connection.transport import Transport
from tars_settings.protocol.events import Publish, Received, Subscribed

RETRY_S = 60.0
"""When to subscribe again to topics that the broker has denied."""


class ClientHandler:
    """The part of a process that a client works for. All methods are called on the client's thread."""

    continues_after_fork = True
    """Whether a forked child also needs the client."""

    turn = 0
    """How many other processes of this host report before this one."""

    @property
    def helper(self) -> Thread | None:
        """A thread of the delegate that must end before the process forks."""
        return None

    def subscriptions(self) -> Collection[str]:
        """Return the topics whose messages `receive` gets. This is called after all events."""
        return ()

    def own_topics(self) -> Collection[str]:
        """Return more topics, on which `receive` gets only what others publish."""
        return ()

    def optional_topics(self) -> Collection[str]:
        """Return topics that this process can do without: some brokers end a session that may not read a topic."""
        return ()

    def last_will(self) -> Publish | None:
        """Return what the broker publishes if this process disappears."""
        return None

    def update_settings(self) -> None:
        """Compute the settings again, because journals changed."""

    def save(self) -> None:
        """Store what this process needs to start without the network. Raises StorageError."""

    def receive(self, message: Received) -> None:
        """Take a message that is not for the peer."""

    def announcements(self) -> Iterable[Publish]:
        """Return the messages to publish now. This is called after all events."""
        return ()

    def farewell(self) -> Iterable[Publish]:
        """Return the messages to publish before the connection is closed."""
        return ()

    def release(self) -> None:
        """Give back what belongs to this process. This is the last call."""

    def restart_after_fork(self) -> None:
        """Get ready to work in a forked child. This is called on the thread that forked."""


class Subscriptions:
    """One connection to the broker, and what a delegate has subscribed to."""

    def __init__(self, connection: Transport) -> None:
        self.connection = connection
        self.started_s = time.monotonic()
        self.denied: dict[str, str] = {}
        """Topics of the delegate that the broker does not let it read, with what to do."""
        self._subscriptions: set[str] = set()
        self._retry_s = math.inf

    def subscribe(self, delegate: ClientHandler, may_read: Callable[[str], bool]) -> None:
        """Subscribe to all topics that the delegate needs now."""
        if time.monotonic() > self._retry_s:  # The access rules may be repaired by now.
            self._retry_s = math.inf
            self._subscriptions -= self.denied.keys()
        needed, own = delegate.subscriptions(), delegate.own_topics()
        optional = filter(may_read, delegate.optional_topics())
        for wanted, skip_own in ((needed, False), (own, True), (optional, False)):
            if topics := set(wanted) - self._subscriptions:
                self._subscriptions |= topics
                self.connection.subscribe(sorted(topics), skip_own=skip_own)

    def receive(self, answer: Subscribed) -> None:
        """Remember which subscriptions the broker denies."""
        for topic in self._subscriptions.intersection(answer.topics):
            self.denied.pop(topic, None)
            if topic in answer.denied:
                self.denied[topic] = answer.advice
                self._retry_s = time.monotonic() + RETRY_S

    def publish(self, messages: Iterable[Publish]) -> None:
        """Publish messages of the delegate and of other threads."""
        for message in messages:
            self.connection.publish(message.topic, message.payload, retain=message.retain)

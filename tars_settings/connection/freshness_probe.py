"""The freshness probe: proof that a server returns a message that was retained just now (PROTOCOL rule R7).

A cluster node can forward live messages while its retained messages stay frozen. Reading from such a node succeeds, so
only a write to a new topic reveals the fault. If that write is forwarded live but not retained, the server is stale. If
it is not even forwarded, the write was probably denied.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from enum import Enum
from secrets import token_hex

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.runtime import Runtime
from tars_settings.connection.transport import Transport
from tars_settings.errors import BrokerError, LoginRefusedError
from tars_settings.logs import GuardedLogger
from tars_settings.protocol.events import Disconnected, Publish, PublishDenied, Received, Subscribed
from tars_settings.protocol.names import Topics

PAYLOAD = b"probe"
TIMEOUT_S = 4.0
"""How long the server may take to accept the session, or to acknowledge a subscription."""
PAUSES_S = (0.02, 0.08, 0.4, 0.5, 0.5)
"""The wait after each attempt to read the probe back.

One attempt is not enough, because a cluster acknowledges a message before all of its nodes have stored it.
"""

_log = GuardedLogger("tars_settings.probe")


class ProbeResult(Enum):
    """What a server did with a probe."""

    FRESH = "fresh"
    """It returned the probe as a retained message."""
    STALE = "stale"
    """It delivered the probe live, but does not return it as a retained message."""
    ABSENT = "absent"
    """It never delivered the probe: the ACLs deny the topic, or the probe was published on an unrelated server."""


class _DroppedError(BrokerError):
    """The server closed the session."""


class ProbeSession:
    """A short session that watches one probe topic."""

    def __init__(self, connection: Transport, topic: str) -> None:
        self._connection = connection
        self._topic = topic
        self._verdict = ProbeResult.ABSENT
        self._is_denied = self._is_acknowledged = False

    def subscribe(self) -> None:
        """Request the topic, and block until the server acknowledges. Raises BrokerError."""
        self._is_acknowledged = False
        self._connection.subscribe([self._topic])
        if not self._wait(lambda: self._is_acknowledged, TIMEOUT_S):
            raise BrokerError(f"{self._connection.server} is not responding")

    @contextmanager
    def published(self) -> Iterator[None]:
        """Keep the probe retained inside the block."""
        self._connection.publish(self._topic, PAYLOAD)
        try:
            yield
        finally:
            self._connection.publish(self._topic, b"")

    def read(self) -> ProbeResult:
        """Block until the server returns the retained probe, or has had enough time to. Raises BrokerError."""
        for pause_s in PAUSES_S:
            self.subscribe()
            if self._wait(lambda: self._is_denied or self._verdict is ProbeResult.FRESH, pause_s):
                break
        return self._verdict

    def _wait(self, is_done: Callable[[], bool], timeout_s: float) -> bool:
        end_s = time.monotonic() + timeout_s
        while not is_done() and (remaining_s := end_s - time.monotonic()) > 0:
            for event in self._connection.poll(remaining_s):
                match event:
                    case Received(topic, payload, retained) if (topic, payload) == (self._topic, PAYLOAD):
                        is_fresh = retained or self._verdict is ProbeResult.FRESH
                        self._verdict = ProbeResult.FRESH if is_fresh else ProbeResult.STALE
                    case Subscribed(denied=denied):
                        self._is_acknowledged = True
                        self._is_denied |= bool(denied)
                    case PublishDenied():
                        self._is_denied = True
                    case Disconnected(reason):
                        raise _DroppedError(f"{self._connection.server} closed the connection: {reason}")
        return is_done()


@contextmanager
def watch(server: BrokerAddress, runtime: Runtime, topic: str, *, is_publisher: bool) -> Iterator[ProbeSession]:
    """Yield a session that is subscribed to a probe topic. Raises BrokerError.

    A publisher's will deletes the probe, so that a killed process leaves nothing behind.
    """
    will = Publish(topic, b"") if is_publisher else None
    with closing(runtime.transport(server, f"probe-{token_hex(8)}", will)) as connection:
        connection.open(TIMEOUT_S)
        session = ProbeSession(connection, topic)
        session.subscribe()
        yield session


def new_topic(topics: Topics, scope: str) -> str:
    """Return a probe topic that has never been used."""
    return topics.probe(scope, token_hex(16))


def probe(server: BrokerAddress, runtime: Runtime, topics: Topics, scope: str) -> ProbeResult:
    """Retain a message on a new topic of one server, read it back and delete it.

    Raises BrokerError if the server is unreachable or stops responding.
    """
    # Some brokers deny a topic by dropping the connection or refusing the login. A connection can also drop by chance,
    # so try twice before concluding that the topic is denied.
    for _ in range(2):
        try:
            with watch(server, runtime, new_topic(topics, scope), is_publisher=True) as session, session.published():
                return session.read()
        except _DroppedError, LoginRefusedError:
            continue
    return ProbeResult.ABSENT


def describe_stale(server: BrokerAddress) -> str:
    """Return the message for a stale server."""
    return (
        f"{server} is stale: it forwards new messages, but does not return them as retained messages. "
        "If a node of its cluster is down, bring that node back or restart this server"
    )


def describe_unchecked(server: BrokerAddress, topics: Topics) -> str:
    """Return the message for a server that never delivered the probe."""
    return (
        f"cannot check whether {server} is stale, so values may be outdated. "
        f"Let this broker user read and write {topics.probe('+', '+')}"
    )


class FreshnessGuard:
    """Keeps one client away from stale servers.

    It probes only if the broker has several servers, and the session uses MQTT 3.1.1. A probe doubles the round trips
    of a command, and the one broker that is known to go stale, NATS, does not support MQTT 5.
    """

    def __init__(self, runtime: Runtime, topics: Topics, scopes: Callable[[], Iterable[str]]) -> None:
        """*scopes* returns the scopes in which the broker's ACLs are likely to allow a probe, best first."""
        self._runtime = runtime
        self._topics = topics
        self._scopes = scopes
        self._allowed = ""
        """The scope in which a probe was last delivered."""
        self._has_warned = False
        self.has_probed = False
        """Whether a probe has started, which shows that a server is reachable."""
        self.unchecked: BrokerAddress | None = None
        """The server of the latest check, if it denied every probe."""

    def check(self, session: Transport, scopes: Iterable[str] = ()) -> None:
        """Block while probing a session's server, in *scopes* if given. Raises BrokerError if it is stale or silent."""
        server = session.server
        if not (server.is_one_of_several and session.is_mqtt_3):
            self.unchecked = None
            return
        self.has_probed = True
        for scope in dict.fromkeys((*filter(None, [self._allowed]), *(scopes or self._scopes()))):
            verdict = probe(server, self._runtime, self._topics, scope)
            if verdict is not ProbeResult.ABSENT:
                self._allowed, self.unchecked = scope, None
                if verdict is ProbeResult.STALE:
                    raise BrokerError(describe_stale(server))
                return
            # An earlier probe in this scope (`_allowed`) was delivered, and all servers share their ACLs. So this probe
            # was not denied: the server has lost it.
            if scope == self._allowed:
                raise BrokerError(f"{server} does not deliver new messages: check its log")
        self.unchecked = server

    def warn_if_unchecked(self) -> None:
        """Log a warning, at most once, if the latest check was denied."""
        if (server := self.unchecked) and not self._has_warned:
            self._has_warned = True
            _log.warning("%s", describe_unchecked(server, self._topics))

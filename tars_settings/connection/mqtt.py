"""The connection to the MQTT broker. Only this package imports paho."""

import contextlib
import encodings.idna  # noqa: F401  # Otherwise the first connection imports it, perhaps while the process forks.
import selectors
import socket
import ssl
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from paho.mqtt.client import Client, MQTTMessage, MQTTv5, MQTTv311
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.subscribeoptions import SubscribeOptions

from tars_settings.connection.address import BrokerAddress, tls_context
from tars_settings.connection.paho_compat import OldClient, create_client
from tars_settings.connection.problems import explain
from tars_settings.errors import BrokerError, LoginRefusedError
from tars_settings.limits import MAX_PACKET_BYTES
from tars_settings.protocol.events import Connected, Disconnected, Event, Publish, PublishDenied, Received, Subscribed

if TYPE_CHECKING:  # paho-mqtt 1.6 does not have them
    from paho.mqtt.client import DisconnectFlags
    from paho.mqtt.reasoncodes import ReasonCode

KEEPALIVE_S = 30
FIRST_TIMEOUT_S = 0.25
"""How long to wait for an address of the host before the next one is tried."""
FIRST_FAILURE = 0x80
QUOTA_EXCEEDED = 0x97
LIMITS_EXCEEDED = (0x93, 0x95, 0x96, QUOTA_EXCEEDED)
"""Reason codes of MQTT 5 that are not about access rules."""
RAISE_LIMIT = "Raise this limit of the broker"
MAX_PACKETS_PER_POLL = 2000
MAX_UNCONFIRMED = 20
"""The messages that are on their way to the broker at the same time, unless it allows fewer."""
CLOSE_TIMEOUT_S = 0.1
MQTT_MAX_PACKET_BYTES = 268_435_455
MQTT_OVERHEAD_BYTES = 10
"""The size of a packet without the topic and the payload of its message."""

# `poll` can wait for descriptors above 1023. Windows has neither `poll` nor this limit.
_Selector: type[selectors.BaseSelector] = getattr(selectors, "PollSelector", selectors.SelectSelector)
_TCP = (socket.AF_INET, socket.AF_INET6)
_mqtt_3_brokers: set[BrokerAddress] = set()
"""Brokers that accepted only MQTT 3.1.1 when this process connected the last time."""


class Connection:
    """One session with a broker, from `open()` to `close()`. It cannot be opened again.

    All methods belong to one thread, except `wake()`. MQTT 5 is used if the broker supports it, otherwise 3.1.1.
    """

    _limits: Properties | None = None
    """The limits that the broker named when it accepted the session."""

    def __init__(self, address: BrokerAddress, client_id: str, will: Publish | None = None) -> None:
        self._address = address
        self._client_id = client_id
        self._will = will
        self._tls: ssl.SSLContext | None
        self._version: int
        self._client: Client
        self._socket: Any = None  # a socket, or paho's wrapper for websockets
        self._selector: selectors.BaseSelector
        self._is_open = False
        self._answer: ReasonCode | None = None
        self.denied: dict[str, str] = {}
        """Topics to which the broker does not let this process publish, with the reason and what to do."""
        self._events: list[Event] = []
        self._subscriptions: dict[int, tuple[str, ...]] = {}  # by packet id, until the broker answers
        self._publishes: dict[int, str] = {}
        self._waiting: deque[Publish] = deque()
        self._wake_receiver, self._wake_sender = socket.socketpair()
        self._wake_receiver.setblocking(False)
        self._wake_sender.setblocking(False)

    def open(self, timeout_s: float) -> None:
        """Connect, and wait until the broker accepts the session. The first `poll()` then returns `Connected`.

        Each address of the host has *timeout_s* to accept the connection, and then the broker has as long to answer.
        Raises BrokerError if that fails. The DNS lookup has no time limit.
        """
        try:
            self._tls = tls_context(self._address) if self._address.is_encrypted else None
            if self._address not in _mqtt_3_brokers:
                try:
                    return self._connect(MQTTv5, timeout_s)
                except _NoAnswerError:
                    self._socket.close()
            # If this fails too, the next connection tries MQTT 5 again: the broker may only have been busy.
            _mqtt_3_brokers.discard(self._address)
            self._connect(MQTTv311, timeout_s)
            _mqtt_3_brokers.add(self._address)
        except BaseException:
            self.abandon()
            raise

    def poll(self, timeout_s: float) -> list[Event]:
        """Wait for events and return all that have arrived, or an empty list after *timeout_s* or `wake()`.

        The last event is `Disconnected`. After that, an empty list is returned at once.
        """
        self._process(timeout_s)
        events, self._events = self._events, []
        return events

    def wake(self) -> None:
        """Make `poll()` return at once. Any thread may call this."""
        with contextlib.suppress(OSError):  # the connection is closed, or many calls are waiting
            self._wake_sender.send(b"\0")

    def subscribe(self, topics: Sequence[str], *, skip_own: bool = False) -> None:
        """Subscribe to *topics* in one packet. The broker sends their retained messages, even if it did so before.

        With *skip_own*, it sends no messages of this session. MQTT 3.1.1 cannot do that, so nothing is subscribed.
        """
        if skip_own and self._version == MQTTv311:
            return
        # With QoS 1, a cluster of NATS servers keeps and replicates state for each subscription of each worker.
        subscriptions: Any = [(topic, SubscribeOptions(noLocal=True) if skip_own else 0) for topic in topics]
        _, packet_id = self._client.subscribe(subscriptions)
        if packet_id is not None:
            self._subscriptions[packet_id] = tuple(topics)

    def publish(self, topic: str, payload: bytes, *, retain: bool = True) -> None:
        """Publish a retained message with QoS 1, or one that the broker forwards and forgets."""
        if not self._is_open:
            return
        if not retain:
            self._client.publish(topic, payload)
            return
        if len(payload) > self.max_payload_bytes(topic):  # the broker would end the session
            self._deny(topic, f"the broker accepts at most {self._max_packet_bytes} bytes", RAISE_LIMIT)
        else:
            self._waiting.append(Publish(topic, payload))
            self._send_waiting()

    def max_payload_bytes(self, topic: str) -> int:
        """Return the size of the largest message that the broker accepts on a topic."""
        return self._max_packet_bytes - len(topic.encode()) - MQTT_OVERHEAD_BYTES

    @property
    def _max_packet_bytes(self) -> int:
        return getattr(self._limits, "MaximumPacketSize", MQTT_MAX_PACKET_BYTES)

    @property
    def unanswered(self) -> list[str]:
        """The topics of subscriptions that the broker has not answered."""
        return list(dict.fromkeys(topic for topics in self._subscriptions.values() for topic in topics))

    def close(self) -> None:
        """End the session in order: the broker does not publish the will.

        Before that, wait up to 0.1 s until the broker has confirmed all published messages.
        """
        end_s = time.monotonic() + CLOSE_TIMEOUT_S
        while self._is_open and (self._publishes or self._waiting) and time.monotonic() < end_s:
            self.poll(0.005)  # A confirmation is not an event, so a longer call would wait in vain.
        if self._is_open:
            self._run(self._client.disconnect)
        self.abandon()

    def abandon(self) -> None:
        """Close all descriptors without a message to the broker. In a forked child, the parent's session goes on."""
        self._is_open = False
        if self._socket is not None:
            self._socket.close()
        self._wake_receiver.close()
        self._wake_sender.close()

    def _send_waiting(self) -> None:
        """Send messages, but not more than the broker accepts before it confirms them. It would end the session."""
        limit = min(MAX_UNCONFIRMED, getattr(self._limits, "ReceiveMaximum", MAX_UNCONFIRMED))
        while self._waiting and len(self._publishes) < limit:
            message = self._waiting.popleft()
            packet_id = self._client.publish(message.topic, message.payload, qos=1, retain=True).mid
            self._publishes[packet_id] = message.topic

    def _connect(self, version: int, timeout_s: float) -> None:
        self._events, self._answer = [], None
        self._version = version
        steps = 1 + self._address.is_encrypted + self._address.is_websocket  # paho allows the full time for each
        error = self._start_session(min(FIRST_TIMEOUT_S * steps, timeout_s / steps))
        if error and not isinstance(error, socket.gaierror | ssl.SSLError):
            error = self._start_session(timeout_s / steps)  # No address of the host answers so soon.
        if error:
            raise BrokerError(f"cannot connect to {self._address}: {explain(error)}") from error
        # Brokers that know MQTT 5 answer soon, and others may never do.
        end_s = time.monotonic() + (timeout_s / 2 if version == MQTTv5 else timeout_s)
        while self._is_open and self._answer is None and (left_s := end_s - time.monotonic()) > 0:
            self._process(left_s)
        self._check_answer()

    def _start_session(self, step_timeout_s: float) -> Exception | None:
        """Connect to the first address of the host that answers in time, or return the error."""
        client = self._client = self._new_client()
        client.connect_timeout = step_timeout_s
        properties = None
        if self._version == MQTTv5:
            properties = Properties(PacketTypes.CONNECT)  # type: ignore[no-untyped-call]
            properties.MaximumPacketSize = MAX_PACKET_BYTES
        try:
            client.connect(self._address.host, self._address.port or 1, KEEPALIVE_S, properties=properties)
        except Exception as error:  # paho raises many types of errors if it cannot read the server's answer.
            return error.with_traceback(None)  # Otherwise the error would keep paho's socket open.
        return None

    def _check_answer(self) -> None:
        """Raise BrokerError unless the broker accepted the session and can store messages."""
        prefix = f"cannot connect to {self._address}"
        if self._answer is None and self._is_open:
            raise _NoAnswerError(f"{prefix}: the server does not answer. Check that it is an MQTT broker, and its log")
        if self._answer is None:
            need = "a client certificate (?cert=FILE&key=FILE)" if self._address.is_encrypted else "mqtts:// or ws://"
            raise _NoAnswerError(
                f"{prefix}: the server closes the connection at once. If it is a proxy, the broker behind it may be "
                f"down. Otherwise it has too many connections, or needs {need}"
            )
        if self._answer.value >= FIRST_FAILURE:
            advice = _REFUSALS.get(self._answer.value, "The broker's log may say why")
            raise _REFUSAL_ERRORS.get(self._answer.value, BrokerError)(
                f"{prefix}: the broker answers '{self._answer}'. {advice}"
            )
        if 0 in (getattr(self._limits, "RetainAvailable", 1), getattr(self._limits, "MaximumQoS", 1)):
            raise BrokerError(f"{prefix}: the broker has retained messages or QoS 1 disabled. Enable them")

    def _new_client(self) -> Client:
        address = self._address
        transport = "unix" if address.scheme == "mqtt+unix" else "websockets" if address.is_websocket else "tcp"
        client = create_client(self._client_id, self._version, transport)
        client.username_pw_set(address.username, address.password)
        client.ws_set_options(address.path)
        if self._tls:
            client.tls_set_context(self._tls)
        if self._will:
            client.will_set(self._will.topic, self._will.payload, qos=1, retain=True)
        client.on_socket_open = self._on_socket_open
        client.on_connect = self._on_connect
        client.on_disconnect = self._on_disconnect
        client.on_message = self._on_message
        client.on_subscribe = self._on_subscribe
        client.on_publish = self._on_publish
        if isinstance(client, OldClient):
            client.translate_callbacks()
        return client

    def _process(self, timeout_s: float) -> None:
        """Read and write until there are events and nothing more to read, or until *timeout_s* or `wake()`."""
        end_s = time.monotonic() + timeout_s
        for _ in range(MAX_PACKETS_PER_POLL):
            if not self._is_open:
                return
            # At least once a second, paho must check if a ping is due.
            wait_s = 0 if self._events else min(1, max(0, end_s - time.monotonic()))
            readable, writable, woken = self._wait(wait_s)
            if woken:
                end_s = 0
            if readable:
                self._run(self._client.loop_read)  # about one packet
            if writable:
                self._run(self._client.loop_write)
            self._run(self._client.loop_misc)
            if not (readable or writable) and (self._events or time.monotonic() >= end_s):
                return

    def _wait(self, timeout_s: float) -> tuple[bool, bool, bool]:
        """Wait for the socket or `wake()`. Return whether there is something to read, room to write, or a `wake()`."""
        _acknowledge_at_once(self._socket)
        # Bytes that TLS has decrypted already are invisible to the system.
        has_decrypted = getattr(self._socket, "pending", int)() > 0
        write = selectors.EVENT_WRITE if self._client.want_write() else 0
        self._selector.modify(self._socket, selectors.EVENT_READ | write)
        ready = {key.fileobj: events for key, events in self._selector.select(0 if has_decrypted else timeout_s)}
        woken = self._wake_receiver in ready
        if woken:
            self._wake_receiver.recv(4096)
        events = ready.get(self._socket, 0)
        return has_decrypted or bool(events & selectors.EVENT_READ), bool(events & selectors.EVENT_WRITE), woken

    def _run(self, step: Callable[[], object]) -> None:
        """Call a function of paho. It raises many types of errors if the broker sends malformed packets."""
        if self._is_open:
            try:
                step()
            except Exception as error:
                self._end(f"the broker sent a malformed packet ({type(error).__name__})")

    def _end(self, reason: str) -> None:
        if self._is_open:
            self._is_open = False
            self._socket.close()
            self._events.append(Disconnected(reason))

    def _on_socket_open(self, _client: Client, _data: object, connection: Any) -> None:
        self._socket = connection
        self._selector = _Selector()
        for source in (self._wake_receiver, connection):
            self._selector.register(source, selectors.EVENT_READ)
        self._is_open = True
        borrowed = socket.socket(fileno=connection.fileno())  # paho's wrapper has no setsockopt()
        if borrowed.family in _TCP:
            borrowed.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        borrowed.detach()
        _acknowledge_at_once(connection)

    def _on_connect(
        self, _client: Client, _data: object, _flags: object, answer: "ReasonCode", limits: Properties | None
    ) -> None:
        self._answer, self._limits = answer, limits
        self._events.append(Connected())

    def _on_disconnect(
        self, _client: Client, _data: object, flags: "DisconnectFlags", reason: "ReasonCode", _properties: object
    ) -> None:
        if flags.is_disconnect_packet_from_server:
            is_limit = reason.value in LIMITS_EXCEEDED
            advice = f". {RAISE_LIMIT}" if is_limit else self._describe_requests()
            self._end(f"the broker ended the session: {reason}{advice}")
        else:
            self._end(_LOST.get(str(reason), f"the connection was lost{self._describe_requests()}"))

    def _describe_requests(self) -> str:
        """Return likely reasons: what the broker did not answer, because some end the session if they deny a topic."""
        requests = {"read": self.unanswered, "write to": dict.fromkeys(self._publishes.values())}
        texts = [f"{verb} {', '.join(topics)}" for verb, topics in requests.items() if topics]
        if texts:
            return f". If this repeats, let this user {' and '.join(texts)}"
        return ". If this repeats, look for a proxy with a time limit, or a broker that gives a login one client id"

    def _on_message(self, _client: Client, _data: object, message: MQTTMessage) -> None:
        if len(message.payload) <= MAX_PACKET_BYTES:  # MQTT 3.1.1 brokers do not know the limit
            self._events.append(Received(message.topic, bytes(message.payload), message.retain))

    def _on_subscribe(
        self, _client: Client, _data: object, packet_id: int, answers: "Sequence[ReasonCode]", _properties: object
    ) -> None:
        topics = self._subscriptions.pop(packet_id)
        denied = tuple(topic for topic, answer in zip(topics, answers, strict=True) if answer.value >= FIRST_FAILURE)
        if any(answer.value == QUOTA_EXCEEDED for answer in answers):
            self._events.append(Subscribed(topics, denied, "let each client have more subscriptions"))
        else:
            self._events.append(Subscribed(topics, denied))

    def _on_publish(
        self, _client: Client, _data: object, packet_id: int, answer: "ReasonCode", _properties: object
    ) -> None:
        if packet_id not in self._publishes:
            return  # The message was not retained, so nothing waits for it.
        topic = self._publishes.pop(packet_id)
        if answer.value >= FIRST_FAILURE:
            is_limit = answer.value in LIMITS_EXCEEDED
            self._deny(topic, str(answer), RAISE_LIMIT if is_limit else "Let this user write to it")
        elif self.denied.pop(topic, ""):
            self.wake()  # so that the problem is not reported any more
        self._send_waiting()

    def _deny(self, topic: str, reason: str, advice: str) -> None:
        self.denied[topic] = f"{reason}. {advice}"
        self._events.append(PublishDenied(topic, reason))


class _NoAnswerError(BrokerError):
    """The broker may not support this version of MQTT: it refuses the version, or does not answer."""


def _acknowledge_at_once(connection: Any) -> None:
    """Stop Linux from delaying TCP acknowledgements, until it does so again.

    mosquitto waits for them before it sends the next small packet: 40 ms after each subscription.
    """
    if hasattr(socket, "TCP_QUICKACK") and isinstance(connection, socket.socket) and connection.family in _TCP:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)


_REFUSALS = {
    0x86: "Check user name and password in the address",
    0x87: "Check user name and password in the address, and what the broker allows this user",
    0x88: "Try again later",
    0x89: "Try again later",
}
"""Advice by reason code of MQTT 5."""

_REFUSAL_ERRORS: dict[int, type[BrokerError]] = {
    0x84: _NoAnswerError,  # unsupported version of MQTT
    0x86: LoginRefusedError,
    0x87: LoginRefusedError,
}

_LOST = {
    "Keep alive timeout": "the broker does not answer any more",
    "Protocol error": "the broker sent a malformed packet",
}
"""Why a connection was lost, by paho's reason."""

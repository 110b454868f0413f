"""Clients of paho-mqtt that behave alike with version 1.6 and 2.

Other MQTT libraries in the same program may need version 1.6.
"""

import socket
from collections.abc import Mapping
from types import MappingProxyType, SimpleNamespace
from typing import Any

from paho.mqtt import client as paho
from paho.mqtt import reasoncodes
from paho.mqtt.client import Client
from paho.mqtt.packettypes import PacketTypes


def create_client(client_id: str, version: int, transport: str) -> Client:
    """Return a client whose callbacks get the arguments of version 2, after `translate_callbacks()`."""
    options: Any = {"protocol": version, "transport": transport, "reconnect_on_failure": False}
    if hasattr(paho, "CallbackAPIVersion"):
        return Client(paho.CallbackAPIVersion.VERSION2, client_id, **options)
    if transport == "unix":
        options["transport"] = "tcp"  # until the socket is opened
    return OldClient(client_id, **options)  # type: ignore[arg-type]


class OldClient(Client):
    """The client of paho-mqtt 1.6.1. That is the last release before 2, so its private methods stay as they are."""

    connect_timeout: float
    _keepalive: Any
    _ping_s: int

    def translate_callbacks(self) -> None:
        """Call the callbacks, which must be set already, with the arguments of version 2."""
        callbacks: Any = self
        on_connect, on_disconnect = callbacks.on_connect, callbacks.on_disconnect
        on_subscribe, on_publish = callbacks.on_subscribe, callbacks.on_publish

        def connected(client: Client, data: object, flags: object, answer: Any, properties: object = None) -> None:
            self._keepalive = getattr(properties, "ServerKeepAlive", self._keepalive)
            on_connect(client, data, flags, _reason(PacketTypes.CONNACK, answer, _REFUSALS), properties)

        def disconnected(client: Client, data: object, reason: Any, properties: object = None) -> None:
            flags = SimpleNamespace(is_disconnect_packet_from_server=not isinstance(reason, int))
            on_disconnect(client, data, flags, _reason(PacketTypes.DISCONNECT, reason, _ERRORS), properties)

        def subscribed(client: Client, data: object, packet_id: int, answers: Any, properties: object = None) -> None:
            on_subscribe(client, data, packet_id, [_reason(PacketTypes.SUBACK, it) for it in answers], properties)

        def published(client: Client, data: object, packet_id: int) -> None:
            answer = self._in_packet["packet"][2:3] or b"\0"
            on_publish(client, data, packet_id, _reason(PacketTypes.PUBACK, answer[0]), None)

        callbacks.on_connect, callbacks.on_disconnect = connected, disconnected
        callbacks.on_subscribe, callbacks.on_publish = subscribed, published

    def _handle_disconnect(self) -> Any:
        """Take the broker's reason also from a short packet, which paho 1.6 ignores."""
        reason = self._in_packet["packet"][:1] or b"\0"
        self._loop_rc_handle(_reason(PacketTypes.DISCONNECT, reason[0]))
        return 0

    def _create_socket_connection(self) -> socket.socket:
        # Until the session begins, paho 1.6 waits for answers as long as for a ping.
        self._ping_s, self._keepalive = self._keepalive, self.connect_timeout
        self._connect_timeout = self.connect_timeout
        if not self._host.startswith("/"):
            return super()._create_socket_connection()
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(self._host)
        return connection

    def _send_connect(self, _keepalive: float) -> Any:
        self._keepalive = self._ping_s
        return super()._send_connect(self._ping_s)


def _reason(packet_type: int, answer: Any, meanings: Mapping[int, int] = MappingProxyType({})) -> Any:
    if not isinstance(answer, int):
        return answer
    codes: Any = reasoncodes.ReasonCodes
    return codes(packet_type, identifier=meanings.get(answer, answer))


_REFUSALS = {1: 0x84, 2: 0x85, 3: 0x88, 4: 0x86, 5: 0x87}
"""Answers of an MQTT 3.1.1 broker, with the reason codes of MQTT 5 that mean the same."""

_ERRORS = {**dict.fromkeys(range(0x80), 0x80), paho.MQTT_ERR_KEEPALIVE: 0x8D, paho.MQTT_ERR_PROTOCOL: 0x82}
"""Paho's errors, likewise."""

"""Thousands of simulated workers. They share one connection, validate nothing and answer no pre-flight queries."""

import socket
import time

from paho.mqtt.client import Client, MQTTMessage
from paho.mqtt.enums import CallbackAPIVersion

from benchmarks.systems import TOPICS, TarsSettings
from tars_settings.protocol.status import Status, encode_status, hash_schema
from tars_settings.settings.schema_builder import encode_schema
from tests.support.servers import packet

BROKER_OPTIONS = ["max_queued_messages 100000"]
"""By default, mosquitto drops messages once 1,000 are queued for a client."""
CONNECT, RETAINED_PUBLISH = 0x10, 0x33
ACK_BYTES = 4
BATCH = 500


class Crowd:
    """The workers of one service. The broker retains their schema and statuses once the constructor returns."""

    def __init__(self, system: TarsSettings, service: str, size: int) -> None:
        self._broker, self._service = system.broker, service
        self._topics = [TOPICS.status(service, f"g{n:05}") for n in range(size)]
        self._journals = [TOPICS.journal(service, writer.key_id) for writer in system.fleet.writers]
        self._store = system.open_store(service)
        for topic in self._journals:
            self._store.load(self._broker.retained(topic))
        schema = encode_schema(system.model)
        self._schema_hash = hash_schema(schema)
        topic = TOPICS.schema(service, self._schema_hash)
        self._broker.publish(topic, self._store.cipher.encrypt(topic, schema))
        self._report()

    def acknowledge_pushes(self) -> None:
        """Publish every worker's status after each push, until the process is killed."""

        def receive(_client: Client, _data: object, message: MQTTMessage) -> None:
            before = self._journal_ids()
            self._store.add(message.topic, message.payload)
            if self._journal_ids() != before:
                self._report()

        client = Client(CallbackAPIVersion.VERSION2)
        client.on_message = receive
        client.connect("127.0.0.1", self._broker.port, keepalive=600)
        client.subscribe([(topic, 1) for topic in self._journals])
        client.loop_forever()

    def _journal_ids(self) -> tuple[str, ...]:
        return tuple(self._store.journal_ids([self._service]))

    def _report(self) -> None:
        status = Status("ready", int(time.time()), trust=1, journals=self._journal_ids(), schemas=(self._schema_hash,))
        content = encode_status(status)
        connection = socket.create_connection(("127.0.0.1", self._broker.port))
        with connection, connection.makefile("rb") as acks:
            connection.sendall(packet(CONNECT, b"\0\4MQTT\4\2\0\0\0\0"))
            acks.read(ACK_BYTES)
            for start in range(0, len(self._topics), BATCH):
                batch = enumerate(self._topics[start : start + BATCH], 1)
                packets = [self._encode_publish(topic, content, packet_id) for packet_id, topic in batch]
                connection.sendall(b"".join(packets))
                assert len(acks.read(ACK_BYTES * len(packets))) == ACK_BYTES * len(packets), "the broker disconnected"

    def _encode_publish(self, topic: str, content: bytes, packet_id: int) -> bytes:
        header = len(topic).to_bytes(2) + topic.encode() + packet_id.to_bytes(2)
        return packet(RETAINED_PUBLISH, header + self._store.cipher.encrypt(topic, content))

"""Thousands of simulated workers. They share one connection, publish a real worker's status and validate nothing."""

import socket
import time
from contextlib import closing
from secrets import token_hex
from typing import NamedTuple

from msgspec.structs import replace
from paho.mqtt.client import Client, MQTTMessage
from paho.mqtt.enums import CallbackAPIVersion

from benchmarks.settings_classes import OVERRIDDEN_KEY
from benchmarks.systems import TOPICS, TarsSettings
from benchmarks.workload import SERVICE, Workers
from tars_settings.protocol.query import Answer, parse_query, seal_answer
from tars_settings.protocol.status import Shadow, Status, encode_status, parse_status
from tests.support.servers import packet
from tests.support.waiting import wait_until

BROKER_OPTIONS = ["max_queued_messages 100000"]
"""By default, mosquitto drops messages once 1,000 are queued for a client."""
OVERRIDE_EVERY = 10
CONNECT, RETAINED_PUBLISH = 0x10, 0x33
ACK_BYTES = 4
BATCH = 500


class Template(NamedTuple):
    """What a real worker with an override has published."""

    status: Status
    schema: bytes


class Member(NamedTuple):
    """What distinguishes one simulated worker from the others."""

    name: str
    run: str
    own_journals: tuple[str, ...] = ()
    shadowed: tuple[Shadow, ...] = ()


def record_template(system: TarsSettings) -> Template:
    """Run a real worker with an override, and remove its traces from the broker. Call it before operators connect."""
    scope, status_topic = f"{SERVICE}@template0", TOPICS.status(SERVICE, "template0")
    cipher = system.seed(scope, [{OVERRIDDEN_KEY: 2}]).cipher

    def read(topic: str) -> bytes:
        return cipher.decrypt(topic, system.broker.retained(topic).get(topic, b"")) or b""

    def read_status() -> Status:
        return parse_status(read(status_topic)) or Status("catching up")

    with closing(Workers(system, 1, prefix="template")):
        wait_until(lambda: read_status().shadowed and read_status().answers)
        status = read_status()
    assert status.state == "ready", status
    wait_until(lambda: read_status().state == "offline")
    system.broker.forget(status_topic, *system.broker.retained(TOPICS.journal(scope, "+")))
    return Template(status, read(TOPICS.schema(SERVICE, status.schemas[0])))


class Crowd:
    """The workers of one service, a tenth of them with an override of a value that is pushed to the service."""

    def __init__(self, system: TarsSettings, template: Template, service: str) -> None:
        self._system, self._template, self._service = system, template, service
        self._journal_topics = [TOPICS.journal(service, writer.key_id) for writer in system.fleet.writers]
        self._store = system.open_store(service)
        self._members: list[Member] = []

    def join(self, size: int) -> None:
        """Add *size* workers. Block until the broker retains their overrides, schema and statuses."""
        for topic in self._journal_topics:
            self._store.load(self._system.broker.retained(topic))
        for n in range(size):
            member = Member(name=f"g{n:05}", run=token_hex(32)[: len(self._template.status.run)])
            self._members.append(member if n % OVERRIDE_EVERY else self._push_override(member, value=n + 2))
        topic = TOPICS.schema(self._service, self._template.status.schemas[0])
        self._system.broker.publish(topic, self._store.cipher.encrypt(topic, self._template.schema))
        self._report()

    def serve(self) -> None:
        """Accept every pre-flight query and acknowledge every push, until the process is killed."""
        client = Client(CallbackAPIVersion.VERSION2)
        client.on_message = self._receive
        client.connect("127.0.0.1", self._system.broker.port, keepalive=600)
        client.subscribe([(topic, 1) for topic in (*self._journal_topics, TOPICS.question(self._service, "+"))])
        client.loop_forever()

    def _push_override(self, member: Member, value: int) -> Member:
        scope = f"{self._service}@{member.name}"
        store = self._system.seed(scope, [{OVERRIDDEN_KEY: value}])
        (assignment,) = store.assignments([scope])
        (shadow,) = self._template.status.shadowed
        shadow = replace(shadow, scope=self._service, by=scope, epoch=assignment.epoch)
        return member._replace(own_journals=tuple(store.journal_ids([scope])), shadowed=(shadow,))

    def _receive(self, client: Client, _data: object, message: MQTTMessage) -> None:
        if message.topic not in self._journal_topics:
            self._answer(client, message)
            return
        before = self._store.journal_ids([self._service])
        self._store.add(message.topic, message.payload)
        if self._store.journal_ids([self._service]) != before:
            self._report()

    def _answer(self, client: Client, message: MQTTMessage) -> None:
        cipher = self._store.cipher
        query, _writer = parse_query(cipher.decrypt(message.topic, message.payload), self._store.trust)
        topic = TOPICS.answer(self._service, query.address)
        client.publish(topic, cipher.encrypt(topic, seal_answer(Answer(query.id), query.address)))

    def _report(self) -> None:
        journals = tuple(self._store.journal_ids([self._service]))
        status = replace(self._template.status, at=int(time.time()), journals=journals)
        connection = socket.create_connection(("127.0.0.1", self._system.broker.port))
        with connection, connection.makefile("rb") as acks:
            connection.sendall(packet(CONNECT, b"\0\4MQTT\4\2\0\0\0\0"))
            acks.read(ACK_BYTES)
            for start in range(0, len(self._members), BATCH):
                batch = enumerate(self._members[start : start + BATCH], 1)
                packets = [self._encode_publish(member, status, packet_id) for packet_id, member in batch]
                connection.sendall(b"".join(packets))
                assert len(acks.read(ACK_BYTES * len(packets))) == ACK_BYTES * len(packets), "the broker disconnected"

    def _encode_publish(self, member: Member, common: Status, packet_id: int) -> bytes:
        topic = TOPICS.status(self._service, member.name)
        journals = common.journals + member.own_journals
        status = replace(common, run=member.run, journals=journals, shadowed=member.shadowed)
        header = len(topic).to_bytes(2) + topic.encode() + packet_id.to_bytes(2)
        return packet(RETAINED_PUBLISH, header + self._store.cipher.encrypt(topic, encode_status(status)))

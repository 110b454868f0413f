"""Fleets with more statuses than a default mosquitto queues."""

from contextlib import closing
from secrets import token_bytes

from tars_settings import Fleet, FleetConfig, Status
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.retained import write_retained
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.events import Received
from tars_settings.protocol.names import Topics
from tars_settings.protocol.status import encode_status
from tests.support.waiting import wait_until


def retain(config: FleetConfig, messages: dict[str, bytes]) -> None:
    """Publish retained messages, and block until the broker has them."""
    with closing(Connection(BrokerAddress.parse(config.broker), "gateways")) as connection:
        connection.open(30)
        end = f"{config.prefix}/test/end/mark"
        connection.subscribe([end])
        wait_until(lambda: connection.poll(0.1) is not None and not connection.unanswered)
        for topic, payload in messages.items():
            connection.publish(topic, payload)
            connection.poll(0)
        # amqtt drops a client that subscribes while it is deleting a message, so wait for an echo first.
        connection.publish(end, b"echo", retain=False)
        wait_until(lambda: Received(end, b"echo") in connection.poll(0.1))
        write_retained(connection, end, token_bytes())


def invent_workers(config: FleetConfig, count: int) -> None:
    """Publish the statuses of offline workers."""
    topics = Topics(config.prefix)
    cipher, status = Cipher(config.fleet_key, topics), encode_status(Status("offline"))
    names = [topics.status("stt-worker", f"gateway-{number}") for number in range(count)]
    retain(config, {topic: cipher.encrypt(topic, status) for topic in names})


def is_broker_late(fleet: Fleet) -> bool:
    """Return whether an operator takes the broker to send retained messages late, and so waits after each read."""
    return fleet.session.client.is_broker_late


def check_large_reads(config: FleetConfig, count: int) -> None:
    """Check that an ordered broker's reads raise no alarm, each after a loss of the trust document or without one."""
    invent_workers(config, count)
    for is_trust_lost in (False, True, False):
        if is_trust_lost:
            retain(config, {Topics(config.prefix).trust: b""})
        with Fleet(config) as fleet:
            assert (len(fleet.workers()), fleet.problems) == (count, ())
            assert not is_broker_late(fleet), f"{is_trust_lost=}"

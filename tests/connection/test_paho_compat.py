"""The library works in a program that also uses an MQTT library of its own, whatever its version."""

import asyncio

import paho.mqtt.client
import pytest

from tars_settings import Settings, join
from tests.support.fleets import BrokerFleet
from tests.support.waiting import wait_for_worker

pytestmark = pytest.mark.usefixtures("short_waits")


class SttSettings(Settings, service="stt-worker"):
    volume: int = 5


@pytest.mark.skipif(
    not hasattr(paho.mqtt.client.Client, "message_retry_set"),
    reason="asyncio-mqtt needs paho-mqtt 1.6, which is installed by `tox -e lowest`",
)
def test_a_program_with_asyncio_mqtt_keeps_its_messages_while_it_follows_the_fleet(fleet: BrokerFleet) -> None:
    from asyncio_mqtt import Client

    async def run() -> None:
        async with (
            join(SttSettings) as live,
            Client("127.0.0.1", fleet.broker.port) as client,
            client.messages() as messages,
        ):
            assert await live.wait_until_ready_async(30)
            await asyncio.to_thread(wait_for_worker, operator, "stt-worker")
            changes = live.watch()
            await client.subscribe("robot/#")
            for volume in (6, 7):
                await asyncio.to_thread(operator.push, "stt-worker", {"volume": volume})
                assert (await anext(changes)).new.volume == volume
                await client.publish("robot/volume", live.current.volume)
                message = await anext(messages)
                assert (message.topic.value, message.payload) == ("robot/volume", b"%d" % volume)

    with fleet.operator() as operator:
        asyncio.run(run())

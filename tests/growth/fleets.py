"""Large fleets on mosquitto. Their workers are only statuses, and answer no queries."""

import time
from pathlib import Path

from msgspec.structs import replace
from pydantic import Field

from tars_settings import Settings
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.status import Status, encode_status, hash_schema
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.writing.journal_writer import sign_journal
from tars_settings.settings.schema_builder import encode_schema
from tars_settings.version import VERSION
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person
from tests.support.fleets import BrokerFleet

BROKER_OPTIONS = ["max_queued_messages 100000"]
"""By default, mosquitto drops messages once 1,000 are queued for a client."""


class GatewaySettings(Settings, service="gateway"):
    site: str = Field(default="", description="The site of this SERVICE")  # Each service gets a distinct schema.
    interval_s: int = 60
    retries: int = 3


class LargeFleet:
    """A fleet with three operators. The first of them has made all pushes."""

    def __init__(self, broker: Mosquitto, directory: Path) -> None:
        self._broker, self._directory = broker, directory
        self._fleet = BrokerFleet(broker, directory, writers=3)
        self._trust = broker.retained(TOPICS.trust)
        self._cipher = JournalStore(self._fleet.key, TOPICS, ()).cipher

    def operator(self, name: str) -> Person:
        """Return the first operator, on the host with this name."""
        variables = {
            "TARS_SETTINGS_BROKER": self._broker.url,
            "TARS_SETTINGS_FLEET_KEY": str(self._fleet.key),
            "TARS_SETTINGS_WRITER_KEY": str(self._fleet.writers[0]),
        }
        return Person(name, self._directory, variables)

    def owner(self, name: str, port: int = 0) -> Person:
        """Return the second operator, who has the root key. *port* is that of a proxy in front of the broker."""
        variables = self.operator(name).fleet | {
            "TARS_SETTINGS_BROKER": f"mqtt://127.0.0.1:{port or self._broker.port}",
            "TARS_SETTINGS_WRITER_KEY": str(self._fleet.writers[1]),
            "TARS_SETTINGS_ROOT_KEY": str(self._fleet.root),
        }
        return Person(name, self._directory, variables)

    def add_service(self, service: str, *, workers: int, has_overrides: bool) -> None:
        """Publish a service with a pushed `interval_s`. With *has_overrides*, each worker has its own `site`."""
        schema = encode_schema(GatewaySettings).replace(b"SERVICE", service.encode())
        self._publish(TOPICS.schema(service, hash_schema(schema)), schema)
        shared = self._push(service, {"interval_s": 30})
        status = Status(
            "ready",
            at=int(time.time()),
            trust=1,
            schemas=(hash_schema(schema),),
            release=VERSION,
            read_keys=(self._cipher.read_key_id,),
            entries=True,
            shadowed=(),
            local=(),
        )
        for number in range(workers):
            name, journals = f"g{number:05}", [shared]
            if has_overrides:
                journals.append(self._push(f"{service}@{name}", {"site": f"site-{number}"}))
            own = replace(status, journals=tuple(journals), run=name)
            self._publish(TOPICS.status(service, name), encode_status(own))

    def _push(self, scope: str, values: dict[str, object]) -> str:
        """Publish the first journal of a scope, and return its id."""
        store, writer = JournalStore(self._fleet.key, TOPICS, [scope]), self._fleet.writers[0]
        store.load(self._trust)
        line = sign_journal(store, scope, writer, [Delta(1, int(time.time()) - 60, "ann", "", values)])
        self._publish(TOPICS.journal(scope, writer.key_id), line.text)
        return line.id

    def _publish(self, topic: str, content: bytes) -> None:
        self._broker.publish(topic, self._cipher.encrypt(topic, content))

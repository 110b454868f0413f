"""An in-memory fleet whose operators, keys and releases change. Each operator and worker has a host of its own."""

import os
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache
from secrets import token_hex
from unittest.mock import patch

from pydantic import Field, SecretStr, create_model

from tars_settings import Fleet, Settings, join
from tars_settings.connection.fork import clients
from tars_settings.connection.runtime import Runtime, use_runtime
from tars_settings.fleet.admin.create import create_keys
from tars_settings.fleet.snapshot import index
from tars_settings.protocol.gossip import repair
from tars_settings.protocol.writing import journal_writer
from tars_settings.settings.schema_builder import encode_schema
from tars_settings.storage.private_files import private_directory, write_private_file
from tars_settings.testing.broker import InMemoryBroker, InMemoryConnection
from tests.support.command_line import TOPICS, Person
from tests.support.short_silence import short_silence

FLEET_KEY = "TARS_SETTINGS_FLEET_KEY"
TIMEOUT_S = 30
RUNTIME = Runtime(
    report_delay_s=0.0,
    is_simulated=True,
    save_delay_s=0.0,
    query_timeout_s=TIMEOUT_S,
    cached_connect_wait_s=TIMEOUT_S,
    transport=InMemoryConnection,
    sync_to_disk=False,
)


class Base(Settings, service="app", env_prefix="AGED_"):
    rate: int = 0
    depth: int = 0


@dataclass(frozen=True)
class Release:
    """Each release has a higher limit, another default and a new secret, and drops a setting of the one before."""

    number: int

    @property
    def limit(self):
        return 100 + self.number

    @property
    def secret_key(self):
        return f"hook_{self.number}"

    @property
    def trial_key(self):
        return f"trial_{self.number}"


@cache
def define(release):
    fields = {
        "size": (int, Field(release.number, le=release.limit, description="x" * release.number)),
        release.secret_key: (SecretStr | None, None),
        release.trial_key: (bool, False),
    }
    return create_model("App", __base__=Base, **fields)


class World(ExitStack):
    """Journals keep two pushes, and operators read two schemas, so that short histories reach both limits."""

    def __init__(self, directory):
        super().__init__()
        name, keys = token_hex(8), create_keys(TOPICS, "owner")
        self.directory = directory
        self.broker = InMemoryBroker(name)
        self.broker.retained[TOPICS.trust] = keys.trust
        self.variables = {"TARS_SETTINGS_BROKER": f"memory://{name}", FLEET_KEY: str(keys.fleet)}
        self.owner = Person("owner", directory, {"TARS_SETTINGS_WRITER_KEY": str(keys.writer)})
        write_private_file(private_directory(self.owner.state_dir) / "root.key", str(keys.root).encode())
        self.workers = {}
        self.enter_context(use_runtime(f"memory://{name}", RUNTIME))
        self.enter_context(patch.object(journal_writer, "COMPLETE_DELTAS", 2))
        self.enter_context(patch.object(index, "MAX_SCHEMAS_BYTES", int(2.5 * len(encode_schema(define(Release(0)))))))
        self.enter_context(patch.object(repair, "MAX_WAIT_S", 0.0))
        self.callback(self.stop_all)

    @contextmanager
    def fleet(self, person):
        """Open the fleet on a person's host, for as long as one command would."""
        with patch.dict(os.environ, self.variables | person.environment), Fleet() as fleet:
            yield fleet
        self.settle()

    def run(self, *arguments):
        """Run a command as the owner."""
        with patch.dict(os.environ, self.variables):
            result = self.owner.run(*arguments)
        self.settle()
        return result

    def start(self, host, release, **variables):
        own = {"TARS_SETTINGS_INSTANCE": host, "TARS_SETTINGS_STATE_DIR": str(self.directory / host)}
        with patch.dict(os.environ, self.variables | own | variables):
            self.workers[host] = join(define(release)).start()
        self.settle()

    def start_with_old_key(self, host, release, fleet_key):
        with short_silence():
            self.start(host, release, **{FLEET_KEY: fleet_key})

    def stop(self, host, *, is_killed=False):
        topic = TOPICS.status("app", host)
        [will] = [it._will for it in self.broker.connections if it._will and it._will.topic == topic]
        self.workers.pop(host).close()
        self.settle()
        if is_killed:
            self.broker.publish(will)

    def stop_all(self):
        for host in list(self.workers):
            self.stop(host)

    def settle(self):
        own = [it for it in list(clients) if f"memory://{it.address.host}" in self.variables.values()]
        assert all(client.wait_until_stopped(TIMEOUT_S) for client in own if client.is_closed)
        running = [client for client in own if not client.is_closed]
        assert self.broker.wait_until_quiet(TIMEOUT_S, lambda: all(map(_has_reported, running)))


def _has_reported(client):
    return client.state in ("ready", "degraded") and not client.has_new_settings

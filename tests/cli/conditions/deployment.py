"""A fleet with two services that is set up as the manual says, and the conditions under which people use it."""

from collections.abc import Iterator
from contextlib import ExitStack, chdir, contextmanager
from dataclasses import replace
from enum import Enum
from pathlib import Path
from typing import Any
from unittest.mock import patch

from dotenv import dotenv_values
from msgspec import structs
from pydantic import create_model, field_validator

from tars_settings import Settings
from tars_settings.connection.runtime import Runtime, use_runtime
from tars_settings.fleet.admin import create
from tests.cli.conditions.proxy import PUBLISH, SUBSCRIBE, Link, open_proxy
from tests.docs.reader import DOCS, read_blocks
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person, Workers, invent_worker, read_status
from tests.support.waiting import wait_until

BROKER, FLEET_KEY = "TARS_SETTINGS_BROKER", "TARS_SETTINGS_FLEET_KEY"

PATIENT = Runtime(
    report_delay_s=0.0,
    save_delay_s=0.0,
    sync_to_disk=False,
    query_timeout_s=10.0,
    preflight_timeout_s=10.0,
    cached_connect_wait_s=10.0,
)
"""On a busy machine, a worker can need more than a second to respond."""


class Condition(Enum):
    """Who types a command, and over which link."""

    OWNER = "ann, who holds the root key, on a fast link"
    SERVICE_KEY = "ann, with the fleet key of stt-worker in her shell"
    CI = "the login ci, with a writer key for stt-worker"
    GUEST = "the login guest, without a writer key"
    METRICS = "the login metrics, with a writer key that may change nothing"
    WORKER = "the login worker, without a writer key"
    RESTRICTED_WORKER = "the worker login that is limited to stt-worker, with that service's fleet key"
    SLOW = "ann, behind a round trip of 0.4 seconds"
    STALLED_READ = "ann, on a link that stalls at her first subscription"
    STALLED_WRITE = "ann, on a link that stalls at her first query or change"


LOGINS = {
    Condition.CI: "ci",
    Condition.GUEST: "guest",
    Condition.METRICS: "metrics",
    Condition.WORKER: "worker",
    Condition.RESTRICTED_WORKER: "restricted-worker",
}
"""All other conditions use the login `ann`."""
LINKS = {
    Condition.SLOW: Link(round_trip_s=0.4),
    Condition.STALLED_READ: Link(stalls_at=SUBSCRIBE),
    Condition.STALLED_WRITE: Link(stalls_at=PUBLISH),
}


class Shared(Settings):
    language: str = "en"
    marker: bool = False


class Stt(Shared, service="stt-worker", env_prefix="STT_"):
    rate: int = 1
    beam: int = 1


class Tts(Shared, service="tts", env_prefix="TTS_"):
    voice: str = "amy"
    speed: int = 1

    @field_validator("language")
    @classmethod
    def has_voice(cls, language: str) -> str:
        if language == "la":
            raise ValueError("no voice speaks it")
        return language


VALUES = {
    "stt-worker": {"language": "en", "rate": 2, "beam": 9},
    "tts": {"language": "en", "voice": "bob", "speed": 9},
}
"""What the workers hold at first. Ben has pushed `rate` and `voice`, and each 9 is from a worker's environment."""
OPERATORS = {"operator": ["*"], "ben": ["*"], "ci": ["stt-worker"]}


def read_acl() -> str:
    """Return the manual's ACL. Its stricter alternative for the user `worker` gets a user of its own."""
    blocks = read_blocks(DOCS / "run/broker.rst", "ACLs")
    main, alternative = (block.text for block in blocks)
    return main + alternative.replace("user worker", "user restricted-worker")


def read_metrics_grants() -> list[str]:
    """Return the grants that the manual gives to the job that writes metrics."""
    (command,) = (it.text for it in read_blocks(DOCS / "run/monitoring.rst") if "keys add metrics" in it.text)
    return command.partition("PUBLIC_KEY")[2].split()


class Deployment:
    """One worker of each service, and the operators Ann, Ben and CI."""

    def __init__(self, broker: Mosquitto, directory: Path, stack: ExitStack) -> None:
        self.broker = broker
        self._directory = directory
        self._stack = stack
        self.ann = Person("ann", directory)

    def create_fleet(self, *, is_rotating: bool) -> None:
        """Create the fleet and start its workers. If *is_rotating*, all hosts have the next fleet key too."""
        with patch.object(create, "QUIET_S", 0.05):  # The broker is empty.
            fleet = self.ann.read("init", self._url("ann"), "--worker-broker", self._url("worker"))
        self.variables = fleet["environment"]
        if is_rotating:
            self.variables |= self.ann.read("keys", "rotate", "read")["environment"]
        workers = self._stack.enter_context(Workers(self.variables, self.broker, self._directory))
        self._workers = {
            "stt-worker": workers.join("kitchen", Stt, STT_BEAM="9", TARS_SETTINGS_GROUPS="canary"),
            "tts": workers.join("hall", Tts, TTS_SPEED="9"),
        }
        self._add_operator("ci", login="ci", grants=OPERATORS["ci"])
        ben = self._add_operator("ben", login="ann", grants=OPERATORS["ben"])
        ben.type("push", "stt-worker", "rate=2")
        ben.type("push", "tts", "voice=bob")

    def person(self, condition: Condition) -> Person:
        """Return the person who types commands under a condition."""
        if condition is Condition.METRICS:
            return self._add_operator("metrics", login="metrics", grants=read_metrics_grants())
        variables = {}
        if condition in (Condition.SERVICE_KEY, Condition.RESTRICTED_WORKER):
            variables[FLEET_KEY] = self.ann.read("keys", "worker", "stt-worker")["environment"][FLEET_KEY]
        if condition in LINKS:
            port = self._stack.enter_context(open_proxy(self.broker.port, LINKS[condition]))
            runtime = PATIENT
            if condition is Condition.STALLED_WRITE:  # Let the stall outlast a query's real timeout.
                runtime = replace(PATIENT, query_timeout_s=Runtime.query_timeout_s)
            variables[BROKER] = self._url("ann", port, runtime)
        if condition not in LOGINS:
            return Person("ann", self._directory, {BROKER: self._url("ann")} | variables)
        login = LOGINS[condition]
        return Person(login, self._directory, self.variables | {BROKER: self._url(login)} | variables)

    def retire_workers(self) -> None:
        """Upgrade and then stop a second worker of each service. Each leaves a schema that no worker uses."""
        for service, model in ("stt-worker", Stt), ("tts", Tts):
            self._run_briefly(service, create_model("Old", __base__=model, removed=(int, 0)))
            self._run_briefly(service, model)

    def lose_a_worker(self) -> None:
        """Let the broker lose the status of a stopped worker that Ann's host has seen."""
        self._run_briefly("stt-worker", Stt)
        self.ann.type("list")
        self.broker.publish(TOPICS.status("stt-worker", "attic"), b"")

    def start_a_worker_with_the_old_key(self) -> None:
        """Start a worker that the rotation in progress has missed."""
        variables = self.variables | {FLEET_KEY: self.variables[FLEET_KEY].partition(",")[0]}
        self._stack.enter_context(Workers(variables, self.broker, self._directory)).join("attic", Stt)

    def add_dead_worker(self) -> None:
        """Leave the status of a worker that was ready a minute before the broker started."""
        status = read_status(self.variables, self.broker, "stt-worker", "kitchen")
        invent_worker(self.variables, self.broker, "attic", structs.replace(status, at=status.at - 60, run="dead"))

    def read_values(self) -> dict[str, dict[str, Any]]:
        """Return what the workers hold, once they have handled everything that the broker has received."""
        self.ann.type("push", "_all", "marker=true")
        wait_until(lambda: all(live.current.marker for live in self._workers.values()))
        return {service: live.current.model_dump(exclude={"marker"}) for service, live in self._workers.items()}

    def read_operators(self) -> dict[str, list[str]]:
        """Return the grants of each operator, except the metrics job, which only one condition adds."""
        writers = self.ann.read("keys", "list")
        return {writer["name"]: writer["grants"] for writer in writers if writer["name"] != "metrics"}

    def has_fleet_wide_key(self) -> bool:
        """Return whether Ann's host still stores the key that reads every service."""
        return dotenv_values(self.ann.state_dir / "operator.env")[FLEET_KEY].startswith("_all:")

    def _run_briefly(self, service: str, model: type[Settings]) -> None:
        with Workers(self.variables, self.broker, self._directory) as workers:
            workers.join("attic", model)
        wait_until(lambda: read_status(self.variables, self.broker, service, "attic").state == "offline")

    def _add_operator(self, name: str, *, login: str, grants: list[str]) -> Person:
        person = Person(name, self._directory, self.variables | {BROKER: self._url(login)})
        self.ann.type("keys", "add", name, person.read("keys", "new")["public_key"], *grants)
        return person

    def _url(self, login: str, port: int = 0, runtime: Runtime = PATIENT) -> str:
        # Without a password file, mosquitto accepts any password, and still applies the user's rules.
        url = f"mqtt://{login}:secret@127.0.0.1:{port or self.broker.port}"
        self._stack.enter_context(use_runtime(url, runtime))
        return url


@contextmanager
def deploy(directory: Path, *, is_rotating: bool = False, tells_uptime: bool = False) -> Iterator[Deployment]:
    """Yield a new fleet on a broker of its own, with *directory* as the working directory."""
    directory.mkdir()
    with Mosquitto(acl=read_acl(), tells_uptime=tells_uptime) as broker, chdir(directory), ExitStack() as stack:
        deployment = Deployment(broker, directory, stack)
        deployment.create_fleet(is_rotating=is_rotating)
        yield deployment

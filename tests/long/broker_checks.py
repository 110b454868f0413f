"""Checks that need no control of the broker. Subclass them in a module that has the fixtures `url` and `prefix`.

They also run on brokers that real fleets use. So they stay below `prefix`, and keep the URL out of assertions.
"""

import json
import os
import re
import shutil
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from secrets import token_hex
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from pydantic import Field

from tars_settings import Fleet, FleetConfig, Settings, join
from tars_settings.config import ENVIRONMENT_FILE
from tars_settings.connection.address import BrokerAddress
from tars_settings.errors import BrokerError, PushError
from tars_settings.fleet.admin.create import create_fleet
from tars_settings.fleet.credentials.credentials import ROOT_KEY_FILE
from tars_settings.live.live import Live
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.events import Subscribed
from tars_settings.protocol.names import Topics
from tars_settings.protocol.status import encode_status
from tests.support.command_line import Person
from tests.support.shared_broker import publish_all, wait_for_replication
from tests.support.stalling_link import StallingLink
from tests.support.waiting import wait_for_worker, wait_until

RECOVERY_TIMEOUT_S = 200.0
"""How long a cluster and its workers may need after the loss of a node. Mostly, a few seconds are enough."""
READS = 3
"""A full queue does not drop messages every time."""
HOSTS = [f"gateway-{number}" for number in range(1500)]
RATES = {f"service-{number}": number for number in range(1, 41)}
"""The value of each service. Until a service has a worker, only a wildcard finds its journal."""


class SttSettings(Settings, service="stt-worker"):
    vad_threshold: float = Field(default=0.5, ge=0, le=1)
    words: list[str] = []


class Computers:
    """The computers of a new fleet, in one process. Each has a name and a directory of its own."""

    def __init__(self, url: str, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self._switch_to("operator")
        os.environ.update(create_fleet(url, worker_broker=url).environment)

    def start_worker(self, name: str, url: str = "") -> Live[SttSettings]:
        """Let a worker join, and wait until it is ready."""
        live = self._stack.enter_context(self.join(name, url))
        assert live.wait_until_ready(RECOVERY_TIMEOUT_S), live.status
        return live

    def join(self, name: str, url: str = "") -> Live[SttSettings]:
        """Return a worker that is yet to be started."""
        self._switch_to(name, url)
        wait_for_servers(FleetConfig.from_env())
        return join(SttSettings)

    def operate(self, url: str = "", name: str = "operator", **options: Any) -> Fleet:
        """Return the operator's side, on the computer with this name."""
        self._switch_to(name, url)
        wait_for_servers(FleetConfig.from_env())
        return Fleet(**options)

    def push(self, vad_threshold: float, url: str = "") -> None:
        """Push as a patient person does: again after an error."""
        for _ in range(20):
            with suppress(BrokerError), self.operate(url) as fleet:
                fleet.push("stt-worker", {"vad_threshold": vad_threshold}, force=True)
                return
        raise AssertionError("no push succeeds")

    def _switch_to(self, name: str, url: str = "") -> None:
        os.environ |= {"TARS_SETTINGS_INSTANCE": name, "TARS_SETTINGS_STATE_DIR": str(self._directory / name)}
        if url:
            os.environ["TARS_SETTINGS_BROKER"] = url


def wait_for_servers(config: FleetConfig) -> None:
    wait_for_replication(BrokerAddress.parse(config.broker), config.prefix)


@pytest.fixture
def computers(url: str, prefix: str, tmp_path: Path) -> Iterator[Computers]:
    with patch.dict(os.environ, TARS_SETTINGS_PREFIX=f"{prefix}/{token_hex(4)}"), ExitStack() as stack:
        yield Computers(url, tmp_path, stack)


@pytest.fixture(scope="module")
def owner(url: str, prefix: str, tmp_path_factory: pytest.TempPathFactory) -> Person:
    """The owner of a fleet with an offline worker on each of `HOSTS`, in which Bob has pushed `RATES`."""
    directory = tmp_path_factory.mktemp("large-fleet")
    ann = Person("ann", directory, {"TARS_SETTINGS_PREFIX": f"{prefix}/{token_hex(4)}"})
    with patch.dict(os.environ, ann.environment):
        ann.fleet = create_fleet(url, worker_broker=url).environment
    push_as_bob(ann, RATES)
    add_offline_workers(ann, directory)
    return ann


class PushChecks:
    def test_workers_follow_pushes_and_a_newcomer_has_them_all(self, computers: Computers) -> None:
        kitchen, hall = computers.start_worker("kitchen"), computers.start_worker("hall")
        with computers.operate() as fleet:
            assert fleet.push("stt-worker", {"vad_threshold": 0.6}, force=True).is_ok
            assert fleet.push("stt-worker@hall", {"vad_threshold": 0.7}, force=True).is_ok
        wait_until(lambda: (kitchen.current.vad_threshold, hall.current.vad_threshold) == (0.6, 0.7))
        assert computers.start_worker("cellar").current.vad_threshold == 0.6

    def test_status_raises_no_alarm_in_a_healthy_fleet(self, computers: Computers, tmp_path: Path) -> None:
        computers.start_worker("kitchen")
        for _ in range(2):
            result = Person("operator", tmp_path).run("status", "--json")
            assert (result.exit_code, result.stderr) == (0, "")

    def test_a_temporary_value_ends(self, computers: Computers) -> None:
        values: list[float] = []
        computers.start_worker("kitchen").on_change(lambda change: values.append(change.new.vad_threshold))
        with computers.operate() as fleet:
            fleet.push("stt-worker", {"vad_threshold": 0.6}, for_s=2, force=True)
        wait_until(lambda: values == [0.6, 0.5])

    def test_the_probe_of_a_truncated_read_is_acknowledged(self, computers: Computers) -> None:
        computers.push(0.6)
        link = StallingLink()
        link.loses = lambda event: isinstance(event, Subscribed) and len(event.topics) > 1
        with link.installed(os.environ["TARS_SETTINGS_BROKER"]), computers.join("kitchen") as live:
            link.skip_until(lambda: live.current.vad_threshold == 0.6)
        assert link.probes

    def test_the_largest_journal_reaches_a_newcomer(self, computers: Computers) -> None:
        words = [b64encode(os.urandom(3000)).decode() for _ in range(20)]
        with computers.operate() as fleet:
            assert fleet.push("stt-worker", {"words": words}, force=True).is_stored
            with pytest.raises(PushError, match="too large"):
                fleet.push("stt-worker", {"words": [*words, *words[:2]]}, force=True)
        assert computers.start_worker("kitchen").current.words == words


class WildcardChecks:
    def test_an_operator_sees_who_refuses_a_push(self, computers: Computers) -> None:
        for name in ("kitchen", "hall"):
            computers.start_worker(name)
        with computers.operate() as fleet:
            assert fleet.services() == ["stt-worker"]
            result = fleet.push("stt-worker", {"vad_threshold": 7}, force=True)
        assert [refusal.worker for refusal in result.refused] == ["stt-worker@hall", "stt-worker@kitchen"]

    def test_status_lists_a_worker_until_it_is_forgotten(self, computers: Computers, tmp_path: Path) -> None:
        computers.start_worker("kitchen")
        attic = computers.start_worker("attic")
        owner, monitor = Person("operator", tmp_path), Person("monitor", tmp_path)

        def read_health() -> list[bool]:
            return [worker["is_ok"] for worker in monitor.read("status")["workers"]]

        wait_until(lambda: read_health() == [True, True])
        attic.close()
        wait_until(lambda: [it["is_ok"] for it in owner.read("status")["workers"]] == [False, True])
        assert owner.read("status", "--forget")["forgotten"] == ["stt-worker@attic"]
        wait_until(lambda: read_health() == [True])

    def test_pods_share_a_scope_and_leave_only_a_placeholder(self, computers: Computers) -> None:
        with patch.dict(os.environ, TARS_SETTINGS_DEPLOYMENT="web"):
            first, second = computers.start_worker("a"), computers.start_worker("b")

        def read_names() -> list[str]:
            with computers.operate() as fleet:
                return [worker.process for worker in fleet.workers()]

        wait_until(lambda: read_names() == ["web~a", "web~b"])
        with computers.operate() as fleet:
            result = fleet.push("stt-worker@web", {"vad_threshold": 0.6})
        assert result.applied == ("stt-worker@web~a", "stt-worker@web~b")
        assert (first.current.vad_threshold, second.current.vad_threshold) == (0.6, 0.6)
        first.close()
        wait_until(lambda: read_names() == ["web~b"])
        second.close()
        wait_until(lambda: read_names() == ["web~0"])


class LargeFleetChecks:
    def test_status_lists_every_worker(self, owner: Person) -> None:
        for _ in range(READS):
            listed = {
                worker["worker"].removeprefix("gateway@") for worker in on_new_host(owner).read("status")["workers"]
            }
            missing = len(set(HOSTS) - listed)
            assert not missing, f"`status` lacks {missing} of {len(HOSTS)} workers"

    def test_a_backup_has_every_value(self, owner: Person) -> None:
        for _ in range(READS):
            person = on_new_host(owner)
            backup = person.state_dir / "backup.jsonl"
            person.type("export", backup)
            assert parse_rates(backup) == RATES

    def test_removing_an_operator_keeps_every_value(self, owner: Person, tmp_path: Path) -> None:
        """This comes last, because it gives each service a worker."""
        check_removal_of_bob(owner, RATES, tmp_path)


def add_offline_workers(owner: Person, directory: Path) -> None:
    """Give each of `HOSTS` a copy of a real worker's status, which names its schema."""
    config = load_config(owner)
    with ExitStack() as stack, Fleet(config) as fleet:
        start_worker(owner, "gateway", directory, stack)
        wait_for_worker(fleet, "gateway")
        (worker,) = fleet.workers("gateway")
    status = encode_status(replace(worker.status, state="offline"))
    topics = Topics(config.prefix)
    cipher = Cipher(config.fleet_key, topics)
    names = [topics.status("gateway", host) for host in HOSTS]
    publish_all(
        BrokerAddress.parse(config.broker), config.prefix, {name: cipher.encrypt(name, status) for name in names}
    )
    wait_for_servers(config)


def push_as_bob(owner: Person, rates: Mapping[str, int]) -> None:
    """Add the operator Bob, and let him push a rate to each service."""
    bob = Person("bob", owner.state_dir.parent, owner.fleet)
    owner.type("keys", "add", "bob", bob.read("keys", "new")["public_key"])
    wait_for_servers(load_config(owner))
    with Fleet(load_config(bob)) as fleet:
        for service, rate in rates.items():
            assert fleet.push(service, {"rate": rate}, force=True).is_stored


def check_removal_of_bob(owner: Person, rates: Mapping[str, int], directory: Path) -> None:
    """Remove Bob's key on a host without a cache, and check that new workers still get his values."""
    removal = on_new_host(owner).read("keys", "remove", "bob")
    assert (removal["name"], removal["changed"]) == ("bob", [])
    wait_for_servers(load_config(owner))
    with ExitStack() as stack:
        workers = {service: start_worker(owner, service, directory, stack) for service in rates}

        def current_rates() -> dict[str, int]:
            return {service: worker.current.rate for service, worker in workers.items()}

        with suppress(AssertionError):  # The next assertion shows the difference.
            wait_until(lambda: current_rates() == rates)
        assert current_rates() == rates


def parse_rates(backup: Path) -> dict[str, int]:
    """Return the rate of each service in a backup."""
    rates = {}
    for line in backup.read_text("utf-8").splitlines():
        if match := re.search(r'"rate":(\d+)', line):
            *_, service, _writer = json.loads(line)["topic"].split("/")
            rates[service] = int(match[1])
    return rates


def load_config(person: Person) -> FleetConfig:
    with patch.dict(os.environ, person.environment):
        return FleetConfig.from_env()


def on_new_host(owner: Person) -> Person:
    """Return the fleet's owner on a host that has only the keys."""
    person = Person(f"host-{token_hex(4)}", owner.state_dir.parent)
    person.state_dir.mkdir(mode=0o700)
    for name in (ENVIRONMENT_FILE, ROOT_KEY_FILE):
        shutil.copy(owner.state_dir / name, person.state_dir)
    return person


def start_worker(owner: Person, service: str, directory: Path, stack: ExitStack) -> Live[Any]:
    class RateSettings(Settings, service=service):
        rate: int = 0

    with patch.dict(os.environ, owner.fleet, TARS_SETTINGS_STATE_DIR=str(directory / service)):
        return stack.enter_context(join(RateSettings))

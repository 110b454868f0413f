"""Hosts without a local cache on stock Aedes, which sends retained messages late. Run it with `tox -e brokers`."""

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from secrets import token_hex
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import Fleet, FleetConfig, Settings, join
from tars_settings.config import ENVIRONMENT_FILE
from tars_settings.fleet.credentials import ROOT_KEY_FILE
from tars_settings.live.live import Live
from tests.support.aedes import Redis, StockAedes, install_aedes
from tests.support.command_line import Person
from tests.support.large_reads import invent_workers
from tests.support.waiting import wait_until

READS = 20
RATES = {f"service-{number}": number for number in range(1, 11)}
"""The value of each service. Until a service has a worker, only a wildcard finds its journal."""

pytestmark = [pytest.mark.timeout(600), pytest.mark.parametrize("statuses", [200, 1500])]


@pytest.fixture(scope="module")
def installation(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("aedes")
    install_aedes(directory)
    return directory


@pytest.fixture
def ann(installation: Path, statuses: int, tmp_path: Path) -> Iterator[Person]:
    """The owner of a fleet with this many offline workers."""
    with Redis() as redis, StockAedes(installation, redis) as broker:
        ann = Person("ann", tmp_path)
        ann.fleet = ann.read("init", broker.url)["environment"]
        invent_workers(load_config(ann), statuses)
        yield ann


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


def test_status_lists_every_worker_each_time(ann: Person, statuses: int) -> None:
    counts = [len(on_new_host(ann).read("status")["workers"]) for _ in range(READS)]
    assert counts == [statuses] * READS


def test_doctor_passes_and_notes_that_the_broker_is_late(ann: Person) -> None:
    assert "it delivers retained messages late" in on_new_host(ann).type("doctor")


def test_removing_an_operator_keeps_every_value(ann: Person, tmp_path: Path) -> None:
    bob = Person("bob", tmp_path, ann.fleet)
    ann.type("keys", "add", "bob", bob.read("keys", "new")["public_key"])
    with Fleet(load_config(bob)) as fleet:
        for service, rate in RATES.items():
            assert fleet.push(service, {"rate": rate}, force=True).is_stored

    assert on_new_host(ann).read("keys", "remove", "bob") == {"name": "bob", "changed": []}

    with ExitStack() as stack:
        workers = {service: start_worker(ann, service, tmp_path, stack) for service in RATES}
        wait_until(lambda: {service: worker.current.rate for service, worker in workers.items()} == RATES)

"""Hosts without a local cache on stock Aedes, which sends retained messages late. Run it with `tox -e brokers`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.long.broker_checks import check_removal_of_bob, load_config, on_new_host, push_as_bob
from tests.support.aedes import Redis, StockAedes, install_aedes
from tests.support.command_line import Person
from tests.support.large_reads import invent_workers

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


def test_status_lists_every_worker_each_time(ann: Person, statuses: int) -> None:
    counts = [len(on_new_host(ann).read("status")["workers"]) for _ in range(READS)]
    assert counts == [statuses] * READS


def test_doctor_passes_and_notes_that_the_broker_is_late(ann: Person) -> None:
    assert "it delivers retained messages late" in on_new_host(ann).type("doctor")


def test_removing_an_operator_keeps_every_value(ann: Person, tmp_path: Path) -> None:
    push_as_bob(ann, RATES)
    check_removal_of_bob(ann, RATES, tmp_path)

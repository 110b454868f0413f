"""Commands do at most about ten times the work in a fleet with ten times the workers, overrides or services."""

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import count
from pathlib import Path
from unittest.mock import patch

import pytest

from tars_settings.schema import model
from tests.growth.fleets import BROKER_OPTIONS, LargeFleet
from tests.growth.lines import assert_linear
from tests.support.brokers import Mosquitto
from tests.support.command_line import TODAY, read_before_today
from tests.support.runtimes import SetRuntime

NewFleet = Callable[[], LargeFleet]

ONE_SERVICE = [
    "get gateway interval_s",
    "list gateway",
    "status gateway",
    "push gateway site=x --dry-run",
    "push gateway interval_s=30",  # It repeats the latest push, so every worker has acknowledged it.
]
WHOLE_FLEET = ["list", "list _all", "status", "push _all retries=5 --dry-run"]


@pytest.fixture
def new_fleet(tmp_path: Path, set_runtime: SetRuntime) -> Iterator[NewFleet]:
    """Creates empty fleets, each on a broker of its own."""
    numbers = count()
    with ExitStack() as stack:

        def new_fleet() -> LargeFleet:
            broker = stack.enter_context(Mosquitto(options=BROKER_OPTIONS))
            set_runtime(broker.url, sync_to_disk=False)
            return LargeFleet(broker, tmp_path / str(next(numbers)))

        yield new_fleet


def prepare_command(fleet: LargeFleet, command: str) -> Callable[[], str]:
    """Return a function that runs a command on a host that has cached the whole fleet."""
    ann = fleet.operator("ann")
    ann.type("status")
    return partial(ann.type, *command.split())


@pytest.mark.parametrize("command", ONE_SERVICE)
def test_workers_with_an_override_each(command: str, new_fleet: NewFleet) -> None:
    def prepare(workers: int) -> Callable[[], str]:
        fleet = new_fleet()
        fleet.add_service("gateway", workers=workers, has_overrides=True)
        return prepare_command(fleet, command)

    assert_linear(prepare, 20)


@pytest.mark.parametrize("command", ["keys remove ops-1", f"keys revoke ops-1 --since {TODAY}"])
def test_scopes_of_a_departing_operator(command: str, new_fleet: NewFleet) -> None:
    def prepare(workers: int) -> Callable[[], str]:
        fleet = new_fleet()
        fleet.add_service("gateway", workers=workers, has_overrides=True)
        owner = fleet.owner("ann")
        read_before_today(owner)
        owner.type("status")
        return partial(owner.type, *command.split())

    assert_linear(prepare, 15)


@pytest.mark.parametrize("command", WHOLE_FLEET)
def test_services(command: str, new_fleet: NewFleet) -> None:
    def prepare(services: int) -> Callable[[], str]:
        fleet = new_fleet()
        for number in range(services):
            fleet.add_service(f"door-{number}", workers=1, has_overrides=True)
        return prepare_command(fleet, command)

    assert_linear(prepare, 10)


def test_a_fleet_wide_command_parses_each_schema_at_most_once(new_fleet: NewFleet) -> None:
    fleet = new_fleet()
    for number in range(70):
        fleet.add_service(f"window-{number}", workers=1, has_overrides=False)
    with patch.object(model, "parse_json", wraps=model.parse_json) as parse:
        fleet.operator("ann").type("push", "_all", "retries=5", "--dry-run")
    assert parse.call_count <= 70


def test_a_dry_run_of_apply_is_linear_in_the_scopes(new_fleet: NewFleet, tmp_path: Path) -> None:
    def prepare(workers: int) -> Callable[[], str]:
        fleet = new_fleet()
        fleet.add_service("gateway", workers=workers, has_overrides=True)
        file = tmp_path / "fleet.json"
        file.write_text(json.dumps({f"gateway@g{number:05}": {"site": "new"} for number in range(workers)}))
        return partial(prepare_command(fleet, "apply --dry-run"), file, exit_code=4)

    assert_linear(prepare, 10)


def test_a_dry_run_of_apply_is_linear_in_the_unlisted_scopes(new_fleet: NewFleet, tmp_path: Path) -> None:
    def prepare(workers: int) -> Callable[[], str]:
        fleet = new_fleet()
        fleet.add_service("gateway", workers=workers, has_overrides=True)
        file = tmp_path / "fleet.json"
        file.write_text(json.dumps({"gateway": {"site": "new"}}))
        return partial(prepare_command(fleet, "apply --prune-unlisted --dry-run"), file, exit_code=4)

    assert_linear(prepare, 10)

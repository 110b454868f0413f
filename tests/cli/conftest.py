"""A fleet whose operator is Ann, and one in memory."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import tars_settings
from tars_settings import Settings
from tars_settings.fleet import create
from tars_settings.live.live import Live
from tars_settings.testing import InMemoryFleet
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers
from tests.support.runtimes import SetRuntime
from tests.support.waiting import wait_for_worker


@pytest.fixture(autouse=True)
def _short_waits(short_waits: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(create, "QUIET_S", 0.05)  # the broker is empty and on this host


@pytest.fixture
def broker(broker: Mosquitto, set_runtime: SetRuntime) -> Mosquitto:
    """A broker whose workers and operators report and save without delay."""
    set_runtime(broker.url, report_delay_s=0.0, save_delay_s=0.0)
    return broker


@pytest.fixture
def ann(broker: Mosquitto, tmp_path: Path) -> Person:
    """A person who has created a fleet."""
    person = Person("ann", tmp_path)
    person.fleet = person.read("init", broker.url)["environment"]
    return person


@pytest.fixture
def workers(ann: Person, broker: Mosquitto, tmp_path: Path) -> Iterator[Workers]:
    """The workers of Ann's fleet."""
    with Workers(ann.fleet, broker, tmp_path) as workers:
        yield workers


@pytest.fixture
def join(workers: Workers) -> Callable[..., Live[Any]]:
    """Starts workers of Ann's fleet: `join("kitchen")`."""
    return workers.join


@pytest.fixture
def change(tars_fleet: InMemoryFleet, tmp_path: Path) -> Callable[..., tuple[dict[str, Any], str]]:
    """Types a command that changes a service with one worker. Returns the worker's new values, and the output.

    Write `change(AppSettings, "push", "volume=7")`, and add `exit_code=1` if the command must fail.
    """

    def change(model: type[Settings], command: str, *arguments: object, **options: Any) -> tuple[dict[str, Any], str]:
        service = str(model.model_config["service"])
        with tars_settings.join(model) as live:
            wait_for_worker(tars_fleet, service)
            before = live.current.model_dump()
            output = Person("ann", tmp_path).type(command, service, *arguments, **options)
            return {name: value for name, value in live.current.model_dump().items() if value != before[name]}, output

    return change

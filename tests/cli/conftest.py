"""Fixtures for tests that run commands as the operator Ann."""

import os
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

import tars_settings
from tars_settings import Settings
from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tars_settings.fleet.admin import create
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
    set_runtime(broker.url, report_delay_s=0.0, save_delay_s=0.0, sync_to_disk=False)
    return broker


@pytest.fixture
def ann(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Person]:
    """The operator of a new fleet on mosquitto, or of `tars_fleet` if the test is marked `in_memory`."""
    person = Person("ann", tmp_path)
    if not request.node.get_closest_marker("in_memory"):
        person.fleet = person.read("init", request.getfixturevalue("broker").url)["environment"]
        yield person
        return
    request.getfixturevalue("tars_fleet")
    with patch.dict(os.environ):
        # As on mosquitto, only Ann has the writer key, and revisions follow the production rule.
        variables = {name: os.environ.pop(name) for name in list(os.environ) if name.startswith("TARS_SETTINGS_")}
        person.fleet = {name: variables[name] for name in ("TARS_SETTINGS_BROKER", "TARS_SETTINGS_FLEET_KEY")}
        person.environment |= person.fleet | {"TARS_SETTINGS_WRITER_KEY": variables["TARS_SETTINGS_WRITER_KEY"]}
        url = variables["TARS_SETTINGS_BROKER"]
        with use_runtime(url, replace(resolve_runtime(url), revision_clock=None)):
            yield person


@pytest.fixture
def workers(request: pytest.FixtureRequest, ann: Person, tmp_path: Path) -> Iterator[Workers]:
    """The workers of Ann's fleet."""
    if request.node.get_closest_marker("in_memory"):
        broker = request.getfixturevalue("tars_fleet").broker
    else:
        broker = request.getfixturevalue("broker")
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

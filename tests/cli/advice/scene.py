"""A fleet on mosquitto in which a warning is provoked, and the table that the warnings are registered in."""

import os
import re
import shlex
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

import pytest
from pydantic import Field

from tars_settings import Fleet, Live, Settings
from tars_settings.connection.runtime import Clock
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers
from tests.support.runtimes import SetRuntime
from tests.support.worker_mishaps import stop_completely

SERVICE = "stt-worker"
OPEN_ACL = "topic readwrite #"


class AppSettings(Settings, service=SERVICE, env_prefix="APP_"):
    volume: int = Field(default=1, le=10)
    port: int = Field(default=80, json_schema_extra={"restart": True})


@dataclass
class Scene:
    """Ann's fleet."""

    ann: Person
    workers: Workers
    broker: Mosquitto
    directory: Path
    set_runtime: SetRuntime
    monkeypatch: pytest.MonkeyPatch
    output: str = ""
    """The output that contains the warning."""

    def join(self, model: Any = AppSettings, name: str = "kitchen", **variables: str) -> Live[Any]:
        """Start a worker with a class or an instance, and wait until operators see it."""
        return self.workers.join(name, model, **variables)

    def stop(self, live: Live[Any]) -> None:
        """Shut a worker down, and wait until it has disconnected and released its name."""
        stop_completely(live)

    def restart(self, live: Live[Any], model: Any = AppSettings, **variables: str) -> Live[Any]:
        self.stop(live)
        return self.join(model, **variables)

    def push(self, *arguments: str, exit_code: int = 0) -> None:
        output = self.ann.type("push", SERVICE, *arguments, "--force", exit_code=exit_code)
        assert "Nothing to push" not in output

    def run_suggested_command(self) -> None:
        """Run the command that the output suggests, exactly as printed."""
        (command,) = set(re.findall("`tars-settings ([^`]+)`", self.output))
        self.ann.run(*shlex.split(command))

    def add_operator(self, name: str) -> Person:
        person = Person(name, self.directory, self.ann.fleet)
        self.ann.type("keys", "add", name, person.read("keys", "new")["public_key"])
        return person

    def set_clock(self, clock: Clock) -> None:
        """Set the clock of the workers and commands that start from now on."""
        self.set_runtime(self.broker.url, clock=clock)

    @contextmanager
    def fleet(self, person: Person | None = None) -> Iterator[Fleet]:
        with patch.dict(os.environ, (person or self.ann).environment):
            fleet = Fleet()
        with fleet:
            yield fleet


Steps = Callable[[Scene], Iterator[None]]


class Row(NamedTuple):
    """A warning. *steps* provokes it, yields, and then follows the advice."""

    kind: str
    """The kind of note, or `fleet` for a problem that concerns no single worker."""
    warning: str
    advice: str
    steps: Steps
    command: str
    exit_code: int


ROWS: list[Row] = []


def row(kind: str, warning: str, advice: str, command: str = "status", exit_code: int = 1) -> Callable[[Steps], Steps]:
    """Add a row to the table. *warning* and *advice* are parts of the output of *command*."""

    def register(steps: Steps) -> Steps:
        ROWS.append(Row(kind, warning, advice, steps, command, exit_code))
        return steps

    return register

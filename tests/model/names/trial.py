"""Gives names to the commands, and reads the effect from the applications' own objects."""

import json
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import NamedTuple

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tests.model.names.meanings import Number, get_settings, list_numbers
from tests.model.names.services import Service
from tests.support.command_line import Person


class Effect(NamedTuple):
    """What one command has done."""

    command: str
    name: str
    exit_code: int
    changed: set[Number]

    def matches(self, meaning: set[Number]) -> bool:
        """Return whether exactly these numbers have changed. The same setting may also change in the other release."""
        return meaning <= self.changed and get_settings(meaning) == get_settings(self.changed)

    def __str__(self) -> str:
        changed = sorted(f"{number.setting} on {number.worker}" for number in self.changed)
        return f"{self.command} of {self.name} exited with {self.exit_code}, and changed {changed}"


class Trial:
    def __init__(self, fleet: InMemoryFleet, directory: Path, service: Service) -> None:
        self._fleet = fleet
        self._ann = Person("ann", directory)
        self._file = directory / "values.json"
        self._service = service
        self._numbers = list(list_numbers(service))
        self._lives = {}
        self._values = count(1)
        """No value is a default or equals another, so that each change shows."""

    def start_workers(self) -> None:
        for worker, classes in self._service.items():
            for owner in classes:
                self._lives[worker, owner] = self._fleet.join(owner.build(Settings, service="app"), instance=worker)

    def fill(self) -> None:
        """Push each key of the old release, so that `unset` has something to remove."""
        keys = [number.key for number in self._numbers if number.worker == "old"]
        self._fleet.push("app", dict.fromkeys(keys, next(self._values)))

    def push(self, name: str) -> Effect:
        return self._run("push", name, "push", "app", f"{name}={next(self._values)}")

    def push_file(self, name: str) -> Effect:
        """Push a file in which the part of *name* before its dot is a section."""
        content = next(self._values)
        for part in reversed(name.split(".")):
            content = {part: content}
        self._file.write_text(json.dumps(content))
        return self._run("push --file", name, "push", "app", "--file", self._file)

    def unset(self, name: str) -> Effect:
        return self._run("unset", name, "unset", "app", name)

    def _run(self, command: str, name: str, *arguments: object) -> Effect:
        before = dict(self._read())
        exit_code = self._ann.run(*arguments).exit_code
        self._fleet.settle()
        return Effect(command, name, exit_code, {number for number, value in self._read() if value != before[number]})

    def _read(self) -> Iterator[tuple[Number, int]]:
        for number in self._numbers:
            yield number, number.read(self._lives[number.worker, number.owner].current)

"""Which settings a name stands for. Plain pydantic-settings decides for variables, and the declarations for keys."""

import json
import os
from collections.abc import Iterable, Iterator
from functools import lru_cache, reduce
from itertools import product
from typing import NamedTuple
from unittest.mock import patch

from pydantic import BaseModel, ValidationError
from pydantic_settings import BaseSettings

from tests.model.names.services import RENAMED, Route, Service, SettingsClass, list_routes


class Number(NamedTuple):
    """A setting as one worker declares it."""

    worker: str
    owner: SettingsClass
    route: Route

    @property
    def key(self) -> str:
        return ".".join(field.name for field in self.route)

    @property
    def setting(self) -> str:
        """A label such as `Orders.db.rate`, which is the same in both releases."""
        return f"{self.owner.name}.{self.key.replace(RENAMED, '')}"

    @property
    def paths(self) -> list[str]:
        """Each way to write the key with field names and aliases."""
        return [".".join(names) for names in product(*(field.names for field in self.route))]

    def guess_variables(self) -> Iterator[str]:
        """Yield what a user could take for its variable, such as `APP_DB__RATE`, or its section's: `APP_DB.rate`."""
        for path, prefix in product(self.paths, (self.owner.prefix, "")):
            first, dot, rest = path.partition(".")
            nested = path.replace(".", self.owner.delimiter or "__")
            yield prefix + nested
            yield prefix + nested.upper()
            yield prefix + path
            yield prefix + first.upper() + dot + rest

    def is_set_by(self, name: str) -> bool:
        """Return whether a variable sets this number. `APP_DB.rate` stands for `APP_DB='{"rate": 1}'`."""
        variable, _, field = name.partition(".")
        own_names = self.route[-1].names
        if field and field not in own_names:
            return False
        plain = _start_plain(self.owner, variable, json.dumps(dict.fromkeys(own_names, 1)) if field else "1")
        return plain is not None and self.read(plain) == 1

    def read(self, settings: BaseModel) -> int:
        return reduce(getattr, self.key.split("."), settings)


@lru_cache
def _build_plain(owner: SettingsClass) -> type[BaseModel]:
    return owner.build(BaseSettings)


@lru_cache
def _start_plain(owner: SettingsClass, variable: str, text: str) -> BaseModel | None:
    """Return a plain object whose environment has one variable, or None if the class rejects that variable."""
    try:
        with patch.dict(os.environ, {variable: text}):
            return _build_plain(owner)()
    except ValidationError:
        return None


def list_numbers(service: Service) -> Iterator[Number]:
    for worker, classes in service.items():
        for owner in classes:
            yield from (Number(worker, owner, route) for route in list_routes(owner.fields))


def list_names(numbers: list[Number]) -> list[str]:
    """Return keys, aliases with and without their paths, and variables. Not all of them stand for a setting."""
    names = set()
    for number in numbers:
        names.update(number.paths, number.route[-1].aliases, number.guess_variables())
    return sorted(names)


def find_meanings(numbers: list[Number], name: str) -> list[set[Number]]:
    """Return each set of numbers that a name can stand for. A name without any must be refused.

    A key outranks a variable, and both outrank another spelling and a nested field's alias without its path.
    """
    exact = find_by_key(numbers, name) or find_by_variable(numbers, name)
    if exact:
        return [exact]
    meanings = []
    for other in list_names(numbers):
        if fold(other) == fold(name):
            meanings += [find(numbers, other) for find in (find_by_key, find_by_variable, find_by_alias)]
    return [meaning for meaning in meanings if meaning]


def find_by_key(numbers: list[Number], key: str) -> set[Number]:
    return {number for number in numbers if key in number.paths}


def find_by_variable(numbers: list[Number], variable: str) -> set[Number]:
    return {number for number in numbers if number.is_set_by(variable)}


def find_by_alias(numbers: list[Number], alias: str) -> set[Number]:
    return {number for number in numbers if alias in number.route[-1].aliases}


def get_settings(numbers: Iterable[Number]) -> set[str]:
    return {number.setting for number in numbers}


def fold(name: str) -> str:
    return name.lower().replace("-", "_")

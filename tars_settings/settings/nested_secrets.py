"""The values that nested `BaseSettings` classes read from their own secrets directories.

Such a class reads its directory whenever it is instantiated, and passes nothing through the sources of the outer class.
The files are therefore read a second time here, only to find out what to mask.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple

from pydantic import BaseModel
from pydantic_settings import BaseSettings, SecretsSettingsSource

from tars_settings.settings.fields import all_types_in, fields_of
from tars_settings.settings.local_files import to_paths


class NestedSecrets(NamedTuple):
    """The values that a nested class got from its secrets directory, by input name."""

    model: type[BaseSettings]
    values: Mapping[str, Any]


def read_nested_secrets(model: type[BaseModel]) -> Iterator[NestedSecrets]:
    """Yield the current values in the secrets directories of the classes that are nested in *model*, at any depth.

    A default such as `database: Database = Database()` has read the files at import time, so its values are included.
    """
    find = _find_nested if model.__pydantic_complete__ else _find_nested.__wrapped__
    for nested, defaults in find(model):
        if values := _read_directories(nested):
            yield NestedSecrets(nested, values)
            names = {field.input_in(values): name for name, field in fields_of(nested).items() if field.inputs}
            for default in defaults:
                yield NestedSecrets(nested, {it: getattr(default, names.get(it, it), None) for it in values})


@lru_cache(maxsize=512)
def _find_nested(model: type[BaseModel]) -> list[tuple[type[BaseSettings], list[BaseSettings]]]:
    """Return each nested settings class, with its instances that are the default of a field or a part of one."""
    types = list(dict.fromkeys(type_ for type_ in all_types_in(model) if isinstance(type_, type)))
    defaults = [field.info.default for type_ in types for field in fields_of(type_).values() if field.info]
    objects = {id(it): it for it in defaults if isinstance(it, BaseModel)}
    for default in (queue := list(objects.values())):  # The list grows during the loop.
        inner = {id(it): it for it in vars(default).values() if isinstance(it, BaseModel) and id(it) not in objects}
        objects |= inner
        queue += inner.values()
    nested = (type_ for type_ in types if issubclass(type_, BaseSettings) and type_ is not model)
    return [(type_, [it for it in queue if isinstance(it, type_)]) for type_ in nested]


def _read_directories(model: type[BaseSettings]) -> dict[str, Any]:
    with suppress(ValueError, OSError):  # The class reports an unreadable file itself, if it is ever instantiated.
        if directories := [path for path in to_paths(model.model_config.get("secrets_dir")) if path.is_dir()]:
            return SecretsSettingsSource(model, directories)()
    return {}

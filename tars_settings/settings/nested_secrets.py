"""The values that nested `BaseSettings` classes read from their own secrets directories.

Such a class reads its directory whenever it is instantiated, and passes nothing through the sources of the outer class.
The files are therefore read a second time here, only to find out what to mask.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple

from pydantic import BaseModel
from pydantic_settings import BaseSettings, SecretsSettingsSource

from tars_settings.settings.annotations import all_types_in
from tars_settings.settings.fields import fields_of, fields_of_types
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
    for nested, defaults in find(model).items():
        values = _read_directories(nested)
        if not values:
            continue
        yield NestedSecrets(nested, values)
        field_names = {field.input_in(values): name for name, field in fields_of(nested).items() if field.inputs}
        for default in defaults:
            held = {name: getattr(default, field_names.get(name, name), None) for name in values}
            yield NestedSecrets(nested, held)


@lru_cache(maxsize=512)
def _find_nested(model: type[BaseModel]) -> dict[type[BaseSettings], list[BaseSettings]]:
    """Return each nested settings class, with its instances that are the default of a field or a part of one."""
    classes = dict.fromkeys(type_ for type_ in all_types_in(model) if isinstance(type_, type))
    defaults = _models_in(field.info.default for field in fields_of_types(classes) if field.info)
    nested: dict[type[BaseSettings], list[BaseSettings]] = {}
    for class_ in classes:
        if issubclass(class_, BaseSettings) and class_ is not model:
            nested[class_] = [default for default in defaults if isinstance(default, class_)]
    return nested


def _models_in(values: Iterable[Any]) -> list[BaseModel]:
    """Return the models among some values and, at any depth, among their attributes. Each object appears once."""
    models: dict[int, BaseModel] = {}
    queue = list(values)
    # The loop appends each model's attributes to `queue`, and so visits the nested models too.
    for value in queue:
        if isinstance(value, BaseModel) and id(value) not in models:
            models[id(value)] = value
            queue += vars(value).values()
    return list(models.values())


def _read_directories(model: type[BaseSettings]) -> dict[str, Any]:
    # Ignore an unreadable file here. The nested class raises the error itself if it is ever instantiated.
    with suppress(ValueError, OSError):
        if directories := [path for path in to_paths(model.model_config.get("secrets_dir")) if path.is_dir()]:
            return SecretsSettingsSource(model, directories)()
    return {}

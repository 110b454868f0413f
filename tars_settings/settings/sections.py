"""The *sections* of a class: nested `BaseSettings` classes, which read variables and files of their own."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from pydantic import BaseModel
from pydantic_settings import BaseSettings

from tars_settings.settings.annotations import types_in
from tars_settings.settings.fields import fields_of, settings_classes_in


class Section(NamedTuple):
    """A nested settings class."""

    key: str
    model: type[BaseSettings]
    is_reported: bool
    """Whether a worker can tell `check` which variables and dotenv entries the class has read."""


def iter_sections(model: type[BaseModel]) -> Iterator[Section]:
    """Yield the sections at any depth, except those in lists and dicts."""
    return _iter_below("", (model,))


def _iter_below(prefix: str, owners: tuple[Any, ...]) -> Iterator[Section]:
    for field in fields_of(owners[-1]).values():
        key = prefix + field.name
        for nested in settings_classes_in(field):
            yield Section(key, nested, _is_reported(nested, owners))
        for type_ in types_in(field.annotation):
            if type_ not in owners:
                yield from _iter_below(f"{key}.", (*owners, type_))


def _is_reported(nested: type[BaseSettings], owners: tuple[Any, ...]) -> bool:
    """A worker reads only the top-level sections' files, and follows variables only from section to section."""
    if len(owners) == 1:
        return True
    has_only_sections_above = all(isinstance(owner, type) and issubclass(owner, BaseSettings) for owner in owners)
    return has_only_sections_above and not nested.model_config.get("env_file")

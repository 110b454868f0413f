"""Which of a worker's dotenv entries each class gets, if a nested `BaseSettings` (a *section*) has its own file.

A worker does not say which file an entry is in, but that matters: a class can forbid entries that it does not read.
So a section's own variable counts as being in that section's file, and any other entry in that of the outer class.
"""

import os
from collections.abc import Iterable

from pydantic_settings import BaseSettings

from tars_settings.protocol.query import LocalInput
from tars_settings.settings.fields import key_of_variable, path_to, settings_classes_in, variable_keys, variables
from tars_settings.settings.local_files import to_paths


def select_entries(
    reader: type[BaseSettings], model: type[BaseSettings], keyed: Iterable[tuple[str, LocalInput]]
) -> list[tuple[str, LocalInput]]:
    """Return the entries that *reader* finds in its files. It is *model*, or one of that class's sections."""
    section_keys = {} if reader is model else variable_keys(reader)
    selected = []
    for new_key, entry in keyed:
        owner = _find_section(model, new_key, entry) or model
        shares_files = bool(_files_of(owner)) and _files_of(owner) <= _files_of(reader)
        if owner is reader or shares_files or key_of_variable(reader, section_keys, entry.variable):
            selected.append((new_key, entry))
    return selected


def _find_section(model: type[BaseSettings], new_key: str, entry: LocalInput) -> type[BaseSettings] | None:
    """Return the section from whose file the worker has read an entry. The release may have removed its field."""
    if "." not in entry.key:
        return None
    name = (new_key or entry.key).partition(".")[0]
    if delimiter := model.model_config.get("env_nested_delimiter"):
        outer_prefixes = tuple((variable + delimiter).upper() for variable in variables(model, name))
        if entry.variable.upper().startswith(outer_prefixes):
            return None
    path = path_to(model, name)
    sections = settings_classes_in(path[0]) if path else []
    return next(filter(_files_of, sections), None)


def _files_of(class_: type[BaseSettings]) -> set[str]:
    return set(map(os.path.abspath, to_paths(class_.model_config.get("env_file"))))

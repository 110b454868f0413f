"""A worker's local values before validation, from which `check` reproduces its startup. Secrets stay on the worker."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace
from pydantic_settings import DotEnvSettingsSource

from tars_settings.config import PREFIX
from tars_settings.live.binding.binding import Binding
from tars_settings.protocol.query import LocalInput
from tars_settings.settings.fields import (
    fields_of,
    key_of_variable,
    settings_classes_in,
    variable_keys,
)
from tars_settings.settings.model import Settings
from tars_settings.settings.provenance import (
    DEFAULTS_SOURCE,
    DOTENV,
    ENVIRONMENT,
    SECRETS_DIR,
    SOURCE_NAMES,
    LocalValues,
)
from tars_settings.settings.redact import Redactor, is_secret_input, to_json_data


def list_local_inputs(
    bindings: Iterable[Binding[Any]], variables: Iterable[str], may_read: Callable[[str], bool]
) -> tuple[LocalInput, ...] | None:
    """Return the local values of a worker's classes, and the names of the other *variables* that the worker has.

    A value is omitted if it is secret for any class, or if *may_read* denies its key. Returns None if a class has not
    loaded yet, or if the operator may read no setting at all.
    """
    wanted = {name.upper() for name in variables}
    found: list[LocalInput] = []
    redactors: list[Redactor] = []
    may_read_any = False
    for binding in bindings:
        if not binding.resolution:
            return None
        settings = binding.resolution.settings
        model = type(settings)
        local = settings.__provenance__.local
        if any(may_read(name) for name in fields_of(model)):
            may_read_any = True
        redactors.append(Redactor.for_settings(settings))
        for values in local.by_source.values():
            redactors.append(Redactor(model, values))
        for entry in (*_iter_variables(model, local, binding.environ, wanted), *_iter_other_inputs(model, local)):
            found.append(entry if _is_public(entry, model, local, may_read) else replace(entry, value=UNSET))
    if not may_read_any:
        return None
    return _withhold_secrets(_drop_unread_duplicates(found), redactors)


def _is_public(entry: LocalInput, model: type[Settings], local: LocalValues, may_read: Callable[[str], bool]) -> bool:
    """Return whether a value may leave the worker, as far as one class can tell."""
    if entry.value == "":
        return True
    if not entry.key or not may_read(entry.key):
        return False
    return not is_secret_input(model, local, entry.key, entry.source, entry.value)


def _drop_unread_duplicates(entries: Sequence[LocalInput]) -> list[LocalInput]:
    """Drop the entry for a variable that one class does not read, if another class reads it."""
    read = {(entry.source, entry.variable) for entry in entries if entry.key}
    return [entry for entry in entries if entry.key or (entry.source, entry.variable) not in read]


def _withhold_secrets(entries: Sequence[LocalInput], redactors: Sequence[Redactor]) -> tuple[LocalInput, ...]:
    """Remove each value that any class withholds, or that contains a secret of any class."""
    withheld = set()
    for entry in entries:
        if entry.value is UNSET or any(redactor.mask(entry.value) != entry.value for redactor in redactors):
            withheld.add(_place_of(entry))
    result = []
    for entry in entries:
        result.append(replace(entry, value=UNSET) if _place_of(entry) in withheld else entry)
    return tuple(result)


def _place_of(entry: LocalInput) -> tuple[str, str]:
    """Return where a value is stored, which is the same for all classes that read it."""
    return entry.source, entry.variable or entry.key


def _iter_variables(
    model: type[Settings], local: LocalValues, environ: Mapping[str, str], wanted: set[str]
) -> Iterator[LocalInput]:
    """Yield the environment variables, dotenv entries and secret files that matter to a class, or are *wanted*."""
    keys = variable_keys(model)
    nested_dotenv = _read_nested_dotenv(model)
    secret_files = {}
    for directory in local.files.secrets_dirs:
        for path in directory.glob("*"):
            secret_files[path.name] = UNSET
    sources: list[tuple[str, Mapping[str, Any]]] = [
        (ENVIRONMENT, environ),
        (DOTENV, {name: value for name, value in nested_dotenv.items() if key_of_variable(model, keys, name)}),
        (DOTENV, local.files.dotenv_variables),
        (SECRETS_DIR, secret_files),
    ]
    for source, values in sources:
        for name, value in values.items():
            if value is None or name.upper().startswith(PREFIX):
                continue
            key = key_of_variable(model, keys, name)
            # Include every dotenv entry, because a class with `extra="forbid"` fails on an entry that it does not read.
            if key or source == DOTENV or name.upper() in wanted:
                yield LocalInput(source=source, key=key, variable=name, value=value)


def _read_nested_dotenv(model: type[Settings]) -> dict[str, str | None]:
    """Return the entries in the dotenv files of the settings classes that are nested in a class."""
    entries: dict[str, str | None] = {}
    for field in fields_of(model).values():
        for nested_class in settings_classes_in(field):
            entries.update(DotEnvSettingsSource(nested_class).env_vars)
    return entries


def _iter_other_inputs(model: type[Settings], local: LocalValues) -> Iterator[LocalInput]:
    """Yield the values from sources that have no variables, such as constructor arguments or a TOML file."""
    for class_name, values in local.by_source.items():
        source = SOURCE_NAMES.get(class_name, class_name)
        if source in (ENVIRONMENT, DOTENV, SECRETS_DIR, DEFAULTS_SOURCE):
            continue
        for field in fields_of(model).values():
            if not field.inputs:
                continue
            input_name = field.input_in(values)
            if input_name in values:
                yield LocalInput(source=source, key=field.name, value=to_json_data(values[input_name]))

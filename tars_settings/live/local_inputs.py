"""A worker's local values before validation, from which `check` reproduces its startup. Secrets stay on the worker."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace
from pydantic_settings import DotEnvSettingsSource
from pydantic_settings.sources import DefaultSettingsSource

from tars_settings.config import PREFIX
from tars_settings.live.binding import Binding
from tars_settings.protocol.query import LocalInput
from tars_settings.settings.fields import (
    fields_of,
    key_of_variable,
    settings_classes_in,
    variable_keys,
)
from tars_settings.settings.model import Settings
from tars_settings.settings.provenance import DOTENV, ENVIRONMENT, SECRETS_DIR, SOURCE_NAMES, LocalValues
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
    is_operator = False
    for binding in bindings:
        if not binding.snapshot:
            return None
        settings = binding.snapshot.settings
        model, local = type(settings), settings.__provenance__.local
        is_operator = is_operator or any(map(may_read, fields_of(model)))
        redactors += [Redactor.for_settings(settings), *(Redactor(model, it) for it in local.by_source.values())]
        for it in _iter_inputs(model, local, binding.environ, wanted):
            is_readable = it.key and may_read(it.key)
            is_public = it.value == "" or (is_readable and not is_secret_input(model, it.key, it.source, it.value))
            found.append(it if is_public else replace(it, value=UNSET))
    read = {(it.source, it.variable) for it in found if it.key}
    found = [it for it in found if it.key or (it.source, it.variable) not in read]
    withheld = {
        (it.source, it.variable or it.key)
        for it in found
        if it.value is UNSET or any(redactor.mask(it.value) != it.value for redactor in redactors)
    }
    inputs = (replace(it, value=UNSET) if (it.source, it.variable or it.key) in withheld else it for it in found)
    return tuple(inputs) if is_operator else None


def _iter_inputs(
    model: type[Settings], local: LocalValues, environ: Mapping[str, str], wanted: set[str]
) -> Iterator[LocalInput]:
    keys = variable_keys(model)
    nested = [type_ for field in fields_of(model).values() for type_ in settings_classes_in(field)]
    nested_dotenv = {name: value for type_ in nested for name, value in DotEnvSettingsSource(type_).env_vars.items()}
    sources: list[tuple[str, Mapping[str, Any]]] = [
        (ENVIRONMENT, environ),
        (DOTENV, {name: value for name, value in nested_dotenv.items() if key_of_variable(model, keys, name)}),
        (DOTENV, local.files.dotenv_variables),
        (SECRETS_DIR, {path.name: UNSET for directory in local.files.secrets_dirs for path in directory.glob("*")}),
    ]
    for source, values in sources:
        for name, value in values.items():
            key = key_of_variable(model, keys, name)
            # A class with `extra="forbid"` rejects any dotenv entry that it does not read, so all of them matter.
            is_relevant = key or source == DOTENV or name.upper() in wanted
            if is_relevant and value is not None and not name.upper().startswith(PREFIX):
                yield LocalInput(source, key, name, value)
    for class_name, values in local.by_source.items():
        source = SOURCE_NAMES.get(class_name, class_name)
        if source in (ENVIRONMENT, DOTENV, SECRETS_DIR, DefaultSettingsSource.__name__):
            continue
        for field in fields_of(model).values():
            if field.inputs and (name := field.input_in(values)) in values:
                yield LocalInput(source, field.name, value=to_json_data(values[name]))

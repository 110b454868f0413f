"""Reproducing a worker's startup on a host that is not a worker, such as a CI runner.

This changes the process's environment and the configuration of the class, so it runs only in the child process of
`check`. Values that the worker did not disclose are replaced with placeholders.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import reduce
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple, get_args

from msgspec import UNSET
from pydantic_core import PydanticUndefined
from pydantic_settings import BaseSettings

from tars_settings.protocol.merge import Assignment, overlay
from tars_settings.protocol.names import overlap, top_level_field
from tars_settings.protocol.query import LocalInput
from tars_settings.settings.constructor import Call
from tars_settings.settings.fields import (
    all_types_in,
    fields_of,
    key_of_variable,
    path_to,
    settings_classes_in,
    types_in,
    variable_keys,
)
from tars_settings.settings.model import FleetSettingsSource, Settings
from tars_settings.settings.provenance import DOTENV, ENVIRONMENT, SOURCE_NAMES, LocalValues
from tars_settings.settings.validation.aliases import resolve_shared_names, use_field_names
from tars_settings.settings.validation.attempt import Attempt, run_attempt
from tars_settings.settings.validation.resolver import Resolver
from tars_settings.settings.validation.snapshot import Snapshot, select

UNKNOWN_SOURCE = "unknown"
"""The source of a local value that overrides the fleet, if nothing else is known about it."""
_REPRODUCED = ("InitSettingsSource", "EnvSettingsSource", "DotEnvSettingsSource", "DefaultSettingsSource")
_URLS = [f"{scheme}://user:placeholder@example.com/0" for scheme in ("https", "postgresql", "redis", "mysql", "amqp")]
_PLACEHOLDERS: list[Any] = ["placeholder" * 4, 1, *_URLS, "user@example.com", [], {}]


class Release(NamedTuple):
    """A settings class, and how the application calls it."""

    model: type[Settings]
    arguments: Mapping[str, Any] = {}
    call: Call | None = None


class DryRun(NamedTuple):
    """The outcome of a startup."""

    snapshot: Snapshot[Settings]
    attempt: Attempt[Settings]
    """The final validation. If it has an error, the startup fails."""
    skipped: Mapping[str, str]
    """The top-level fields that were exempted from validation, each with its error."""
    local: LocalValues


class _Resolver(Resolver[Settings]):
    """Validates all fields except those in `skipped`."""

    def __init__(self, model: type[Settings], local: LocalValues, skipped: Mapping[str, Any]) -> None:
        super().__init__(model, local, None, None, None)
        self._skipped = skipped

    def attempt(self, assignments: Iterable[Assignment]) -> Attempt[Settings]:
        return run_attempt(self._model, None, self._local, assignments, self._skipped)


def keys_set_by(model: type[Settings], inputs: Iterable[LocalInput]) -> list[tuple[str, LocalInput]]:
    """Return each of a worker's local values with the key that it sets in *model*, which is empty if it sets none."""
    keys = variable_keys(model)
    keyed = []
    for local in inputs:
        if local.variable:
            key = key_of_variable(model, keys, local.variable)
        elif path_to(model, local.key):
            key = local.key
        else:
            key = ""
        keyed.append((key, local))
    return keyed


def dry_run(
    release: Release,
    inputs: Sequence[LocalInput],
    assignments: Sequence[Assignment],
    may_skip: Callable[[str], bool],
) -> DryRun:
    """Validate a class with a worker's local values and the fleet's, and with nothing from this host's environment.

    A setting that fails validation gets its next placeholder. It is exempted if none is left, or if its value is known
    and *may_skip* returns True for its key. Raises whatever the sources of the class raise.
    """
    model = release.model
    keyed = keys_set_by(model, inputs)
    placeholders = {key: _placeholders(model, key) for key, it in keyed if key and it.value is UNSET}
    named = use_field_names(model, resolve_shared_names(model, assignments))
    exempted_values: dict[str, Any] = {}
    skipped: dict[str, str] = {}
    with _as_on_worker(model, keyed):
        known = _read_sources(release, keyed)
        while True:
            local = _with_placeholders(model, known, placeholders)
            resolver = _Resolver(model, local, exempted_values)
            attempt = resolver.attempt(named)
            last_problems = {problem.key: problem for problem in attempt.problems if problem.key}
            needs_retry = False
            for key, problem in last_problems.items():
                name = top_level_field(key)
                withheld = [other for other in placeholders if overlap(other, key)]
                replaceable = [other for other in withheld if len(placeholders[other]) > 1]
                if replaceable:
                    placeholders[replaceable[0]].pop(0)
                    needs_retry = True
                    continue
                if name in skipped:
                    continue
                if withheld or (not problem.is_missing and may_skip(key)):
                    exempted_values[name] = _unvalidated(model, name, attempt.input.values)
                    skipped[name] = problem.message
                    needs_retry = True
            if not needs_retry:
                return DryRun(*select(model, resolver, assignments), skipped, local)


def _with_placeholders(model: type[Settings], known: LocalValues, placeholders: Mapping[str, list[Any]]) -> LocalValues:
    """Return the local values with the first remaining placeholder of each withheld one, which overrides the fleet."""
    values = dict(known.values)
    above = dict(known.above or {})
    for key, candidates in placeholders.items():
        placeholder = _nest(model, key, candidates[0])
        values = overlay(values, placeholder)
        above = overlay(above, placeholder)
    return replace(known, values=values, above=above)


def _placeholders(model: type[Settings], key: str) -> list[Any]:
    """Return values to try in place of one that is unknown."""
    field = path_to(model, key)[-1]
    choices = [choice for type_ in types_in(field.annotation) for choice in get_args(type_) if isinstance(choice, str)]
    default = field.default
    return [*([] if default is PydanticUndefined or not default else [default]), *choices[:1], *_PLACEHOLDERS]


def _nest(model: type[Settings], key: str, value: Any) -> Any:
    for field in reversed(path_to(model, key)):
        value = {(*field.inputs, field.name)[0]: value}
    return value


def _unvalidated(model: type[Settings], name: str, values: Mapping[str, Any]) -> Any:
    field = fields_of(model)[name]
    value = values.get(field.input_in(values), field.default)
    return Path(value) if isinstance(value, str) and Path in types_in(field.annotation) else value


@contextmanager
def _as_on_worker(model: type[Settings], keyed: Sequence[tuple[str, LocalInput]]) -> Iterator[None]:
    """Replace this host's environment, dotenv files, secrets directories and command line with a worker's."""
    configs: list[Any] = []
    for type_ in all_types_in(model):
        if isinstance(type_, type) and issubclass(type_, BaseSettings):
            configs.append(type_.model_config)
    saved_configs = [dict(config) for config in configs]
    saved_environment = dict(os.environ)
    with TemporaryDirectory() as directory:
        dotenv = Path(directory, ".env")
        lines = [f"{name}={_quote(text)}\n" for name, text in _variables_from(DOTENV, keyed).items()]
        dotenv.write_text("".join(lines), "utf-8")
        try:
            os.environ.clear()
            os.environ.update(_variables_from(ENVIRONMENT, keyed))
            for config in configs:
                env_file = dotenv if config is model.model_config or config.get("env_file") else None
                config.update(env_file=env_file, env_file_encoding="utf-8", secrets_dir=None, cli_parse_args=None)
            yield
        finally:
            os.environ.clear()
            os.environ.update(saved_environment)
            for config, before in zip(configs, saved_configs, strict=True):
                config.clear()
                config.update(before)


def _variables_from(source: str, keyed: Sequence[tuple[str, LocalInput]]) -> dict[str, str]:
    """Return the variables to reproduce from a worker's environment or dotenv file."""
    variables = {}
    for new_key, local in keyed:
        if local.source != source or not local.variable:
            continue
        if new_key and local.value is UNSET:
            continue  # It gets a placeholder.
        # The variable of a removed field still reaches the enclosing model, which may forbid it.
        if source == ENVIRONMENT and not new_key and not local.key:
            continue
        variables[local.variable] = "unknown" if local.value is UNSET else str(local.value)
    return variables


def _quote(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def _read_sources(release: Release, keyed: Sequence[tuple[str, LocalInput]]) -> LocalValues:
    """Read the variables with the class's own sources. For any other source, use what the worker got from it."""
    model = release.model
    ignored = ("_env_file", "_secrets_dir", "_cli_")
    reader = model.__new__(model)
    BaseSettings.__init__(reader, **{k: value for k, value in release.arguments.items() if not k.startswith(ignored)})
    local = reader.__provenance__.local
    reported: dict[str, dict[str, Any]] = {}
    for key, it in keyed:
        if key and not it.variable and it.value is not UNSET:
            reported[it.source] = overlay(reported.get(it.source, {}), _nest(model, key, it.value))
    sources = {source: reported.get(source, {}) for source in (UNKNOWN_SOURCE, SOURCE_NAMES["CliSettingsSource"])}
    for class_name, values in local.by_source.items():
        source = SOURCE_NAMES.get(class_name, class_name)
        sources[source] = overlay(reported.get(source, {}), values if class_name in _REPRODUCED else {})
    names = list(sources)
    higher = names[: names.index(FleetSettingsSource.__name__)]
    nested = {name for field in fields_of(model).values() if settings_classes_in(field) for name in field.inputs}
    above = {name: value for name, value in (local.above or {}).items() if name in nested}
    return replace(
        local,
        values=reduce(overlay, (sources[name] for name in reversed(names)), dict[str, Any]()),
        above=reduce(overlay, (sources[name] for name in reversed(higher)), above),
        call=release.call,
    )

"""Reproducing a worker's startup on a host that is not a worker, such as a CI runner.

This changes the process's environment and the configuration of the class, so it runs only in the child process of
`check`. Values that the worker did not disclose are replaced with placeholders.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple, get_args

from msgspec import UNSET
from pydantic_core import PydanticUndefined
from pydantic_settings import BaseSettings

from tars_settings.cli.compat_check.dotenv_files import select_entries
from tars_settings.protocol.merge import Assignment, overlay
from tars_settings.protocol.names import overlap, top_level_field
from tars_settings.protocol.query import LocalInput
from tars_settings.settings.annotations import all_types_in, types_in
from tars_settings.settings.constructor import Call
from tars_settings.settings.fields import fields_of, key_of_variable, path_to, settings_classes_in, variable_keys
from tars_settings.settings.model import FleetSettingsSource, Settings
from tars_settings.settings.provenance import DEFAULTS_SOURCE, DOTENV, ENVIRONMENT, SOURCE_NAMES, LocalValues
from tars_settings.settings.validation.aliases import resolve_shared_names, use_field_names
from tars_settings.settings.validation.attempt import Attempt, run_attempt
from tars_settings.settings.validation.resolution import Resolution, select
from tars_settings.settings.validation.resolver import Resolver

UNKNOWN_SOURCE = "unknown"
"""The source name for a local value that overrides pushed values, if the worker has not said where it comes from."""
_REPRODUCED = ("InitSettingsSource", "EnvSettingsSource", "DotEnvSettingsSource", DEFAULTS_SOURCE)
_HOST_ARGUMENTS = ("_env_file", "_secrets_dir", "_cli_")
"""The prefixes of the constructor arguments that would read this host's files or command line."""
_HOST_ERRORS = ("value_error", "assertion_error", "path_", "parent_does_not_exist", "import_error", "zoneinfo_")
"""The prefixes of pydantic's error types that can depend on the host."""
_URLS = [f"{scheme}://user:placeholder@example.com/0" for scheme in ("https", "postgresql", "redis", "mysql", "amqp")]
_PLACEHOLDERS: list[Any] = ["placeholder" * 4, 1, *_URLS, "user@example.com", [], {}]


class Release(NamedTuple):
    """A settings class, and how the application calls it."""

    model: type[Settings]
    arguments: Mapping[str, Any] = {}
    call: Call | None = None


class DryRun(NamedTuple):
    """The outcome of a startup."""

    resolution: Resolution[Settings]
    attempt: Attempt[Settings]
    """The final validation. If it has an error, the startup fails."""
    skipped: Sequence[str]
    """The top-level fields that were exempted from validation."""
    errors: Mapping[str, str]
    """The error of each setting that failed on a value other than a placeholder, in any of the attempts."""
    local: LocalValues
    with_all_pushes: Attempt[Settings]
    """The validation before any push is rejected. If a model validator always fails here, *attempt* has no pushes."""


class _Resolver(Resolver[Settings]):
    """Validates all fields except those in `skipped`."""

    def __init__(self, model: type[Settings], local: LocalValues, skipped: Mapping[str, Any]) -> None:
        super().__init__(model, local, None, None, None)
        self._skipped = skipped

    def attempt(self, assignments: Iterable[Assignment]) -> Attempt[Settings]:
        return run_attempt(self._model, None, self._local, assignments, self._skipped)


class _Substitutes:
    """What stands in for the values that cannot be reproduced on this host: placeholders, and exempted fields."""

    def __init__(
        self, model: type[Settings], keyed: Sequence[tuple[str, LocalInput]], may_skip: Callable[[str, bool], bool]
    ) -> None:
        self._model = model
        self._may_skip = may_skip
        self._placeholders: dict[str, list[Any]] = {}
        """The values left to try for each withheld key. The first one is in use."""
        for key, local in keyed:
            if key and local.value is UNSET:
                self._placeholders[key] = _placeholders(model, key)
        self.exempted_values: dict[str, Any] = {}
        """The unvalidated value of each exempted top-level field."""
        self.errors: dict[str, str] = {}
        """The error of each setting that has failed on a value other than a placeholder."""

    def fill_in(self, known: LocalValues) -> LocalValues:
        """Return the local values with the current placeholder of each withheld one, which overrides the fleet."""
        values = dict(known.values)
        above = dict(known.above or {})
        for key, candidates in self._placeholders.items():
            placeholder = _nest(self._model, key, candidates[0])
            values = overlay(values, placeholder)
            above = overlay(above, placeholder)
        return replace(known, values=values, above=above)

    def work_around(self, attempt: Attempt[Settings]) -> bool:
        """For each key that failed validation, try its next placeholder, or else exempt its field if that is allowed.

        Return whether anything changed, so that another attempt is worthwhile.
        """
        last_problems = {problem.key: problem for problem in attempt.problems if problem.key}
        keys_with_host_error = set()
        for problem in attempt.problems:
            if problem.id:
                error_type, _ = problem.id
                if error_type.startswith(_HOST_ERRORS):
                    keys_with_host_error.add(problem.key)
        has_changed = False
        for key, problem in last_problems.items():
            name = top_level_field(key)
            withheld = [other for other in self._placeholders if overlap(other, key)]
            replaceable = [other for other in withheld if len(self._placeholders[other]) > 1]
            if not withheld and not problem.is_missing:
                self.errors[key] = problem.message
            if replaceable:
                self._placeholders[replaceable[0]].pop(0)
                has_changed = True
            elif name in self.exempted_values:
                continue
            elif withheld or (not problem.is_missing and self._may_skip(key, key in keys_with_host_error)):
                self.exempted_values[name] = _unvalidated(self._model, name, attempt.input.values)
                has_changed = True
        return has_changed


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
    may_skip: Callable[[str, bool], bool],
) -> DryRun:
    """Validate a class with a worker's local values and the fleet's, and with nothing from this host's environment.

    A setting that fails validation gets its next placeholder. It is exempted if none is left, or if its value is known
    and *may_skip* returns True, given its key and whether it has one of the `_HOST_ERRORS`. Raises whatever the sources
    of the class raise.
    """
    model = release.model
    keyed = keys_set_by(model, inputs)
    substitutes = _Substitutes(model, keyed, may_skip)
    named = use_field_names(model, resolve_shared_names(model, assignments))
    with _as_on_worker(model, keyed):
        known = _read_sources(release, keyed)
        # Retry until there is no failure left to work around. This ends, because each retry uses up a placeholder or
        # exempts a setting, and there is a limited number of both.
        while True:
            local = substitutes.fill_in(known)
            resolver = _Resolver(model, local, substitutes.exempted_values)
            attempt = resolver.attempt(named)
            needs_retry = substitutes.work_around(attempt)
            if not needs_retry:
                resolution, chosen = select(model, resolver, assignments)
                skipped = list(substitutes.exempted_values)
                return DryRun(resolution, chosen, skipped, substitutes.errors, local, with_all_pushes=attempt)


def _placeholders(model: type[Settings], key: str) -> list[Any]:
    """Return values to try in place of one that is unknown: its default, its first choice, then generic ones."""
    field = path_to(model, key)[-1]
    candidates = []
    if field.default is not PydanticUndefined and field.default:
        candidates.append(field.default)
    choices: list[str] = []
    for type_ in types_in(field.annotation):
        choices += [choice for choice in get_args(type_) if isinstance(choice, str)]
    if choices:
        candidates.append(choices[0])
    return candidates + _PLACEHOLDERS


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
    classes = [type_ for type_ in all_types_in(model) if isinstance(type_, type) and issubclass(type_, BaseSettings)]
    configs: list[Any] = [class_.model_config for class_ in classes]
    saved_configs = [dict(config) for config in configs]
    saved_environment = dict(os.environ)
    with TemporaryDirectory() as directory:
        env_files = {}
        for number, class_ in enumerate(classes):
            if class_ is model or class_.model_config.get("env_file"):
                entries = _variables_from(DOTENV, select_entries(class_, model, keyed))
                env_files[class_] = path = Path(directory, f"{number}.env")
                path.write_text("".join(f"{name}={_quote(text)}\n" for name, text in entries.items()), "utf-8")
        try:
            os.environ.clear()
            os.environ.update(_variables_from(ENVIRONMENT, keyed))
            for class_, config in zip(classes, configs, strict=True):
                env_file = env_files.get(class_)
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
            # The worker did not disclose this value, so `_Substitutes` supplies a placeholder instead.
            continue
        # Skip an environment variable that neither the new class (`new_key`) nor the running class (`local.key`) uses.
        # The variable of a removed setting is kept, because its enclosing model may reject it as an extra field.
        if source == ENVIRONMENT and not new_key and not local.key:
            continue
        variables[local.variable] = "unknown" if local.value is UNSET else str(local.value)
    return variables


def _quote(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def _read_sources(release: Release, keyed: Sequence[tuple[str, LocalInput]]) -> LocalValues:
    """Read the variables with the class's own sources. For any other source, use what the worker got from it."""
    model = release.model
    arguments = {name: value for name, value in release.arguments.items() if not name.startswith(_HOST_ARGUMENTS)}
    reader = model.__new__(model)
    BaseSettings.__init__(reader, **arguments)
    local = reader.__provenance__.local
    reported = _reported_by_source(model, keyed)

    # The values of each source. The order of this dict is the order of priority, highest first.
    sources: dict[str, dict[str, Any]] = {}
    for source in (UNKNOWN_SOURCE, SOURCE_NAMES["CliSettingsSource"]):
        sources[source] = reported.get(source, {})
    for class_name, read_here in local.by_source.items():
        source = SOURCE_NAMES.get(class_name, class_name)
        sources[source] = reported.get(source, {})
        if class_name in _REPRODUCED:
            sources[source] = overlay(sources[source], read_here)

    layers = list(sources.values())
    fleet_position = list(sources).index(FleetSettingsSource.__name__)
    values = _merge(layers)
    above = _merge([*layers[:fleet_position], _of_nested_settings(model, local.above or {})])
    return replace(local, values=values, above=above, call=release.call)


def _reported_by_source(model: type[Settings], keyed: Sequence[tuple[str, LocalInput]]) -> dict[str, dict[str, Any]]:
    """Return the values that a worker disclosed and that come from no variable, as one nested dict per source."""
    reported: dict[str, dict[str, Any]] = {}
    for key, local in keyed:
        if key and not local.variable and local.value is not UNSET:
            earlier = reported.get(local.source, {})
            reported[local.source] = overlay(earlier, _nest(model, key, local.value))
    return reported


def _of_nested_settings(model: type[Settings], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return only the values of the fields that hold a settings class, which has its own sources."""
    names: set[str] = set()
    for field in fields_of(model).values():
        if settings_classes_in(field):
            names.update(field.inputs)
    return {name: value for name, value in values.items() if name in names}


def _merge(layers: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Deep-merge nested dicts. The first one has the highest priority."""
    merged: dict[str, Any] = {}
    for layer in reversed(layers):
        merged = overlay(merged, layer)
    return merged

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

    def key_of(it: LocalInput) -> str:
        return key_of_variable(model, keys, it.variable) if it.variable else it.key if path_to(model, it.key) else ""

    return [(key_of(it), it) for it in inputs]


def dry_run(
    release: Release,
    inputs: Sequence[LocalInput],
    assignments: Sequence[Assignment],
    may_skip: Callable[[str], bool],
) -> DryRun:
    """Validate a class with a worker's local values and the fleet's, and with nothing from this host's environment.

    A setting that fails validation is exempted if *may_skip* returns True for its key. Raises whatever the sources of
    the class raise.
    """
    model, keyed = release.model, keys_set_by(release.model, inputs)
    options = {key: _placeholders(model, key) for key, it in keyed if key and it.value is UNSET}
    named = use_field_names(model, resolve_shared_names(model, assignments))
    values: dict[str, Any] = {}
    skipped: dict[str, str] = {}
    with _as_on_worker(model, keyed):
        known = _read_sources(release, keyed)
        while True:
            placeholders = [_nest(model, key, candidates[0]) for key, candidates in options.items()]
            local = replace(
                known,
                values=reduce(overlay, placeholders, dict(known.values)),
                above=reduce(overlay, placeholders, dict(known.above or {})),
            )
            resolver = _Resolver(model, local, values)
            attempt, is_done = resolver.attempt(named), True
            for key, problem in {p.key: p for p in attempt.problems if p.key}.items():
                name = top_level_field(key)
                unknown = [other for other in options if overlap(other, key)]
                if more := [other for other in unknown if len(options[other]) > 1]:
                    del options[more[0]][0]
                    is_done = False
                elif name not in skipped and (unknown or (not problem.is_missing and may_skip(key))):
                    values[name], skipped[name] = _unvalidated(model, name, attempt.input.values), problem.message
                    is_done = False
            if is_done:
                return DryRun(*select(model, resolver, assignments), skipped, local)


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
    configs: list[Any] = [
        type_.model_config
        for type_ in all_types_in(model)
        if isinstance(type_, type) and issubclass(type_, BaseSettings)
    ]
    saved, environ = [dict(config) for config in configs], dict(os.environ)
    variables = [(key, it) for key, it in keyed if it.variable and not (key and it.value is UNSET)]
    # The variable of a removed field still reaches the enclosing model, which may forbid it.
    exported = [it for key, it in variables if (key or it.key) and it.source == ENVIRONMENT]
    with TemporaryDirectory() as directory:
        dotenv = Path(directory, ".env")
        entries = {
            it.variable: "unknown" if it.value is UNSET else it.value for _, it in variables if it.source == DOTENV
        }
        dotenv.write_text("".join(f"{name}={_quote(str(value))}\n" for name, value in entries.items()), "utf-8")
        try:
            os.environ.clear()
            os.environ.update({it.variable: "unknown" if it.value is UNSET else str(it.value) for it in exported})
            for config in configs:
                env_file = dotenv if config is model.model_config or config.get("env_file") else None
                config.update(env_file=env_file, env_file_encoding="utf-8", secrets_dir=None, cli_parse_args=None)
            yield
        finally:
            os.environ.clear()
            os.environ.update(environ)
            for config, before in zip(configs, saved, strict=True):
                config.clear()
                config.update(before)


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

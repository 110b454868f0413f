"""`explain`: which source supplied a setting's value, and which sources it overrides."""

import os
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import groupby
from operator import attrgetter
from typing import Any

from dotenv import dotenv_values
from pydantic_core import PydanticUndefined

from tars_settings.limits import LATEST_UNIX_S
from tars_settings.mask import MASK
from tars_settings.protocol.merge import Assignment, build_origins, look_up, merge, origins_at
from tars_settings.protocol.names import join_names, keys_above, overlap
from tars_settings.settings.fields import ModelField, input_at, path_to, require_field, variables
from tars_settings.settings.local_files import LocalFiles
from tars_settings.settings.model import FleetSettingsSource, Settings
from tars_settings.settings.provenance import ASSIGNMENT, DOTENV, ENVIRONMENT, SECRETS_DIR, SOURCE_NAMES, Provenance
from tars_settings.settings.redact import Redactor, has_nested_secret, is_from_secret_source, mask_setting, to_json_data
from tars_settings.settings.state.assigned import find_own_values
from tars_settings.settings.validation.local_keys import nested_source
from tars_settings.text import author
from tars_settings.tracebacks import without_locals

# The values of `Origin.source` that code tests for. They are public, so they cannot be reworded.
FLEET = "fleet"
_DEFAULT = "default"


@dataclass(frozen=True)
class Origin:
    """A value that one source supplies for a setting, and who set it."""

    source: str
    """`assignment`, `argument`, `command line`, `environment`, `dotenv file`, `secrets directory`, `fleet`, `default`,
    or the class name of a custom source."""
    value: Any
    """The value as the source supplied it, with secrets masked."""
    place: str = ""
    """The environment variable, the file, or the scope of the push."""
    epoch: int = 0
    """The revision of the push. This field and the following ones are set only for pushed values."""
    writer: str = ""
    by: str = ""
    """The user who pushed the value, as reported by the operator's host."""
    at: int = 0
    """When the value was pushed, as a Unix timestamp."""
    reason: str = ""

    def __str__(self) -> str:
        return format_origin(self, f"revision {self.epoch} of {self.place}")


def format_origin(origin: Origin, push: str) -> str:
    """Return a description of an origin. *push* is how it refers to the push, if the value comes from the fleet."""
    if origin.source != FLEET:
        return f"{origin.source}: {origin.place}" if origin.place else origin.source
    time = datetime.fromtimestamp(min(origin.at, LATEST_UNIX_S), UTC).strftime("%Y-%m-%d %H:%M UTC")
    reason = " ".join(origin.reason.split())
    return f"fleet, {push} by {author(origin)}, {time}" + (f": {reason}" if reason else "")


@dataclass(frozen=True)
class Explanation:
    """The sources that supply a value for a setting. `str()` formats them for display."""

    key: str
    value: Any
    """The effective value, with secrets masked."""
    origins: tuple[Origin, ...]
    """All sources, highest precedence first. Empty for a copied object, whose sources are unknown."""

    @property
    def winner(self) -> Origin | None:
        """The source of the effective value."""
        return self.origins[0] if self.origins else None

    @property
    def hidden(self) -> tuple[Origin, ...]:
        """The sources that `winner` overrides."""
        return self.origins[1:]

    def __str__(self) -> str:
        lines = [f"{self.key} = {self.value!r}", f"  from {self.winner or 'an unknown source: this object is a copy'}"]
        return "\n".join([*lines, *(f"  overrides {origin.value!r} from {origin}" for origin in self.hidden)])


@without_locals
def explain(settings: Settings, key: str) -> Explanation:
    """Return which source supplied a setting's value, and which sources it overrides.

    Args:
        settings: An instance created by calling its class, or `live.current`.
        key: A field name, or a dotted path such as `audio.gain`.

    Raises:
        KeyError: the class has no such setting.
    """
    return build_explanation(settings, key, Redactor.for_settings(settings))


def build_explanation(settings: Settings, key: str, redactor: Redactor) -> Explanation:
    """Like `explain`, with a *redactor* for the settings that several calls can share."""
    require_field(type(settings), key)
    path = path_to(type(settings), key)
    value = input_at(settings, [[field.name] for field in path])
    if value is PydanticUndefined:
        value = None  # The key is inside an optional model that is None, or is absent from a dict.

    found = list(_iter_origins(settings, key, path))
    if _is_assigned(settings, path):
        found.insert(0, Origin(ASSIGNMENT, value, "by the application"))
    if found and found[0].source == _DEFAULT:
        # If another source sets part of a nested model, the other parts use the nested class's defaults.
        found[0] = replace(found[0], value=value)

    sources = [origin.source for origin in found]
    winning_source = sources[0] if sources else ""

    def mask(value: Any, source: str) -> Any:
        is_merged = isinstance(to_json_data(value), dict)  # Dicts and models are merged across sources.
        return _mask(path, key, value, sources if is_merged else [source], redactor)

    origins = tuple(replace(origin, value=mask(origin.value, origin.source)) for origin in found)
    return Explanation(key=key, value=mask(value, winning_source), origins=origins)


def _is_assigned(settings: Settings, path: Sequence[ModelField]) -> bool:
    """Return whether the application has assigned a setting, a part of it, or a model that contains it."""
    key = join_names(field.name for field in path)
    return any(overlap(join_names(assigned), key) for assigned in find_own_values(settings).paths)


def _mask(path: Sequence[ModelField], key: str, value: Any, sources: Sequence[str], redactor: Redactor) -> Any:
    """Return a value with its secrets masked, given the *sources* that may have contributed to it."""
    if any(is_from_secret_source(path[-1], source, redactor.local) for source in sources):
        return MASK
    # A nested class reads its own directory for whatever the sources omit, which looks like a default from outside.
    has_secret = value is not None and has_nested_secret(path, redactor.nested_secrets)
    if has_secret and (_DEFAULT in sources or isinstance(to_json_data(value), dict | list)):
        return MASK
    masked = mask_setting(path, key, value)
    if FLEET in sources:  # If pushed strings were scanned, an operator could push guesses and see which gets masked.
        return masked
    data = to_json_data(masked)
    scanned = redactor.mask(data)
    return masked if scanned == data else scanned


def _iter_origins(settings: Settings, key: str, path: list[ModelField]) -> Iterator[Origin]:
    provenance: Provenance | None = getattr(settings, "__provenance__", None)
    if provenance is None:
        return
    model, local = type(settings), provenance.local
    names = [field.inputs for field in path]
    has_local_origin = False
    for class_name, values in local.by_source.items():
        if class_name == FleetSettingsSource.__name__:
            # A nested settings class reads its own variables, which override the fleet.
            value = input_at(local.above, names)
            if value is not PydanticUndefined and not has_local_origin:
                source = nested_source(model, key)
                yield Origin(source, value, _find_place(model, local.files, key, source))
            yield from _iter_fleet_origins(provenance.assignments, key)
        elif class_name != "DefaultSettingsSource":
            value = input_at(values, names)
            if value is not PydanticUndefined:
                has_local_origin = True
                source = SOURCE_NAMES.get(class_name, class_name)
                yield Origin(source, value, _find_place(model, local.files, key, source))
    default: Any = PydanticUndefined
    for field in path:
        default = getattr(default, field.name, field.default)
    if default is not PydanticUndefined:
        yield Origin(_DEFAULT, default)


def _iter_fleet_origins(assignments: Iterable[Assignment], key: str) -> Iterator[Origin]:
    """Yield the value from each scope that sets a key, highest precedence first."""
    by_scope = [list(group) for _, group in groupby(assignments, key=lambda assignment: assignment.scope)]
    for of_scope in reversed(by_scope):
        if causes := origins_at(build_origins(of_scope), key):
            cause = max(causes.values(), key=attrgetter("push"))
            yield Origin(
                source=FLEET,
                value=look_up(merge(of_scope), key),
                place=cause.scope,
                epoch=cause.epoch,
                writer=cause.writer,
                by=cause.by,
                at=cause.at,
                reason=cause.reason,
            )


def _find_place(model: type[Settings], files: LocalFiles, key: str, source: str) -> str:
    """Return the environment variable or file that sets a key, possibly as part of a nested model in JSON."""
    names = [name for upper_key in keys_above(key) for name in variables(model, upper_key)]
    if source == ENVIRONMENT:
        return _match(model, names, os.environ)
    if source == DOTENV:
        return _find_dotenv_place(model, files, names)
    if source == SECRETS_DIR:
        paths = {path.name: path for directory in files.secrets_dirs for path in directory.glob("*")}
        return str(paths.get(_match(model, names, paths), ""))
    return ""


def _find_dotenv_place(model: type[Settings], files: LocalFiles, names: Sequence[str]) -> str:
    """Return the variable and the dotenv file that set one of *names*.

    Opening a named pipe again could block, so a value that no regular file accounts for is attributed to the pipes.
    """
    loaded = _match(model, names, files.dotenv_variables)
    pipes: list[str] = []
    for path in reversed(list(files.existing_env_files())):
        if not path.is_file():
            pipes.insert(0, str(path))
            continue
        values = dotenv_values(path, encoding=files.env_file_encoding)
        name = _match(model, names, values)
        if not name:
            continue
        if not pipes or values[name] == files.dotenv_variables.get(loaded):
            return f"{name} in {path}"
        break  # A later pipe overrides this file.
    return f"{loaded} in {' or '.join(pipes)}" if loaded and pipes else ""


def _match(model: type[Settings], names: Iterable[str], available: Iterable[str]) -> str:
    """Return the first of *names* that is in *available*, in the spelling used there."""
    is_case_sensitive = model.model_config.get("case_sensitive")
    spelled = {name if is_case_sensitive else name.upper(): name for name in available}
    return next((spelled[name] for name in names if name in spelled), "")

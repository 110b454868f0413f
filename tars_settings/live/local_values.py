"""Reading the local sources for `join` and `reload`, without losing what the application's object already has.

`join` reads the sources again, because a program may have called `load_dotenv()` in between. The program may also have
removed a token from `os.environ`, or deleted a file. Such a value stays in effect, with the precedence of its source.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pydantic import BaseModel

from tars_settings.protocol.merge import overlay
from tars_settings.settings.fields import fields_of
from tars_settings.settings.model import Settings, read_local_values
from tars_settings.settings.provenance import LocalValues, local_values_of

_FLEET = "FleetSettingsSource"
_NEVER_KEPT = ("InitSettingsSource", "DefaultSettingsSource", _FLEET)
"""The arguments are passed again, except to a copy, which does not inherit them."""


def read_at_join(model: type[Settings], instance: Settings | None) -> LocalValues:
    """Return the local values, plus those of the *instance* that have vanished. Raises ConfigurationError."""
    earlier = local_values_of(instance)
    local = read_local_values(model, instance, earlier)
    if earlier is None:
        return local
    by_source = {}
    for source, values in earlier.by_source.items():
        # A dotenv file also has variables that are not for the class.
        by_source[source] = {name: value for name, value in values.items() if name in earlier.values}
    files = replace(local.files, dotenv_variables={**earlier.files.dotenv_variables, **local.files.dotenv_variables})
    return _restore(model, replace(local, files=files), by_source)


def read_at_reload(model: type[Settings], instance: Settings | None, earlier: LocalValues) -> LocalValues:
    """Return the local values, plus those that `join` has kept. A value that is removed after `join` is not kept."""
    local = replace(read_local_values(model, instance, earlier), assigned=earlier.assigned)
    return _restore(model, local, earlier.vanished)


def _restore(model: type[BaseModel], local: LocalValues, earlier: Mapping[str, Mapping[str, Any]]) -> LocalValues:
    """Return *local* plus the *earlier* values, given by source, that their sources no longer have."""
    values, above = dict(local.values), dict(local.above or {})
    by_source, vanished = dict(local.by_source), {}
    stronger: dict[str, Any] = {}
    is_above_fleet = True
    for source, present in local.by_source.items():
        is_above_fleet = is_above_fleet and source != _FLEET
        if source not in _NEVER_KEPT and (lost := _missing(model, earlier.get(source, {}), present)):
            vanished[source] = lost
            by_source[source] = overlay(lost, present)
            in_effect = _missing(model, lost, stronger)
            values = _merge(model, values, in_effect)
            above = _merge(model, above, in_effect) if is_above_fleet else above
        stronger = overlay(by_source[source], stronger)
    if not vanished:
        return local
    return replace(local, values=values, above=above, by_source=by_source, vanished=vanished)


def _missing(model: type[BaseModel], earlier: Mapping[str, Any], present: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parts of the fields in *earlier* that *present* does not set under any of their names."""
    missing = {}
    for name, value in earlier.items():
        present_name = _name_in(model, name, present)
        if present_name not in present:
            missing[name] = value
        elif parts := _missing_parts(value, present[present_name]):
            missing[present_name] = parts
    return missing


def _missing_parts(earlier: Any, present: Any) -> dict[str, Any]:
    missing = {}
    if isinstance(earlier, dict) and isinstance(present, dict):
        for name, value in earlier.items():
            if name not in present:
                missing[name] = value
            elif parts := _missing_parts(value, present[name]):
                missing[name] = parts
    return missing


def _merge(model: type[BaseModel], lower: Mapping[str, Any], upper: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two inputs. A field that has two aliases must end up under one, or pydantic would choose between them."""
    return overlay(lower, {_name_in(model, name, lower): value for name, value in upper.items()})


def _name_in(model: type[BaseModel], name: str, values: Mapping[str, Any]) -> str:
    """Return the name under which *values* has the field with an input name. If it has none, return that name."""
    for field in fields_of(model).values():
        if name in field.inputs and field.input_in(values) in values:
            return field.input_in(values)
    return name

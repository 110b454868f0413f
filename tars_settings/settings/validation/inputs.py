"""Building the input for pydantic: the local values merged with the fleet's, keyed by input name."""

from collections.abc import Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from pydantic import BaseModel, RootModel
from pydantic_core import PydanticUndefined
from pydantic_settings import BaseSettings

from tars_settings.protocol.merge import overlay, put
from tars_settings.protocol.names import join_names, quote_name
from tars_settings.settings.fields import ModelField, fields_of, find_field, has_keys, types_in
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.state.object_tree import MISSING, AttributePath, value_at
from tars_settings.settings.testing_state import overrides
from tars_settings.settings.validation.partial_update import update_object
from tars_settings.settings.validation.value_parsing import to_field_input


@dataclass
class ValidationInput:
    """The input for one validation, and the pushed keys that were omitted from it."""

    model: type[BaseSettings]
    whole_keys: Set[str] = frozenset()
    """Keys that a push set to a whole object. That replaces a dict's default, whereas single entries extend it."""
    values: dict[str, Any] = field(default_factory=dict)
    requested: Mapping[str, Any] = field(default_factory=dict)
    """The values set by the fleet and by test overrides, by field name."""
    hidden: list[str] = field(default_factory=list)
    """Keys that local values override."""
    unknown: list[str] = field(default_factory=list)
    """Keys that the class does not define. They may belong to another version of the application."""
    overridden: Mapping[str, Any] = field(default_factory=dict)
    """The values set by test overrides."""

    def override(self, values: Mapping[str, Any]) -> None:
        """Add values, as nested dicts by field name, that take precedence over all others."""
        placed = _place([self.model], values, self.values, {}, "", ValidationInput(self.model))
        self.values = _unpin(overlay(self.values, placed))

    def pin(self, values: Mapping[AttributePath, Any], parts: Mapping[str, Any]) -> dict[str, Any]:
        """Add Python values by path, and merge the pushed *parts* over them.

        Top-level fields without pushed parts need no validation, so their values are returned instead of added.
        """
        top_level, nested = {}, dict[str, Any]()
        for path, value in values.items():
            if value_at(self.overridden, path) is not MISSING:
                continue
            if (
                len(path) == 1
                and path[0] not in parts
                and (field_ := fields_of(self.model).get(path[0]))
                and field_.inputs
            ):
                top_level[path[0]] = value
            else:
                put(nested, join_names(path), _Pinned(value))
        for layer in filter(None, (nested, parts)):
            self.override(layer)
        return top_level


@dataclass(frozen=True)
class _Pinned:
    """A Python value that is passed to pydantic as it is."""

    value: Any


def _has_pins(value: Any) -> bool:
    return isinstance(value, _Pinned) or (isinstance(value, dict) and any(map(_has_pins, value.values())))


def _unpin(value: Any) -> Any:
    """Unwrap pinned values. While they are wrapped, a pinned dict replaces the one below it instead of extending it."""
    if isinstance(value, _Pinned):
        return value.value
    return {name: _unpin(inner) for name, inner in value.items()} if _has_pins(value) else value


def build_input(
    model: type[BaseSettings], fleet: Mapping[str, Any], local: LocalValues, whole_keys: Set[str] = frozenset()
) -> ValidationInput:
    """Merge the fleet's values (nested dicts by field name) with the local values (by input name)."""
    result = ValidationInput(model, whole_keys, requested=fleet)
    above = local.values if local.above is None else local.above
    placed = _place([model], fleet, local.values, above, "", result)
    result.values = overlay(local.values, placed)
    for overridden, values in tuple(overrides):
        if issubclass(model, overridden):
            result.override(values)
            result.requested = overlay(result.requested, values)
            result.overridden = overlay(result.overridden, values)
    return result


def _place(
    types: Sequence[Any],
    fleet: Mapping[str, Any],
    base: Any,
    above: Mapping[str, Any],
    prefix: str,
    result: ValidationInput,
) -> dict[str, Any]:
    """Return the fleet's values for the fields of *types* by input name, omitting those that *above* overrides.

    *base* is the object that they modify: the local values by input name, or a default.
    """
    placed: dict[str, Any] = {}
    base_values = base if isinstance(base, Mapping) else {}
    fields = fields_of(types[0]) if len(types) == 1 else {}  # Fast path for a type that is not a union.
    for name, value in fleet.items():
        key = prefix + quote_name(name)
        field_ = fields.get(name) or find_field(types, name)
        if field_ is None or not field_.inputs:
            result.unknown.append(key)
            continue
        above_name = field_.input_in(above)
        is_overridden, override = above_name in above, above.get(above_name, {})
        # Use the same alias as the local values. Otherwise pydantic would see two values and might pick either.
        input_name = field_.input_in(base_values)
        if isinstance(value, _Pinned):
            placed[input_name] = value if isinstance(base, Mapping) else value.value
        elif field_.is_local and not _has_pins(value):
            result.hidden.append(key)
        elif isinstance(value, dict) and isinstance(override, dict) and has_keys(types_in(field_.annotation)):
            # Nested objects are deep-merged: a local `audio.gain` overrides only that field of a pushed `audio`.
            inner_types = types_in(field_.annotation)
            # Narrow a union to the members that define all of the pushed names.
            inner_types = [type_ for type_ in inner_types if all(find_field([type_], n) for n in value)] or inner_types
            is_whole = key in result.whole_keys
            is_replaced = is_whole and not any(map(fields_of, inner_types))
            inner_base = None if is_replaced else _base_value(field_, types[0], fleet, base, result)
            inner = _place(inner_types, value, inner_base, override, f"{key}.", result)
            if inner or not value or is_whole:
                placed[input_name] = update_object(inner_base, inner)
        elif is_overridden:
            result.hidden.append(key)
        else:
            placed[input_name] = to_field_input(result.model, field_, value)
    return placed


def _base_value(field_: ModelField, owner: Any, fleet: Mapping[str, Any], base: Any, result: ValidationInput) -> Any:
    """Return the value that a partial push modifies: the field's value in *base*, or else its default."""
    if isinstance(base, Mapping):
        value = base.get(field_.input_in(base), PydanticUndefined)
    else:
        value = getattr(base, field_.name, PydanticUndefined)
    if value is PydanticUndefined:
        value = field_.default
    if value is PydanticUndefined and field_.info and field_.info.default_factory_takes_validated_data:
        with suppress(Exception):  # Validators can raise anything.
            others = {name: other for name, other in fleet.items() if not isinstance(other, dict)}
            pushed = _place([owner], others, base, base, "", ValidationInput(result.model))
            settings = owner.__new__(owner)
            BaseModel.__init__(settings, **base, **pushed)
            value = field_.info.get_default(call_default_factory=True, validated_data=vars(settings))
    return value.root if isinstance(value, RootModel) else value

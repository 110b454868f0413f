"""The defaults that `nested_model_default_partial_update` copies into the local values.

Suppose that `engine: Local | Cloud = Local()`, and a host sets `ENGINE__TIMEOUT`. The local values then have all fields
of `Local()`, as if the host had set them. A push that selects `Cloud` must keep only the timeout.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from pydantic_settings import BaseSettings

from tars_settings.protocol.merge import overlay
from tars_settings.settings.fields import ModelField, fields_of
from tars_settings.settings.provenance import DEFAULTS_SOURCE, LocalValues
from tars_settings.settings.state.object_tree import MISSING, value_at
from tars_settings.settings.validation.partial_update import with_pushed_names
from tars_settings.settings.validation.union_members import selects_other_member


class CopiedDefault(NamedTuple):
    """The two origins of the local values for one object, either the root or a nested one."""

    default: Any
    """The object that was copied. For the root, it is a dict of such objects by field name."""
    given: Mapping[str, Any]
    """What the real sources set in that object, by input name."""

    def descend(self, field: ModelField) -> CopiedDefault | None:
        """Return the `CopiedDefault` of one of the object's fields, or None if its value has no copied parts."""
        default = value_at(with_pushed_names(self.default), (field.name,))
        given = self.given.get(field.input_in(self.given), {})
        if default is MISSING or not isinstance(given, dict):
            return None
        return CopiedDefault(default, given)

    def with_overrides(self, pushed: Mapping[str, Any], above: Mapping[str, Any]) -> dict[str, Any]:
        """Return the *pushed* values, with each field of the default that the host sets *above* the fleet."""
        values = dict(pushed)
        for field in fields_of(type(self.default)).values():
            if field.inputs and field.input_in(above) in above:
                values[field.name] = above[field.input_in(above)]
        return values

    def is_replaced_by(self, values: Mapping[str, Any], members: Sequence[Any], *, is_whole: bool) -> bool:
        """Return whether *values* select another of the union's *members*, and the real sources alone do not."""
        if selects_other_member(self.default, members, self.given, is_whole=False):
            # The host has already switched the type, say from the default `Local()` to `Cloud`, and runs with values
            # copied from `Local()`. True would discard those values, so a push of one field would change others.
            return False
        return selects_other_member(self.default, members, values, is_whole=is_whole)


def find_copied_defaults(model: type[BaseSettings], local: LocalValues) -> CopiedDefault | None:
    """Return the defaults of which real sources set a part, or None if the class copies no defaults."""
    sources = dict(local.by_source)
    copies = sources.pop(DEFAULTS_SOURCE, None)
    if not copies:
        return None
    defaults = {}
    given: dict[str, Any] = {}
    for field in fields_of(model).values():
        if field.info is None or copies.keys().isdisjoint(field.inputs):
            continue
        for source in reversed(sources.values()):
            name = field.input_in(source)
            if name in source:
                defaults[field.name] = field.info.default
                given = overlay(given, {field.inputs[0]: source[name]})
    return CopiedDefault(defaults, given)

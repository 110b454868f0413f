"""The deviations that the model excuses. `test_limits.py` has the smallest service for each."""

from enum import Enum

from tests.model.names.meanings import Number, fold, get_settings
from tests.model.names.trial import Effect


class Limit(Enum):
    """Each value is the name of a line under "Argument syntax" in docs/reference/values.rst."""

    SHARED_FIELD_WITH_ALIAS = "Shared field with an alias"
    SHARED_PREFIX = "Shared prefix"
    CASE_SENSITIVE_NEIGHBOUR = "Case-sensitive neighbour"
    UNREAD_VARIABLE = "Unread variable"


def find_limit(effect: Effect, meanings: list[set[Number]]) -> Limit | None:
    """Return why a command can have this effect although it matches none of the name's meanings, or None."""
    if not meanings:
        return Limit.UNREAD_VARIABLE if _is_unread_variable(effect) else None
    for meaning in meanings:
        if not _has_reached_namesakes(effect, meaning):
            continue
        if _is_alias(effect, meaning):
            return Limit.SHARED_FIELD_WITH_ALIAS
        if len({number.owner.prefix for number in effect.changed}) == 1:
            return Limit.SHARED_PREFIX
        if any(map(_is_named_like_its_variable, effect.changed - meaning)):
            return Limit.CASE_SENSITIVE_NEIGHBOUR
    return None


def _has_reached_namesakes(effect: Effect, meaning: set[Number]) -> bool:
    """Return whether the name has changed what it stands for, and the same key in the other class."""
    keys = {setting.partition(".")[2] for setting in get_settings(effect.changed)}
    return meaning < effect.changed and len(keys) == 1


def _is_alias(effect: Effect, meaning: set[Number]) -> bool:
    """Return whether the name has an alias in it. A variable with its class's prefix has no such excuse."""
    prefixes = tuple(fold(number.owner.prefix) for number in meaning if number.owner.prefix)
    if fold(effect.name).startswith(prefixes):
        return False
    return any(field.aliases for number in meaning for field in number.route)


def _is_named_like_its_variable(number: Number) -> bool:
    """Return whether the variable of a number's top-level field is that field's name, and so no key of its own."""
    field = number.route[0]
    variable = field.aliases[0] if field.aliases else number.owner.prefix + field.name
    return number.owner.is_case_sensitive and variable == field.name


def _is_unread_variable(effect: Effect) -> bool:
    """Return whether the name is a nested variable that pydantic-settings splits at too many places."""
    return any(
        number.owner.delimiter == "_" and fold(effect.name) in map(fold, number.guess_variables())
        for number in effect.changed
    )

"""Keys and nested values, in the one form in which the model compares them."""

import re

from tests.model.answers.releases import NEW_NAME, OLD_NAME

MASK = "**********"
SECRET_PREFIX = "hunter-"
FIRST_LOCAL = 900
"""Defaults are lower than the values in an environment."""
FIRST_PUSHED = 1000
"""Each push has numbers of its own, from here on."""
ABSENT = "(absent)"
DEFAULT = "(default)"
"""What an answer states if it names the source of a value, but not the value."""


def canonical(key):
    return NEW_NAME if key == OLD_NAME else key


def overlap(key, other):
    """Return whether two keys name the same setting, or one names a part of the other."""
    key, other = canonical(key) + ".", canonical(other) + "."
    return key.startswith(other) or other.startswith(key)


def look_up(tree, key):
    """Return the value at a dotted key, or `ABSENT`. The fields of a model that is None are None."""
    value = tree
    for name in canonical(key).split("."):
        if value is None:
            return None
        if name not in value:
            return ABSENT
        value = value[name]
    return value


def leaves(key, value):
    """Return the values that are not dicts, by dotted key."""
    if not isinstance(value, dict):
        return {key: value}
    found = {}
    for name, inner in value.items():
        found |= leaves(f"{key}.{name}" if key else name, inner)
    return found


def numbers(value):
    """Return all numbers in a value, including the one in a secret."""
    return {int(digits) for digits in re.findall(r"\d+", str(value))}


def pushed_numbers(value):
    return {number for number in numbers(value) if number >= FIRST_PUSHED}


def matches(stated, held):
    """Return whether an answer states the value that an application holds. A mask stands for any secret."""
    if stated is DEFAULT:
        return not any(number >= FIRST_LOCAL for number in numbers(held))
    if stated == MASK:
        return str(held).startswith(SECRET_PREFIX)
    return stated == held

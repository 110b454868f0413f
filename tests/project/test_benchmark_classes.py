"""The benchmark's settings class is the one that benchmarks/README.rst describes."""

import pytest
from pydantic import BaseModel

from benchmarks.settings_classes import GENERATED_KEY, Application, create_class, pushed_values


def flatten(settings):
    """Return the value of each setting by dotted key."""
    values = {}
    for name, value in settings:
        if isinstance(value, BaseModel):
            values |= {f"{name}.{inner_name}": inner_value for inner_name, inner_value in value}
        else:
            values[name] = value
    return values


def test_class_has_300_settings_and_half_of_them_are_nested():
    keys = flatten(create_class(BaseModel, is_small=False)())
    assert len(keys) == 300
    assert sum("." in key for key in keys) == 150


@pytest.mark.parametrize("count", [50, 200])
def test_peers_apply_every_pushed_value_in_place_and_keep_the_generated_default(count):
    application = Application(create_class(BaseModel, is_small=False), {}, is_small=False)
    instance, values = application.settings, pushed_values(is_small=False, count=count)
    before = flatten(instance)
    application.apply(values)
    changed = {key for key, value in flatten(instance).items() if value != before[key]}
    assert changed == set(values)
    assert len(changed) == count
    assert GENERATED_KEY not in changed

"""Settings objects and values that do not behave like the usual ones."""

import pickle
from typing import Annotated, Any

from pydantic import AfterValidator

from tars_settings import Settings
from tars_settings.live.change import values_differ


class Incomparable:
    def __init__(self, value):
        self.value = value

    def __eq__(self, other):
        raise ValueError("the truth value of an array is ambiguous")


class App(Settings, service="app"):
    rate: int = 1
    size: int = 1


class Numeric(Settings, service="app"):
    weights: Annotated[Any, AfterValidator(Incomparable)] = 1


def test_an_unpickled_object_receives_pushes(tars_fleet):
    settings = pickle.loads(pickle.dumps(App()))
    tars_fleet.join(settings)
    assert tars_fleet.push("app", {"rate": 2}).applied
    assert (settings.rate, settings.size) == (2, 1)


def test_values_that_cannot_be_compared_count_as_changed():
    assert values_differ(Numeric(weights=1), Numeric(weights=2), ("weights",))

"""A class whose `__new__` returns one shared object is not supported, but it starts."""

from functools import cache

import pytest
from pydantic import field_validator

from tars_settings import PushError, Settings, fetch


class AppSettings(Settings, service="app"):
    rate: int = 1


class Strict(AppSettings):
    @field_validator("rate")
    @classmethod
    def _is_low(cls, rate):
        assert rate < 9
        return rate


@pytest.fixture(params=["class", "instance", "fetched"])
def live(request, tars_fleet):
    class Shared(AppSettings):
        __new__ = cache(AppSettings.__new__)

    create = {"class": lambda: Shared, "instance": Shared, "fetched": lambda: fetch(Shared)}[request.param]
    return tars_fleet.join(create(), instance="first")


def test_a_singleton_starts_and_reports_a_problem(tars_fleet, live):
    tars_fleet.push("app", {"rate": 2})
    (problem,) = live.status.problems
    assert "Shared is a singleton" in problem
    assert live.current.rate == 2


def test_a_refused_push_does_not_reach_a_singleton(tars_fleet, live):
    tars_fleet.join(Strict, instance="second")
    with pytest.raises(PushError):
        tars_fleet.push("app", {"rate": 9})
    assert live.current.rate == 1


def test_a_class_whose_own_new_makes_new_objects_is_healthy(tars_fleet):
    class Traced(AppSettings):
        def __new__(cls, **values):
            return super().__new__(cls, **values)

    status = tars_fleet.join(Traced).status
    assert (status.problems, status.answers) == ((), True)

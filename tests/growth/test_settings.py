"""What queries, `Fleet.get` and the history cost as the number of settings grows, in function calls."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import cycle
from typing import Any

import pytest
from pydantic import create_model

from benchmarks.settings_classes import KINDS
from tars_settings import Live, Settings, join
from tars_settings.fleet.display.timeline import Timeline
from tars_settings.testing import InMemoryFleet
from tests.growth.calls import count_own_calls, counting_worker_calls
from tests.growth.lines import MAX_GROWTH, MIN_GROWTH

SIZES = [(30, 300), pytest.param(300, 3_000, marks=pytest.mark.release)]
MAX_QUERY_CALLS = 125_000
"""A fifth more than a query of 300 values needs, which leaves room for other versions of Python and pydantic."""


class Base(Settings, service="app"):
    rate: int = 0


@pytest.fixture(autouse=True)
def wait_longer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Counting slows a worker down, so a large class could miss the fleet's timeouts on a busy machine."""
    monkeypatch.setattr("tars_settings.testing.fleet.TIMEOUT_S", 120)


def create_values(size: int) -> dict[str, Any]:
    return {f"option_{number}": kind.pushed for number, kind in zip(range(size), cycle(KINDS))}


@contextmanager
def running_worker(size: int, values: dict[str, Any]) -> Iterator[tuple[InMemoryFleet, Live[Any]]]:
    """Yield a fleet that has *values*, and its worker, which has `rate` and *size* further settings."""
    fields: dict[str, Any] = {}
    for number, kind in zip(range(size), cycle(KINDS)):
        fields[f"option_{number}"] = kind.annotation, kind.default
    model = create_model("App", __base__=Base, **fields)
    with InMemoryFleet(manual_clock=True) as fleet:
        fleet.push("app", values)
        with join(model()) as live:
            fleet.settle()
            yield fleet, live


def ask(fleet: InMemoryFleet, *keys: str) -> dict[str, Any]:
    answer = fleet.ask(fleet.workers(), keys)["app@test"]
    return {setting.key: setting.value for setting in answer.settings}


def assert_calls_are_linear(count_for: Callable[[int], int], small: int, large: int) -> None:
    count_for(1)  # The first run also imports modules.
    few, many = count_for(small), count_for(large)
    assert MIN_GROWTH * few <= many <= MAX_GROWTH * few


@pytest.mark.parametrize(("small", "large"), SIZES)
def test_a_query_of_all_values_is_linear_in_the_pushed_settings(small: int, large: int) -> None:
    def count_for(size: int) -> int:
        with counting_worker_calls() as count_calls, running_worker(size, create_values(size)) as (fleet, live):
            # The first query also fills the caches, which an earlier test may have done for only one of the sizes.
            assert ask(fleet) == live.current.model_dump(mode="json")
            return count_calls(partial(ask, fleet))

    assert_calls_are_linear(count_for, small, large)


@pytest.mark.parametrize(("small", "large"), SIZES)
def test_the_history_of_a_push_is_linear_in_its_keys(small: int, large: int) -> None:
    def count_for(size: int) -> int:
        with running_worker(size, create_values(size)) as (fleet, _):
            snapshot = fleet.snapshot()

        def read_history() -> None:
            (entry,) = Timeline(snapshot, "app").page().entries
            assert len(entry.differences) >= size

        read_history()
        return count_own_calls(read_history)

    assert_calls_are_linear(count_for, small, large)


@pytest.mark.parametrize(("small", "large"), SIZES)
def test_an_unrelated_setting_adds_few_calls_to_fleet_get(small: int, large: int) -> None:
    def count_for(size: int) -> int:
        with running_worker(size, {"rate": 5}) as (fleet, _):
            assert fleet.get("app", "rate") == 5
            return count_own_calls(partial(fleet.get, "app", "rate"))

    assert count_for(large) - count_for(small) < 20 * (large - small)


def test_a_query_of_all_values_takes_a_bounded_number_of_calls() -> None:
    with counting_worker_calls() as count_calls, running_worker(300, create_values(50)) as (fleet, _):
        assert len(ask(fleet)) == 301
        calls = count_calls(partial(ask, fleet))
    assert MAX_QUERY_CALLS / 2 < calls <= MAX_QUERY_CALLS


@pytest.mark.parametrize("size", [300, pytest.param(3_000, marks=pytest.mark.release)])
def test_a_query_of_one_value_and_a_reported_problem_each_cost_less_than_a_push(size: int) -> None:
    with counting_worker_calls() as count_calls, running_worker(size, {"rate": 1}) as (fleet, live):

        def count_push(rates: list[int]) -> int:
            return min(count_calls(partial(fleet.push, "app", {"rate": rate})) for rate in rates)

        push = count_push([2, 3])
        assert ask(fleet, "rate") == {"rate": 3}
        query = count_calls(partial(ask, fleet, "rate"))
        live.set_problem("disk", "is full")
        fleet.settle()
        push_with_problem = count_push([4, 5])
        assert live.current.rate == 5
    assert 0 < query < push
    assert push_with_problem < 1.7 * push

"""What one push costs a worker with the benchmark's class, in function calls, which do not depend on the load."""

import threading
from itertools import count

from pydantic import BaseModel, Field, model_validator

from benchmarks.settings_classes import KEY, create_class, pushed_values
from tars_settings import Settings, join
from tars_settings.testing import InMemoryFleet

MAX_CALLS = 43_000
"""A tenth more than the supported versions of Python and pydantic need."""


def test_a_push_takes_a_bounded_number_of_function_calls() -> None:
    calls = count()  # Advancing it is atomic.

    def record(_frame, event, _argument):
        if event in ("call", "c_call"):
            next(calls)

    def count_push(value):
        before = next(calls)
        result = fleet.push("gateway", {KEY: value})
        assert (result.applied, result.unvalidated, getattr(settings, KEY)) == (("gateway@test",), (), value)
        return next(calls) - before

    with InMemoryFleet(manual_clock=True) as fleet:
        fleet.push("gateway", pushed_values(is_small=False))
        settings = create_class(Settings, is_small=False, service="gateway")()
        previous = threading.getprofile()
        threading.setprofile(record)  # Only the worker starts threads from here on.
        try:
            with join(settings):
                fewest = min(count_push(value) for value in range(2, 6))
        finally:
            threading.setprofile(previous)
    assert MAX_CALLS / 2 < fewest <= MAX_CALLS


def test_a_push_runs_the_validator_of_an_unrelated_nested_model_six_times(tars_fleet: InMemoryFleet) -> None:
    runs = []

    class Http(BaseModel):
        port: int = 80
        hosts: list[str] = []
        methods: list[str] = ["GET"]
        headers: dict[str, str] = {}

        @model_validator(mode="after")
        def record_run(self):
            runs.append(self.model_dump())
            return self

    class Api(Settings, service="api"):
        rate: int = 100
        http: Http = Field(default_factory=Http)

    live = tars_fleet.join(Api)
    tars_fleet.push("api", {"http.port": 81})
    runs.clear()
    assert tars_fleet.push("api", {"rate": 7}).applied
    assert (live.current.rate, live.current.http.port, len(runs)) == (7, 81, 6)

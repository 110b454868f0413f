"""What one push costs a worker with the benchmark's class, in function calls, which do not depend on the load."""

from functools import partial

import pytest
from pydantic import BaseModel, Field, model_validator

from benchmarks.settings_classes import KEY, create_class, pushed_values
from tars_settings import Settings, join
from tars_settings.testing import InMemoryFleet
from tests.growth.calls import counting_worker_calls

MAX_CALLS = 45_000
"""A tenth more than the supported versions of Python and pydantic need."""


def count_calls(fleet, settings, pushes):
    """Join a settings object, and return the fewest function calls that its worker makes for one of the pushes."""

    def push(values):
        result = fleet.push("gateway", values)
        assert (result.applied, result.unvalidated) == (("gateway@test",), ())

    with counting_worker_calls() as count_worker_calls, join(settings):
        return min(count_worker_calls(partial(push, values)) for values in pushes)


def test_a_push_takes_a_bounded_number_of_function_calls() -> None:
    with InMemoryFleet(manual_clock=True) as fleet:
        fleet.push("gateway", pushed_values(is_small=False))
        settings = create_class(Settings, is_small=False, service="gateway")()
        fewest = count_calls(fleet, settings, [{KEY: value} for value in range(2, 6)])
    assert getattr(settings, KEY) == 5
    assert MAX_CALLS / 2 < fewest <= MAX_CALLS


class Camera(BaseModel):
    url: str = ""
    days: int = 7
    _stream: object = None


def count_calls_for_cameras(container, size):
    """Return the calls for a push that changes the first camera in a dict or list."""
    cameras = [{"url": f"rtsp://{number}"} for number in range(size)]
    if container is dict:
        annotation, default = dict[str, Camera], {f"camera{number}": it for number, it in enumerate(cameras)}
        pushes = [{"cameras.camera0.days": days} for days in (1, 2, 3)]
    else:
        annotation, default = list[Camera], cameras
        pushes = [{"cameras": [{"days": days}, *cameras[1:]]} for days in (1, 2, 3)]

    class Gateway(Settings, service="gateway"):
        cameras: annotation = default

    with InMemoryFleet(manual_clock=True) as fleet:
        return count_calls(fleet, Gateway(), pushes)


@pytest.mark.parametrize("container", [dict, list])
def test_ten_times_the_models_take_at_most_twelve_times_the_calls(container) -> None:
    assert count_calls_for_cameras(container, 300) <= 12 * count_calls_for_cameras(container, 30)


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

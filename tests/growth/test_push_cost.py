"""What one push costs a worker with the benchmark's class, in function calls, which do not depend on the load."""

from collections import Counter
from functools import partial

import pytest
from pydantic import BaseModel, Field, field_validator, model_validator

from benchmarks.settings_classes import KEY, create_class, pushed_values
from tars_settings import Settings, fetch, join
from tars_settings.live.binding import other_objects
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


def count_calls_for_class(base, others=0):
    """Return the calls for a push to the large class, while some other objects of it are alive."""
    with InMemoryFleet() as fleet:
        fleet.push("gateway", pushed_values(is_small=False))
        model = create_class(base, is_small=False, service="gateway")
        settings = fetch(model)
        with counting_worker_calls() as count_worker_calls, join(settings):
            alive = [model() for _ in range(others)]
            calls = min(count_worker_calls(partial(fleet.push, "gateway", {KEY: value})) for value in (2, 3))
        assert [getattr(it, KEY) for it in (settings, *alive)] == [3] + [1] * others
        return calls


def test_a_model_validator_adds_at_most_half_the_calls() -> None:
    class Checked(Settings):
        @model_validator(mode="after")
        def require_positive(self):
            if self.setting_07 <= 0:  # pytest would rewrite an `assert` into code that the library cannot inspect.
                raise ValueError("must be positive")
            return self

    assert count_calls_for_class(Checked) <= 1.5 * count_calls_for_class(Settings)


def test_an_outdated_object_adds_few_calls(monkeypatch) -> None:
    monkeypatch.setattr(other_objects, "GRACE_S", 0)  # The number of polls during the wait depends on the load.
    assert count_calls_for_class(Settings, others=101) - count_calls_for_class(Settings, others=1) <= 100 * 100


def test_a_private_attribute_makes_no_validator_run_more_often(tars_fleet) -> None:
    runs = Counter()

    class Plain(Settings, service="plain"):
        rate: int = 1

        @field_validator("rate")
        @classmethod
        def count_run(cls, rate):
            runs[cls] += 1
            return rate

    class Private(Plain, service="private"):
        _count: int = 0

    for model in (Plain, Private):
        tars_fleet.join(model)
    runs.clear()
    for service in ("plain", "private"):
        tars_fleet.push(service, {"rate": 2})
    assert runs[Private] == runs[Plain] > 0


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


def test_a_push_runs_the_validator_of_an_unrelated_nested_model_four_times(tars_fleet: InMemoryFleet) -> None:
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
    assert (live.current.rate, live.current.http.port, len(runs)) == (7, 81, 4)

"""What a push does to the assignments, caches and private attributes of the application's own object."""

from functools import cached_property

import pytest
from pydantic import BaseModel, Field, PrivateAttr, model_validator
from pydantic_settings import BaseSettings

from tars_settings import PushError, Settings, join


class Range(Settings, service="range"):
    low: int = 1
    high: int = 10
    name: str = "tars"

    @model_validator(mode="after")
    def _check(self):
        if self.low > self.high:
            raise ValueError("low exceeds high")
        return self


def test_invalid_assignments_stay_and_are_a_problem_until_they_are_corrected(tars_fleet):
    live = tars_fleet.join(settings := Range())
    settings.low = 20
    tars_fleet.push("range", {"high": 5})
    assert (settings.low, settings.high, live.current.low) == (20, 5, 1)
    [problem] = live.status.problems
    assert problem.startswith("assigned values: pushes are validated without them, because they are invalid")
    settings.low = 2
    tars_fleet.push("range", {"high": 6})
    assert (live.current.low, live.status.problems) == (2, ())


def test_a_push_that_conflicts_with_an_assignment_fails_pre_flight_validation(tars_fleet):
    tars_fleet.join(settings := Range())
    settings.low = 8
    with pytest.raises(PushError, match="low exceeds high"):
        tars_fleet.push("range", {"high": 5})


def test_at_startup_an_assignment_wins_over_a_cached_value_that_conflicts_with_it(tars_fleet):
    settings = Range()
    settings.low = 8
    tars_fleet.push("range", {"high": 5})
    live = tars_fleet.join(settings)
    assert (settings.low, settings.high, live.current.low) == (8, 10, 8)
    assert ["low exceeds high" in refusal.message for refusal in live.status.refused] == [True]


def test_assigned_and_pushed_fields_count_as_set(tars_fleet):
    tars_fleet.join(settings := Range())
    settings.name = "case"
    tars_fleet.push("range", {"high": 5})
    assert settings.model_fields_set == {"name", "high"}


class Client(Settings, service="client", extra="allow"):
    host: str = "one"
    port: int = 1
    _lazy: str | None = None
    _derived: str = ""
    _requests: list[str] = PrivateAttr(default_factory=list)

    def model_post_init(self, _context):
        self._derived = self.host.upper()

    @cached_property
    def hosts(self):
        return [self.host]

    @property
    def lazy(self):
        if self._lazy is None:
            self._lazy = f"//{self.host}"
        return self._lazy

    @property
    def derived(self):
        return self._derived

    @property
    def requests(self):
        return self._requests


def test_computed_state_is_renewed_only_by_a_push_of_what_it_depends_on(tars_fleet):
    tars_fleet.join(settings := Client())
    hosts, lazy = settings.hosts, settings.lazy
    settings.requests.append("sent")
    tars_fleet.push("client", {"port": 2})
    assert settings.hosts is hosts
    assert settings.lazy is lazy
    tars_fleet.push("client", {"host": "two"})
    assert (settings.hosts, settings.lazy, settings.derived) == (["two"], "//two", "TWO")
    assert (settings.requests, settings.model_extra) == (["sent"], {})


def test_an_extra_field_comes_and_goes_with_its_push(tars_fleet):
    tars_fleet.join(settings := Client())
    tars_fleet.push("client", {"new": 2}, force=True)
    assert settings.model_extra == {"new": 2}
    tars_fleet.roll_back("client")
    assert settings.model_extra == {}


def test_a_cached_property_that_validation_fills_has_the_new_result(tars_fleet):
    class Eager(Settings, service="eager"):
        rate: int = 1

        @cached_property
        def double(self):
            return 2 * self.rate

        @model_validator(mode="after")
        def _check(self):
            assert self.double < 100
            return self

    tars_fleet.join(settings := Eager())
    tars_fleet.push("eager", {"rate": 3})
    assert vars(settings)["double"] == 6


def test_a_frozen_nested_model_is_replaced_and_a_mutable_one_is_updated(tars_fleet):
    class Mutable(BaseModel):
        rate: int = 1

    class Frozen(Mutable, frozen=True):
        pass

    class FrozenField(BaseModel):
        rate: int = Field(default=1, frozen=True)

    class Parts(Settings, service="parts"):
        a: Mutable = Mutable()
        b: Frozen = Frozen()
        c: FrozenField = FrozenField()

    tars_fleet.join(settings := Parts())
    held = [settings.a, settings.b, settings.c]
    tars_fleet.push("parts", {"a.rate": 2, "b.rate": 2, "c.rate": 2})
    assert [part.rate for part in (settings.a, settings.b, settings.c)] == [2, 2, 2]
    assert [part.rate for part in held] == [2, 1, 1]


@pytest.mark.usefixtures("tars_fleet")
def test_a_constructor_that_pushes_cannot_run_is_logged_and_is_a_problem(caplog):
    class Base(BaseSettings):
        def __init__(self, **values):
            super().__init__(**values)

    class Late(Settings, Base, service="late"):
        rate: int = 1

    with join(Late) as live:
        assert any("pushes do not run Base.__init__" in problem for problem in live.status.problems)
    assert "pushes do not run Base.__init__" in caplog.text

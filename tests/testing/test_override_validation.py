"""What `override` validates before any instance exists, and which objects it leaves alone."""

import pytest
from pydantic import ValidationError, field_validator, model_validator

from tars_settings import Settings, testing
from tars_settings.testing import override


class Range(Settings, service="range"):
    low: int = 1
    high: int = 2

    @model_validator(mode="after")
    def _check(self):
        if self.low > self.high:
            raise ValueError("low exceeds high")
        return self


class Other(Settings, service="other"):
    low: int = 1


def test_a_rule_across_fields_is_left_to_each_instance():
    class Fresh(Range):
        pass

    with override(Fresh, low=5):
        assert Fresh(high=9).low == 5


def test_a_validator_may_need_a_value_that_only_instances_have():
    class Pool(Settings, service="pool"):
        size: int
        spare: int = 0

        @field_validator("spare")
        @classmethod
        def _limit(cls, spare, info):
            return min(spare, info.data["size"])

    with override(Pool, spare=5):
        assert Pool(size=3).spare == 3


def test_an_invalid_value_is_an_error_without_any_instance():
    class Unused(Settings, service="unused"):
        required: int
        rate: int = 1

    with pytest.raises(ValidationError) as caught, override(Unused, rate="fast"):
        pass
    assert [line["loc"] for line in caught.value.errors()] == [("rate",)]


def test_a_conflict_with_a_joined_class_is_an_error_and_other_classes_are_unaffected(tars_fleet):
    class Joined(Range):
        pass

    live, other, unjoined = tars_fleet.join(Joined), tars_fleet.join(Other), Other()
    with pytest.raises(ValidationError, match="low exceeds high"), override(Joined, low=5):
        pass
    with override(Joined, {"low": 0, "high": 7}, low=5):
        unjoined.low = 8
        assert (live.current.low, live.current.high, other.current.low) == (5, 7, 1)
    assert (live.current.low, unjoined.low) == (1, 8)


def test_an_unknown_helper_is_an_attribute_error():
    assert not hasattr(testing, "overrule")

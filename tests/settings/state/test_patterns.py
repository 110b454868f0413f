"""State that is made from a setting follows a push of that setting, and plain state survives other pushes."""

import pytest

from tars_settings import join
from tests.settings.state.patterns import PATTERNS, url_of
from tests.support.sampling import sample


def name_of(pattern):
    return pattern.model.__name__


@pytest.mark.parametrize("pattern", PATTERNS, ids=name_of)
def test_the_state_of_a_joined_instance_follows_its_setting_and_no_other(tars_fleet, pattern):
    check_state(tars_fleet, pattern, joins_instance=True)


@pytest.mark.parametrize("pattern", sample(PATTERNS, every=4), ids=name_of)
def test_the_state_of_a_joined_class_follows_its_setting_and_no_other(tars_fleet, pattern):
    check_state(tars_fleet, pattern, joins_instance=False)


def check_state(tars_fleet, pattern, *, joins_instance):
    instance = pattern.model() if joins_instance else None
    before_join = instance and pattern.read(instance)
    with join(instance or pattern.model) as live:

        def push(values=None, **options):
            assert tars_fleet.push("app", values, **options).applied
            return pattern.read(instance or live.current)

        first = pattern.read(instance or live.current)
        after_other_push = push({"rate": 2})
        if pattern.is_kept:
            assert after_other_push == first == (before_join or first)
        if pattern.key is None:
            assert push({"url": "new"}) == first
            return
        assert url_of(after_other_push) == "old"
        assert url_of(push({pattern.key: "new"})) == "new"
        assert url_of(push({"rate": 3})) == url_of(pattern.read(live.current)) == "new"
        assert url_of(push(unset=[pattern.key])) == "old"

"""`Fleet.roll_back` destroys no push that it has not seen, and raises for no other push."""

import pytest

from tars_settings import ConflictError, Fleet, Settings
from tests.support.faulty_links import faulty_links, newest_link
from tests.support.interleaving import once_the_push_is_planned


class App(Settings, service="app"):
    a: int = 0
    b: int = 0
    quotas: dict[str, int] = {}


@pytest.fixture
def live(tars_fleet):
    live = tars_fleet.join(App)
    tars_fleet.push("app", {"a": 1})
    return live


@pytest.mark.parametrize("options", [{}, {"epoch": 1}, {"to": 0}, {"seen_epoch": None}], ids=str)
def test_a_push_of_the_same_setting_after_the_plan_stays(tars_fleet, live, options):
    with once_the_push_is_planned(lambda: tars_fleet.push("app", {"a": 2})), pytest.raises(ConflictError):
        tars_fleet.roll_back("app", **options)
    assert live.current.a == 2


def test_a_push_of_another_setting_is_no_conflict(tars_fleet, live):
    with once_the_push_is_planned(lambda: tars_fleet.push("app", {"b": 2})):
        assert tars_fleet.roll_back("app").is_ok
    assert (live.current.a, live.current.b) == (0, 2)


@pytest.mark.parametrize("for_s", [0, 600])
@pytest.mark.parametrize("values", [{"a": 2}, {"b": 2}, {"quotas": {"x": 2}}, {"quotas.living-room": 2}], ids=str)
def test_the_same_rollback_by_another_thread_is_no_conflict(tars_fleet, live, values, for_s):
    tars_fleet.push("app", {"quotas": {"living-room": 1}})
    before = live.current.model_dump()
    epoch = tars_fleet.push("app", values, for_s=for_s).epoch
    with once_the_push_is_planned(lambda: tars_fleet.roll_back("app", epoch)):
        assert tars_fleet.roll_back("app", epoch).is_ok
    assert tars_fleet.roll_back("app", epoch).is_ok
    assert live.current.model_dump() == before


@pytest.mark.parametrize("options", [{"epoch": 1}, {"to": 0}, {"epoch": 1, "expect_epoch": 2}], ids=str)
def test_pushes_since_an_old_revision_are_no_conflict(tars_fleet, live, options):
    tars_fleet.push("app", {"b": 2})
    assert tars_fleet.roll_back("app", **options).is_ok
    assert live.current.a == 0


def test_the_callers_own_seen_epoch_counts(tars_fleet, live):
    tars_fleet.push("app", {"a": 2})
    with pytest.raises(ConflictError):
        tars_fleet.roll_back("app", to=0, seen_epoch=1)
    assert live.current.a == 2


def test_a_push_that_the_connection_has_missed_before_the_call_is_no_conflict(tars_fleet, live):
    with faulty_links(tars_fleet), Fleet() as operator:
        link = newest_link(tars_fleet)
        tars_fleet.settle()
        link.cut()
        tars_fleet.push("app", {"a": 2})
        link.is_cut = False
        assert operator.last_epoch("app") == 1
        assert operator.roll_back("app", to=0).is_ok
    assert live.current.a == 0

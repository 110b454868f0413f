"""A rollback restores what workers had, and a reason is free text."""

import pytest

from tars_settings import PushError, Settings, join
from tars_settings.fleet.history import for_all_at
from tars_settings.protocol.reasons import canary_marker


class AppSettings(Settings, service="app"):
    rate: int = 1
    levels: dict[str, int] = {"web": 1, "db": 2}


@pytest.fixture
def live(tars_fleet):
    with join(AppSettings) as live:
        yield live


@pytest.mark.parametrize("form", ["last", "number", "to"])
@pytest.mark.parametrize("entry", ["web", "living-room"])
@pytest.mark.parametrize("change", [{"unset": ["levels"]}, {"values": {"levels": {"other": 5}}}])
def test_a_rollback_restores_entries_without_dropping_those_of_the_default(tars_fleet, live, form, entry, change):
    first = tars_fleet.push("app", {f"levels.{entry}": 40}).epoch
    before = live.current.levels
    second = tars_fleet.push("app", **change).epoch
    assert live.current.levels != before
    tars_fleet.roll_back("app", **{"last": {}, "number": {"epoch": second}, "to": {"to": first}}[form])
    assert live.current.levels == before == {"web": 1, "db": 2, entry: 40}


def test_the_rollback_of_a_dict_keeps_an_entry_that_was_pushed_later(tars_fleet, live):
    whole = tars_fleet.push("app", {"levels": {"other": 5}}).epoch
    tars_fleet.push("app", {"levels.web": 9})
    tars_fleet.roll_back("app", whole)
    assert live.current.levels == {"web": 9, "db": 2}


def test_every_revision_in_the_history_can_be_restored(tars_fleet, live):
    revisions = {tars_fleet.push("app", {"rate": rate}).epoch: rate for rate in range(2, 26)}
    assert {push.epoch for push in tars_fleet.history("app")} == revisions.keys()
    for revision in list(revisions)[:-1]:
        assert tars_fleet.plan_rollback("app", to=revision).values == {"rate": revisions[revision]}
    tars_fleet.roll_back("app", to=1)
    assert live.current.rate == 2


def test_a_push_that_the_journal_has_compacted_can_be_undone(tars_fleet, live):
    tars_fleet.push("app", {"levels.web": 5})
    old = tars_fleet.push("app", {"levels.web": 6}).epoch
    for rate in range(2, 16):
        tars_fleet.push("app", {"rate": rate})
    tars_fleet.roll_back("app", old)
    assert (live.current.levels["web"], live.current.rate) == (5, 15)


def test_a_revision_of_another_scope_is_refused(tars_fleet, live):
    tars_fleet.push("app", {"rate": 2})
    other = [tars_fleet.push("app@test", {"levels.web": level}).epoch for level in (1, 2, 3)][-1]
    with pytest.raises(PushError, match=f"there is no push {other} to app"):
        tars_fleet.roll_back("app", to=other)


@pytest.mark.parametrize(
    "reason", ["return to push-to-talk", "take back pushy alerts", "take back push 1", "return to push 1: by hand"]
)
def test_a_reason_does_not_disable_a_rollback(tars_fleet, live, reason):
    tars_fleet.push("app", {"rate": 2})
    tars_fleet.push("app", {"rate": 9}, reason=reason)
    assert tars_fleet.history("app")[0].reason.strip() == reason
    for _ in range(2):  # The second rollback repeats the first one.
        tars_fleet.roll_back("app", reason="too fast")
        assert live.current.rate == 2
    assert [push.reason for push in tars_fleet.history("app") if push.is_rollback] == ["take back push 2: too fast"]


@pytest.mark.parametrize(
    ("reason", "is_rollout"),
    [("first try for the new mic", False), ("first try for app", False), (canary_marker("app"), True)],
)
def test_a_reason_does_not_fake_a_rollout(tars_fleet, live, reason, is_rollout):
    tars_fleet.push("app@test", {"rate": 9}, for_s=3600, reason=reason)
    assert bool(for_all_at(tars_fleet.assignments("app@test")[0])) is is_rollout

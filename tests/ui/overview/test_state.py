"""The overview's counts, values and search, compared with what real workers hold."""

import os
from collections.abc import Iterator
from unittest.mock import patch

import msgspec
import pytest
from pydantic import BaseModel, Field, SecretStr

from tars_settings import Fleet, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.views.overview import problems, rollback_candidates, tables
from tars_settings.ui.views.page_state import describe_page
from tests.support.waiting import wait_until
from tests.ui.fleets import SITES, Crowd, GatewaySettings, incident, ungrouped_thousands


class Audio(BaseModel):
    gain: int = 1


class LampSettings(Settings, service="lamp", env_prefix="LAMP_", env_nested_delimiter="__"):
    level: int = 5
    port: int = Field(default=80, json_schema_extra={"restart": True})
    audio: Audio = Audio()
    limits: dict[str, int] = {"a": 1}
    key: SecretStr | None = None
    url: str = "mqtt://broker"


class StrictLampSettings(LampSettings, service="lamp"):
    level: int = Field(default=5, le=7)


class BrightLampSettings(LampSettings, service="lamp"):
    level: int = 6


def home(fleet, search=""):
    return describe_page(fleet, "_overview", search)


def column_names(fleet):
    (table,) = home(fleet).overview.tables
    return [".".join((key, *entry)) for key, entry in zip(table.keys, table.entries, strict=True)]


def listed_changes(fleet):
    """Return the scope and keys of each change that is listed with the only problem."""
    (problem,) = home(fleet).worker_problems.listed
    return [(entry.scope, *entry.keys) for entry in problem.changes]


def column(fleet, key):
    """Return the kind, text and number of workers of each value in a column, by row."""
    (table,) = home(fleet).overview.tables
    index = column_names(fleet).index(key)
    return {row.name: [(it.kind, it.text, it.workers) for it in row.cells[index].shares] for row in table.rows}


def found(fleet, words):
    return [(it.scope, it.key, it.value) for some in home(fleet, words).overview.results for it in some.matches]


@pytest.fixture
def lamps() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


def test_a_value_is_shown_only_for_workers_that_hold_it(lamps: InMemoryFleet) -> None:
    plain, strict = lamps.join(LampSettings, instance="plain"), lamps.join(StrictLampSettings, instance="strict")
    own, gone = lamps.join(LampSettings, instance="own"), lamps.join(LampSettings, instance="gone")
    with patch.dict(os.environ, LAMP_LEVEL="2"):
        local = lamps.join(LampSettings, instance="local")
        gone.close()
        lamps.push("lamp@own", {"level": 3})
        lamps.push("lamp", {"level": 9}, force=True)
        assert [it.current.level for it in (plain, strict, own, local, gone)] == [9, 5, 3, 2, 5]
    assert column(lamps, "level") == {
        "plain": [("shared", "9", 1)],
        "own": [("override", "3", 1)],
        "strict": [("rejected", "", 1)],
        "local": [("local", "", 1)],
        "gone": [("offline", "", 1)],
    }
    (problem,) = home(lamps).worker_problems.listed
    assert (problem.workers, problem.key) == (["lamp@strict"], "level")
    assert problem.remedy.endswith("push a valid value to lamp")
    assert listed_changes(lamps) == [("lamp", "level")]
    assert describe_page(lamps, "lamp@plain").worker_problems.listed == []


def test_a_value_that_awaits_a_restart_is_not_shown(lamps: InMemoryFleet) -> None:
    lamps.join(LampSettings, instance="old")
    lamps.push("lamp", {"port": 81})
    lamps.join(LampSettings, instance="new")
    assert column(lamps, "port") == {"old": [("restart", "", 1)], "new": [("shared", "81", 1)]}
    assert found(lamps, "restart") == [("lamp@old", "", "")]


def test_defaults_and_local_values_differ_without_any_push(lamps: InMemoryFleet) -> None:
    lamps.join(LampSettings, instance="a")
    assert home(lamps).overview.tables[0].keys == []
    with patch.dict(os.environ, LAMP_AUDIO__GAIN="4"):
        bright = lamps.join(BrightLampSettings, instance="b")
    assert (bright.current.level, bright.current.audio.gain) == (6, 4)
    assert column(lamps, "level") == {"a": [("shared", "5", 1)], "b": [("shared", "6", 1)]}
    assert column(lamps, "audio.gain") == {"a": [("shared", "1", 1)], "b": [("local", "", 1)]}


def test_dict_entries_and_temporary_values_are_those_of_the_worker(lamps: InMemoryFleet) -> None:
    lamps.join(LampSettings, instance="a")
    live = lamps.join(LampSettings, instance="b", groups=["hall"])
    lamps.push("lamp@hall", {"limits.b": 2})
    lamps.push("lamp@b", {"audio": {"gain": 3}}, for_s=60)
    assert live.current.limits == {"a": 1, "b": 2}
    assert column(lamps, "limits.b") == {"a": [("shared", "not set", 1)], "b": [("override", "2", 1)]}
    assert column(lamps, "audio.gain")["b"] == [("temporary", "3", 1)]
    lamps.advance(61)
    assert live.current.audio.gain == 1
    assert column_names(lamps) == ["limits.b"]


def test_a_rejected_entry_is_not_blamed_on_another_entry_that_differs(lamps: InMemoryFleet) -> None:
    lamps.join(LampSettings, instance="a")
    live = lamps.join(LampSettings, instance="b")
    lamps.push("lamp@b", {"limits.b": 2})
    lamps.push("lamp", {"limits.a": "many"}, force=True)
    assert live.current.limits == {"a": 1, "b": 2}
    assert column_names(lamps) == ["limits"]
    assert column(lamps, "limits") == {"a": [("rejected", "", 1)], "b": [("rejected", "", 1)]}


def test_a_dict_with_many_differences_leaves_a_column_for_other_settings(lamps: InMemoryFleet) -> None:
    lamps.join(LampSettings, instance="a")
    lamps.join(LampSettings, instance="b")
    lamps.push("lamp@b", {"limits": dict.fromkeys(["a", "b.example", *"cdefg"], 1), "url": "mqtt://other"})
    assert column_names(lamps) == ["limits.b.example", "limits.c", "limits.d", "limits.e", "limits.f", "url"]
    assert home(lamps).overview.tables[0].other_keys == ["limits.g"]


def test_a_masked_entry_that_differs_has_a_column_beside_a_visible_one(lamps: InMemoryFleet) -> None:
    class Links(Settings, service="lamp"):
        urls: dict[str, str] = {"plain": "a"}

    lamps.join(Links, instance="a")
    live = lamps.join(Links, instance="b")
    lamps.push("lamp", {"urls.broker": "mqtt://ann:old-sesame@broker"})
    lamps.push("lamp@b", {"urls.broker": "mqtt://ann:new-sesame@broker", "urls.plain": "b"})
    assert "new-sesame" in live.current.urls["broker"]
    assert sorted(column_names(lamps)) == ["urls.broker", "urls.plain"]
    assert b"sesame" not in msgspec.json.encode(home(lamps))


def label_urls(fleet, *urls):
    """Give each of some workers one of the URLs, and return the labels in the table."""
    for number, url in enumerate(urls):
        fleet.join(LampSettings, instance=f"hall-{number}")
        fleet.push(f"lamp@hall-{number}", {"url": url})
    return [row.cells[0].shares[0].label for row in home(fleet).overview.tables[0].rows]


def test_the_common_start_of_long_values_is_elided(lamps: InMemoryFleet) -> None:
    assert label_urls(lamps, "https://upload.example/a", "https://upload.example/b") == ["…/a", "…/b"]


def test_long_values_that_differ_only_at_their_end_look_different(lamps: InMemoryFleet) -> None:
    urls = [f"https://{host}.example/{'deep/' * 60}{end}" for host in ("eu", "us") for end in "12"]
    assert label_urls(lamps, "off", *urls) == [
        "off",
        *(f"https://{host}.example/deep…/{end}" for host in ("eu", "us") for end in "12"),
    ]


def test_a_setting_that_every_worker_sets_locally_is_named(lamps: InMemoryFleet) -> None:
    lives = []
    for name, level in ("a", "2"), ("b", "64"):
        with patch.dict(os.environ, LAMP_LEVEL=level):
            lives.append(lamps.join(LampSettings, instance=name))
    assert [live.current.level for live in lives] == [2, 64]
    assert (home(lamps).overview.tables[0].local_keys, column_names(lamps)) == (["level"], [])
    assert home(lamps, "level").overview.results[0].matches[0].details == "set locally on 2 of 2 workers"
    lamps.join(LampSettings, instance="c")
    assert (home(lamps).overview.tables[0].local_keys, column_names(lamps)) == ([], ["level"])


def test_the_search_finds_an_entry_by_its_key_and_by_its_value(lamps: InMemoryFleet) -> None:
    lamps.join(LampSettings, instance="a")
    lamps.push("lamp", {"limits": {f"tenant_{number}": 1 for number in range(50)} | {"z.example": 77}})
    lamps.push("lamp@a", {"limits": {"z.example": 88}})
    assert found(lamps, "limits.z.example") == [("lamp", "limits", "77"), ("lamp@a", "limits", "88")]
    assert [it.name for it in home(lamps, "77").overview.results[0].matches] == ["limits.z.example"]
    assert len(found(lamps, "limits")) == 2, "a dict that matches stands for its entries"


def test_a_filter_selects_exactly_the_workers_of_a_row_with_some_health(lamps: InMemoryFleet) -> None:
    groups = {"a": ["berlin"], "b": ["berlin-2"], "berlin-c": [], "d": ["berlin"]}
    lives = {name: lamps.join(LampSettings, instance=name, groups=some) for name, some in groups.items()}
    lamps.join(GatewaySettings, instance="lamp", groups=["berlin"])
    lives["d"].set_problem("bulb", "not healthy")
    lamps.settle()
    assert found(lamps, "in:lamp@berlin is:healthy") == [("lamp@a", "", "")]
    assert found(lamps, "in:lamp@ is:healthy") == [("lamp@berlin-c", "", "")]
    assert found(lamps, "in:lamp bulb") == [("lamp@d", "", "")]


@pytest.mark.parametrize("bad_levels", [(8, 9), (8, 9, 10, 11, 12)])
def test_the_first_button_of_the_alarm_leads_back_after_several_rejected_pushes(lamps, bad_levels) -> None:
    live = lamps.join(StrictLampSettings)
    for level in (6, *bad_levels):
        lamps.push("lamp", {"level": level}, force=True)
    for _ in bad_levels:
        (problem,) = home(lamps).worker_problems.listed
        assert problem.changes[0].is_in_force
        lamps.roll_back("lamp", problem.changes[0].epoch)
    assert (home(lamps).worker_problems.listed, live.current.level, lamps.values("lamp")) == ([], 6, {"level": 6})


def test_a_failed_rollout_is_listed_until_a_newer_one_has_its_settings(lamps: InMemoryFleet) -> None:
    def roll_out(values):
        lamps.roll_out("lamp", values, canary=["a"], bake_s=0, force=True)
        return [entry.keys for entry in home(lamps).rollouts]

    lamps.join(StrictLampSettings, instance="a")
    assert roll_out({"level": 9}) == [("level",)]
    assert roll_out({"url": "mqtt://other"}) == [("level",)]
    assert roll_out({"level": 7}) == []


def test_secrets_are_masked_and_cannot_be_searched_for(lamps: InMemoryFleet) -> None:
    lamps.join(LampSettings, instance="a")
    live = lamps.join(LampSettings, instance="b")
    lamps.push("lamp", {"key": "open-sesame"})
    lamps.push("lamp@b", {"key": "new-sesame", "url": "mqtt://ann:sesame@broker"})
    live.set_problem("bulb", "broken")
    wait_until(lambda: home(lamps).worker_problems.listed)
    assert listed_changes(lamps) == [("lamp@b", "key", "url")]
    assert sorted(home(lamps).overview.tables[0].keys) == ["key", "url"]
    assert b"sesame" not in msgspec.json.encode([home(lamps), home(lamps, "lamp")])
    assert found(lamps, "sesame") == []


def test_workers_in_no_group_or_in_several_are_counted_once_in_the_totals(lamps: InMemoryFleet, monkeypatch) -> None:
    monkeypatch.setattr(tables, "MAX_WORKER_ROWS", 2)
    groups = {"a": ["hall"], "b": ["hall", "canary"], "c": [], "canary": ["canary"]}
    lives = {name: lamps.join(LampSettings, instance=name, groups=some) for name, some in groups.items()}
    lamps.push("lamp@hall", {"level": 1})
    lamps.push("lamp@canary", {"level": 2})
    assert [live.current.level for live in lives.values()] == [1, 2, 5, 2]
    assert column(lamps, "level") == {
        "hall": [("override", "1", 1), ("override", "2", 1)],
        "canary": [("override", "2", 2)],
        "": [("shared", "5", 1)],
    }
    state = home(lamps)
    assert (state.workers.total, state.overview.tables[0].workers, state.overview.tables[0].in_several_groups) == (
        4,
        4,
        1,
    )


def test_workers_that_have_not_acknowledged_a_push_do_not_hold_its_value(lamps: InMemoryFleet) -> None:
    crowd = Crowd(lamps, 20, SITES[:2])
    crowd.report()
    crowd.push("gateway@berlin", {"poll_s": 5})
    assert column(lamps, "poll_s")["berlin"] == [("pending", "", 9), ("override", "5", 1)]
    crowd.report()
    assert column(lamps, "poll_s")["berlin"] == [("override", "5", 10)]


def test_the_incident_names_the_site_and_its_changes_without_querying_workers(monkeypatch) -> None:
    with incident() as crowd:
        monkeypatch.setattr(Fleet, "ask", None)
        state = home(crowd.fleet)
        (problem,) = state.worker_problems.listed
        assert (problem.text, problem.group) == ("disk: almost full", problems.GroupShare("gateway@porto", 25, 25))
        assert listed_changes(crowd.fleet) == [
            ("gateway@porto", "log_level"),
            ("gateway", "compress"),
            ("gateway", "poll_s"),
        ]
        (table,) = state.overview.tables
        assert (table.rows[0].name, table.keys[0], state.settings) == ("porto", "log_level", [])
        monkeypatch.setattr(rollback_candidates, "RECENT_S", -60)
        assert listed_changes(crowd.fleet) == []


def fail_rollout(fleet, live, canary):
    """Let a rollout abort because of a problem of *live*, which remains after the rollback."""
    live.on_change(lambda _: live.set_problem("bulb", "broken"))
    assert fleet.roll_out("lamp", {"level": 9}, canary=canary, bake_s=60).rollout.state == "aborted"


@pytest.mark.parametrize("canary", ["hall", "a"])
def test_only_pushes_after_an_aborted_rollout_are_listed_for_its_canary(lamps: InMemoryFleet, canary: str) -> None:
    live = lamps.join(LampSettings, instance="a", groups=["hall"])
    lamps.push("lamp", {"level": 6})
    lamps.push("_all", {"audio.gain": 2})
    fail_rollout(lamps, live, [canary])
    assert listed_changes(lamps) == []
    lamps.push("lamp", {"url": "mqtt://other"})
    assert listed_changes(lamps) == [("lamp", "url")]


def test_an_aborted_rollout_hides_no_push_from_workers_that_it_never_reached(lamps: InMemoryFleet) -> None:
    first, second = lamps.join(LampSettings, instance="a"), lamps.join(LampSettings, instance="b")
    lamps.push("lamp", {"level": 6})
    fail_rollout(lamps, first, ["a", "b"])
    second.set_problem("bulb", "broken")
    wait_until(lambda: home(lamps).worker_problems.affected == 2)
    assert listed_changes(lamps) == [("lamp", "level")]


def test_the_latest_change_and_those_to_the_same_workers_are_listed(lamps: InMemoryFleet) -> None:
    sick = lamps.join(GatewaySettings, instance="sick", groups=["porto"])
    for name in "well", "fine":
        lamps.join(GatewaySettings, instance=name)
    pushes = [
        ("gateway@porto", {"log_level": "TRACE"}),
        ("gateway@porto", {"batch_size": 10}),
        ("gateway", {"compress": False}),
        ("gateway", {"poll_s": 5}),
        ("gateway", {"batch_size": 20}),  # Overridden in porto.
        ("gateway@well", {"poll_s": 1}),
    ]
    for scope, values in pushes:
        lamps.push(scope, values)
    sick.set_problem("disk", "almost full")
    wait_until(lambda: home(lamps).worker_problems.affected)
    expected = [("gateway@porto", "batch_size"), ("gateway", "poll_s"), ("gateway@porto", "log_level")]
    assert listed_changes(lamps) == expected


def test_lost_workers_get_no_changes_and_are_counted_once_in_their_row(lamps: InMemoryFleet) -> None:
    crowd = Crowd(lamps, 20, SITES[:2])
    crowd.push("gateway@berlin", {"poll_s": 5})
    crowd.report()
    lost = [f"berlin-{number}" for number in range(1, 10)]
    crowd.report(*lost, state="offline", at=0, problems=("the connection was lost",))
    assert listed_changes(lamps) == []
    assert column(lamps, "poll_s")["berlin"] == [("override", "5", 1)]
    assert [row.offline for row in home(lamps).overview.tables[0].rows] == [9, 0]


def test_a_crash_is_listed_and_counted_with_its_exception(lamps: InMemoryFleet) -> None:
    crashed, stopped = lamps.join(LampSettings, instance="crashed"), lamps.join(LampSettings, instance="stopped")
    lamps.push("lamp@crashed", {"level": 0})
    stopped.close()
    try:
        _ = 1 / crashed.current.level
    except ZeroDivisionError:
        crashed.close()
    lamps.settle()
    state = home(lamps)
    (problem,) = state.worker_problems.listed
    assert (problem.text, problem.workers) == ("exited with ZeroDivisionError", ["lamp@crashed"])
    assert listed_changes(lamps) == [("lamp@crashed", "level")]
    assert (state.worker_problems.affected, state.worker_problems.stopped, state.services[0].problems) == (1, 1, 1)


def test_thousands_of_workers_are_all_counted_and_found() -> None:
    with ungrouped_thousands() as crowd:
        fleet = crowd.fleet
        state = home(fleet)
        ((row,),) = (table.rows for table in state.overview.tables)
        assert [(it.health, it.workers, len(it.names)) for it in row.marks] == [
            ("problem", 1, 1),
            ("lost", 1, 1),
            ("healthy", 2998, 300),
        ]
        assert msgspec.structs.astuple(state.services[0]) == ("gateway", 2999, 1, 2)
        assert len(msgspec.json.encode(state)) < 10_000
        assert found(fleet, "pi-29")[:2] == [("gateway@pi-29", "", ""), ("gateway@pi-2999", "", "")]
        assert found(fleet, "fan") == [("gateway@pi-2999", "", "")]
        assert found(fleet, "readings") == [("gateway", "poll_s", "30")]
        assert found(fleet, "batch 400") == [("gateway@pi-0", "batch_size", "400")]
        assert home(fleet, "pi- ready").overview.results[0].total == 2998


def test_each_affected_group_has_its_latest_push_before_wider_ones(lamps: InMemoryFleet) -> None:
    sick = [lamps.join(GatewaySettings, instance=f"in-{group}", groups=[group]) for group in ("paris", "gpu")]
    lamps.push("gateway@paris", {"log_level": "TRACE"})
    lamps.push("gateway@gpu", {"log_level": "TRACE"})
    lamps.push("gateway", {"compress": False})
    lamps.push("gateway", {"poll_s": 5})
    lamps.push("gateway@gpu", {"batch_size": 1})
    lamps.roll_back("gateway@gpu")
    for live in sick:
        live.set_problem("disk", "almost full")
    wait_until(lambda: home(lamps).worker_problems.affected == 2)
    expected = [("gateway@gpu", "log_level"), ("gateway@paris", "log_level"), ("gateway", "poll_s")]
    assert listed_changes(lamps) == expected


@pytest.mark.parametrize("changed_sites", [2, 4])
def test_pushes_to_some_groups_do_not_displace_those_to_all_affected_workers(lamps, changed_sites) -> None:
    sick = [lamps.join(GatewaySettings, instance=f"in-{site}", groups=[site]) for site in SITES[:4]]
    lamps.push("gateway", {"log_level": "TRACE"})
    for site in SITES[:changed_sites]:
        lamps.push(f"gateway@{site}", {"batch_size": 1})
    lamps.push("gateway", {"poll_s": 5})
    for live in sick:
        live.set_problem("disk", "almost full")
    wait_until(lambda: home(lamps).worker_problems.affected == 4)
    assert listed_changes(lamps) == [("gateway", "poll_s"), (f"gateway@{site}", "batch_size"), ("gateway", "log_level")]


def test_problems_that_differ_only_in_numbers_are_one_problem(lamps: InMemoryFleet) -> None:
    for number in range(6):
        live = lamps.join(LampSettings, instance=f"hall-{number}", groups=["hall"])
        live.set_problem("errors", f"{8 + number}% failed")
    live.set_problem("bulb", "dim")
    lamps.settle()
    errors, bulb = home(lamps).worker_problems.listed
    assert (errors.text, errors.group) == ("errors: 8% failed (numbers vary)", problems.GroupShare("lamp@hall", 6, 6))
    assert (bulb.text, bulb.count) == ("bulb: dim", 1)


def test_numbered_problems_of_one_worker_are_all_listed(lamps: InMemoryFleet) -> None:
    live = lamps.join(LampSettings)
    live.set_problem("bulb1", "dim")
    live.set_problem("bulb2", "dim")
    lamps.settle()
    assert [problem.text for problem in home(lamps).worker_problems.listed] == ["bulb1: dim", "bulb2: dim"]


def test_rejections_with_different_limits_are_different_problems(lamps: InMemoryFleet) -> None:
    class StricterLampSettings(LampSettings, service="lamp"):
        level: int = Field(default=5, le=6)

    lamps.join(StrictLampSettings, instance="a")
    lamps.join(StricterLampSettings, instance="b")
    lamps.push("lamp", {"level": 9}, force=True)
    assert [problem.count for problem in home(lamps).worker_problems.listed] == [1, 1]


def test_a_crash_has_its_time_and_no_offer_to_undo_the_fix(tars_fleet):
    live = tars_fleet.join(GatewaySettings)
    tars_fleet.push("gateway", {"poll_s": 5})
    live.__exit__(KeyError, KeyError(), None)
    tars_fleet.settle()
    assert listed_changes(tars_fleet) == [("gateway", "poll_s")]
    tars_fleet.roll_back("gateway")
    [problem] = home(tars_fleet).worker_problems.listed
    assert (problem.changes, problem.exited_at) == ([], tars_fleet.workers()[0].status.at)


def test_a_default_that_differs_late_in_a_long_dict_has_a_column(lamps: InMemoryFleet) -> None:
    features = {f"feature_{number}": True for number in range(30)}

    class Old(Settings, service="lamp"):
        flags: dict[str, bool] = features | {"zoom": False}

    class New(Settings, service="lamp"):
        flags: dict[str, bool] = features | {"zoom": True}

    lamps.join(Old, instance="a")
    lamps.join(New, instance="b")
    assert column_names(lamps) == ["flags.zoom"]

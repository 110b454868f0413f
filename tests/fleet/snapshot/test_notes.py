"""The notes that follow from a worker's status, and their remedies."""

from typing import Any, get_args

import pytest

from tars_settings import LocalKeys, Note, Refusal, Status
from tars_settings.fleet.snapshot.advice import advise
from tars_settings.fleet.snapshot.notes import PROBLEMS, REMARKS, NoteKind
from tars_settings.protocol.problems import KEY_ROTATED
from tars_settings.protocol.status import FROZEN_MESSAGE
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import ApiSettings, get_worker, report


@pytest.fixture
def healthy(tars_fleet: InMemoryFleet) -> Status:
    """The status of a worker that has applied revision 1, with `rate`, and revision 2, with `burst`."""
    tars_fleet.push("api", {"rate": 2})
    tars_fleet.push("api", {"burst": 3})
    tars_fleet.join(ApiSettings, instance="kitchen")
    return get_worker(tars_fleet, "kitchen").status


def test_notes_list_problems_before_remarks(tars_fleet: InMemoryFleet, healthy: Status) -> None:
    cases: list[tuple[dict[str, Any], list[str]]] = [
        ({}, []),
        ({"unknown": ("other",)}, []),
        ({"state": "catching up"}, ["catching up"]),
        ({"read_keys": ("old",)}, ["old key"]),
        ({"read_keys": ("old",), "state": "offline"}, []),
        ({"read_keys": ("old",), "state": "catching up"}, ["old key"]),
        ({"read_keys": ("old",), "problems": ("set TARS_SETTINGS_FLEET_KEY",)}, ["reported", "old key"]),
        ({"read_keys": ("old",), "problems": ("full disk", KEY_ROTATED)}, ["reported", "reported"]),
        ({"restart": ("rate",), "forged": 4, "problems": ("full disk",)}, ["reported", "restart", "forged"]),
        ({"hidden": ("rate",), "refused": (Refusal("api", 2),)}, ["refused", "hidden"]),
    ]
    for changes, kinds in cases:
        assert [note.kind for note in tars_fleet.notes(report(tars_fleet, "hall", healthy, **changes))] == kinds


def test_a_worker_is_late_only_if_it_is_online_after_the_grace_period() -> None:
    with InMemoryFleet(manual_clock=True) as fleet:
        fleet.join(ApiSettings, instance="kitchen")
        before = get_worker(fleet, "kitchen").status
        fleet.push("api", {"rate": 2})
        hall, cellar = report(fleet, "hall", before), report(fleet, "cellar", before, state="offline")
        fleet.advance(9)
        assert (fleet.notes(hall), fleet.is_up_to_date(hall)) == ([], False)
        fleet.advance(1)
        assert ([note.kind for note in fleet.notes(hall)], fleet.notes(cellar)) == (["late"], [])
        assert fleet.is_up_to_date(get_worker(fleet, "kitchen"))


def test_problems_are_distinct_and_omit_remarks(tars_fleet: InMemoryFleet, healthy: Status) -> None:
    refused = (Refusal("api", 1, "", "too high"), Refusal("api", 2, "", "too high"))
    worker = report(tars_fleet, "hall", healthy, refused=refused, restart=("rate",), problems=("full disk",))
    assert tars_fleet.find_problems(worker) == ["rejects the whole push: too high", "full disk"]
    (frozen,) = tars_fleet.find_problems(report(tars_fleet, "hall", healthy, problems=(FROZEN_MESSAGE,)))
    assert frozen == "is frozen by TARS_SETTINGS_FOLLOW, and receives no live updates"


def test_a_note_on_an_overridden_value_names_its_source(tars_fleet: InMemoryFleet, healthy: Status) -> None:
    weaker, unrelated = LocalKeys("dotenv file", ("rate",), overridable=True), LocalKeys("argument", ("burst",))
    cases: list[tuple[dict[str, Any], str]] = [
        ({"local": None}, "its local configuration"),
        ({"local": (weaker, unrelated, LocalKeys("environment", ("label", "rate")))}, "its environment"),
        ({"local": (LocalKeys("argument", ("rate",)),)}, "an argument"),
        ({"assigned": ("rate",)}, "the application"),
    ]
    for changes, source in cases:
        (note,) = tars_fleet.notes(report(tars_fleet, "hall", healthy, hidden=("rate",), **changes))
        assert str(note) == f"overrides rate: {source} sets it"
    assert str(Note("api@hall", "hidden", "rate", "5", variable="API_RATE")) == "overrides rate: API_RATE sets it to 5"


def test_a_rollback_is_advised_only_if_it_ends_the_rejection(tars_fleet: InMemoryFleet, healthy: Status) -> None:
    burst = Refusal("api", 2, "burst")
    push = "If other workers accept the value, check this one's host. Otherwise, push a valid value to api"
    roll_back = f"{push}, or run `tars-settings rollback api 2`"
    for refused, expected in [
        ((burst,), roll_back),
        ((burst, Refusal("api", 1, "rate")), roll_back),
        ((burst, Refusal("_all", 1, "burst")), roll_back),
        ((burst, Refusal("api", 1, "burst")), push),
        ((burst, Refusal("api", 1)), push),
        ((Refusal("api", 2), Refusal("api", 1, "rate")), push),
        ((Refusal("api", 9, "burst"),), push),
        ((Refusal("api@unread", 2, "burst"),), f"{push}@unread"),
    ]:
        worker = report(tars_fleet, "hall", healthy, refused=refused)
        assert next(advise(tars_fleet.snapshot(), [worker])).text == expected


def test_the_remedy_depends_on_whether_a_push_can_reach_the_worker(tars_fleet: InMemoryFleet, healthy: Status) -> None:
    cases: list[tuple[dict[str, Any], str]] = [
        ({"hidden": ("rate",)}, "remove the local one and restart the worker"),
        ({"state": "offline", "refused": (Refusal("api", 2, "burst"),)}, "run `tars-settings status api --forget`"),
        ({"state": "offline", "problems": (FROZEN_MESSAGE,)}, "from its environment and restart it"),
    ]
    for changes, ending in cases:
        worker = report(tars_fleet, "hall", healthy, **changes)
        (advice,) = advise(tars_fleet.snapshot(), [worker])
        assert advice.text.endswith(ending)


def test_every_kind_of_note_has_one_message():
    assert sorted(get_args(NoteKind)) == sorted([*PROBLEMS, *REMARKS])

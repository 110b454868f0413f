"""How many online workers define a setting, set it themselves, reject its value or use the values of a rollout."""

from typing import Any

from pydantic import BaseModel, Field

from tars_settings import Fleet, LocalKeys, Refusal, Setting, Settings
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import ApiSettings, get_worker, report


class Audio(BaseModel):
    gain: int = 1
    device: str = "default"


class NewerSettings(ApiSettings, service="api"):
    audio: Audio = Audio()
    limits: dict[str, int] = Field(default_factory=dict)


class RequiredSettings(Settings, service="api"):
    region: str
    rate: int = 1


def settings(fleet: Fleet) -> dict[str, Setting]:
    return {setting.info.key: setting for setting in fleet.settings("api")}


def count(fleet: Fleet, field: str) -> dict[str, Any]:
    return {key: getattr(setting, field) for key, setting in settings(fleet).items() if getattr(setting, field)}


def test_only_online_workers_that_define_a_setting_count(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("api", {"region": "eu"})
    tars_fleet.join(RequiredSettings, instance="attic")
    tars_fleet.join(ApiSettings, instance="kitchen")
    status = get_worker(tars_fleet, "kitchen").status
    for process in ("old-1", "old-2"):
        report(tars_fleet, process, status, local=None)
    report(tars_fleet, "cellar", status, state="offline", local=None)
    assert count(tars_fleet, "workers") == {"rate": 4, "burst": 3, "label": 3, "region": 1}
    assert count(tars_fleet, "unreported") == {"rate": 2, "burst": 2, "label": 2}
    assert count(tars_fleet, "required") == {"region": True}


def test_a_local_value_counts_unless_a_push_replaces_it(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("api", {"rate": 2, "limits": {"a": 1}})
    tars_fleet.join(NewerSettings, instance="kitchen")
    status, dotenv, environment = get_worker(tars_fleet, "kitchen").status, ("dotenv file",), ("environment",)
    weak = (LocalKeys("dotenv file", ("rate", "burst", "limits"), overridable=True),)
    cases: list[tuple[dict[str, Any], dict[str, tuple[str, ...]]]] = [
        ({"local": weak}, {"burst": dotenv, "limits": dotenv}),
        ({"local": weak, "refused": (Refusal("api", 1, "rate"),)}, dict.fromkeys(("rate", "burst", "limits"), dotenv)),
        ({"local": (LocalKeys("environment", ("rate",)),)}, {"rate": environment}),
        ({"local": (LocalKeys("environment", ("audio",)),)}, {"audio.gain": environment, "audio.device": environment}),
        ({"hidden": ("rate",), "assigned": ("rate",)}, {"rate": ("assignment",)}),
        ({"hidden": ("limits.a", "burst")}, {"limits": ()}),
        ({"hidden": ("burst",), "local": None}, {"burst": ()}),
    ]
    for changes, expected in cases:
        for process in ("hall", "attic"):
            report(tars_fleet, process, status, **changes)
        found = {key: (it.set_locally, it.local_sources) for key, it in settings(tars_fleet).items() if it.set_locally}
        assert found == {key: (2, sources) for key, sources in expected.items()}


def test_a_rejection_counts_only_for_the_push_that_is_in_effect(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("_all", {"label": "shared", "limits": {"a": 1}})
    tars_fleet.push("api", {"rate": 2, "burst": 2, "label": "own", "limits.b": 2})
    tars_fleet.push("api", {"burst": 3})
    tars_fleet.push("api", {"audio.gain": 4}, for_s=60)
    tars_fleet.advance(61)
    tars_fleet.join(NewerSettings, instance="kitchen")
    status = get_worker(tars_fleet, "kitchen").status
    for refused, expected in [
        ((Refusal("api", 1, "rate"), Refusal("api", 2, "burst")), ["rate", "burst"]),
        ((Refusal("api", 1, "burst"),), []),
        ((Refusal("api", 1),), ["rate", "label", "limits"]),
        ((Refusal("_all", 1),), ["limits"]),
        ((Refusal("api", 3, "audio"),), ["audio.gain"]),
    ]:
        report(tars_fleet, "hall", status, refused=refused)
        assert count(tars_fleet, "refused") == dict.fromkeys(expected, 1)


def test_only_online_workers_are_named_for_their_local_values(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("api", {"rate": 2})
    tars_fleet.join(ApiSettings, instance="kitchen")
    status, local = get_worker(tars_fleet, "kitchen").status, (LocalKeys("environment", ("rate", "burst")),)
    hall = report(tars_fleet, "hall", status, local=local, hidden=("rate",))
    report(tars_fleet, "cellar", hall.status, state="offline")
    found = {key: [(it.reason, it.workers) for it in its] for key, its in count(tars_fleet, "outliers").items()}
    assert found == {key: [("local", ("api@hall",))] for key in ("rate", "burst")}

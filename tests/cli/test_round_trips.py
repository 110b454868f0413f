"""Read a list or dict, change one item and write it back: nothing else changes in the worker."""

import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any
from unittest.mock import patch

import pytest
from pydantic import AfterValidator, BaseModel, Field, SecretStr, TypeAdapter
from starlette.testclient import TestClient

from tars_settings import Settings
from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.docs.reader import read_file
from tests.support.command_line import Person

Join = Callable[..., Any]


class Device(BaseModel):
    """Each field but the name comes back from a worker in another form than was pushed."""

    name: str
    address: Annotated[int, AfterValidator(lambda number: number - 1)] = 0
    note: str = Field(default="", exclude=True)
    unit: int = Field(default=0, serialization_alias="unitId")
    baud: int = 9600


class GatewaySettings(Settings, service="gateway", env_prefix="GATEWAY_"):
    devices: list[Device] = Field(default_factory=list)
    deduplicated: Annotated[list[str], AfterValidator(lambda names: list(dict.fromkeys(names)))] = []
    by_name: dict[str, Device] = {}
    beside_computed: dict[str, Device] = Field(default_factory=lambda: {"spare": Device(name="spare", address=7)})


def values(name: str) -> dict[str, Any]:
    """Return what is pushed. *name* is the one part of each value that the user changes."""
    device, other = ({"name": it, "address": 100, "note": "tank", "unit": 5} for it in (name, "other"))
    return {
        "devices": [device, other],
        "deduplicated": [name, "other", "other"],
        "by_name": {"a": device, "b": other},
        "beside_computed.a": device,
    }


def rename(text: str) -> str:
    return text.replace("pump", "valve")


def with_fleet_settings(fleet: InMemoryFleet, ann: Person, scope: str) -> None:
    read = {setting.info.key: setting.value for setting in fleet.settings(scope)}
    read["devices"][0]["name"] = read["deduplicated"][0] = read["by_name"]["a"]["name"] = "valve"
    entry = read.pop("beside_computed")["a"]
    entry["name"] = "valve"
    assert fleet.push(scope, read | {"beside_computed.a": entry}).is_ok


def with_fleet_get(fleet: InMemoryFleet, ann: Person, scope: str) -> None:
    read = {key: fleet.get(scope, key) for key in ("devices", "deduplicated", "by_name")}
    read["devices"][0]["name"] = read["deduplicated"][0] = read["by_name"]["a"]["name"] = "valve"
    read["beside_computed.a.name"] = rename(fleet.get(scope, "beside_computed.a.name"))
    assert fleet.push(scope, read).is_ok


def with_edit(fleet: InMemoryFleet, ann: Person, scope: str) -> None:
    with patch.dict(os.environ, VISUAL="sed -i.old -e '/pump/s/^# //' -e s/pump/valve/"):
        ann.type("edit", scope)


def with_http_texts(fleet: InMemoryFleet, ann: Person, scope: str) -> None:
    client = TestClient(create_app(fleet, lambda request: "ann"))
    settings = client.get("/api/settings", params={"scope": scope}).json()["settings"]
    texts = {setting["info"]["key"]: rename(setting["text"]) for setting in settings}
    assert client.post("/api/push", json={"scope": scope, "texts": texts}).json()["is_ok"]


def with_saved_file(fleet: InMemoryFleet, ann: Person, scope: str) -> None:
    file = ann.state_dir.parent / "fleet.yaml"
    ann.type("list", "--save", file)
    file.write_text(rename(file.read_text()))
    ann.type("apply", file)


SERVICE, GROUP, HOST = "gateway", "gateway@berlin", "gateway@gw01"
OWN = [(SERVICE, SERVICE), (GROUP, GROUP), (HOST, HOST)]
INHERITED = [(SERVICE, GROUP), (SERVICE, HOST), (GROUP, HOST)]
ROUND_TRIPS = {
    with_fleet_settings: OWN + INHERITED,
    with_fleet_get: OWN + INHERITED,
    with_edit: OWN + INHERITED,
    with_http_texts: OWN + INHERITED,
    with_saved_file: OWN,  # A file has each value in the scope that it was pushed to.
}


@pytest.mark.in_memory
@pytest.mark.parametrize(
    ("round_trip", "pushed_to", "edited"), [(way, *scopes) for way in ROUND_TRIPS for scopes in ROUND_TRIPS[way]]
)
def test_changing_one_item_changes_only_that_item(
    tars_fleet: InMemoryFleet, ann: Person, join: Join, round_trip: Any, pushed_to: str, edited: str
) -> None:
    live = join("gw01", GatewaySettings, TARS_SETTINGS_GROUPS="berlin")
    tars_fleet.push(pushed_to, values("pump"))

    round_trip(tars_fleet, ann, edited)

    wanted = values("valve")
    wanted["beside_computed"] = {"spare": Device(name="spare", address=7), "a": wanted.pop("beside_computed.a")}
    for key, value in wanted.items():
        field = GatewaySettings.model_fields[key]
        assert getattr(live.current, key) == TypeAdapter(field.rebuild_annotation()).validate_python(value)
    tars_fleet.refresh()
    assert "baud" not in json.dumps(tars_fleet.values(HOST)), "no default is pinned"
    assert tars_fleet.values(HOST)["deduplicated"] == wanted["deduplicated"]


@pytest.mark.in_memory
def test_the_api_gives_the_value_that_a_worker_holds_beside_the_text_to_edit(
    tars_fleet: InMemoryFleet, join: Join
) -> None:
    join("gw01", GatewaySettings)
    tars_fleet.push(SERVICE, values("pump"))
    client = TestClient(create_app(tars_fleet, lambda request: "ann"))
    devices, *_, beside_computed = client.get("/api/settings", params={"scope": HOST}).json()["settings"]
    assert (devices["value"][0]["address"], json.loads(devices["text"])[0]["address"]) == (99, 100)
    assert list(json.loads(beside_computed["text"])) == ["spare", "a"]


@pytest.mark.in_memory
def test_get_names_the_misspelt_field_of_an_entry(ann: Person, join: Join) -> None:
    join("gw01", GatewaySettings)
    ann.type("push", SERVICE, "by_name.a.name=pump")
    assert "Did you mean by_name.a.baud?" in ann.type("get", SERVICE, "by_name.a.buad", exit_code=1)
    assert "by_name.a has no field colour" in ann.type("get", SERVICE, "by_name.a.colour", exit_code=1)
    assert "no pushed or default entry" in ann.type("get", SERVICE, "by_name.10.0.0.1", exit_code=1)


class LimitSettings(Settings, service="limits"):
    limits: dict[str, dict[str, int]] = Field(default_factory=lambda: {"api": {"rate": 1, "burst": 2}})
    extended: Annotated[dict[str, int], AfterValidator(lambda entries: entries | {"own": 1})] = {}


@pytest.mark.in_memory
def test_editing_a_pushed_part_keeps_and_shows_what_only_the_worker_knows(
    tars_fleet: InMemoryFleet, ann: Person, join: Join, monkeypatch: pytest.MonkeyPatch
) -> None:
    live = join("gw01", LimitSettings)
    tars_fleet.push("limits@gw01", {"limits.api.rate": 42, "extended.a": 5})
    monkeypatch.setenv("VISUAL", """sed -i.old -e s/42/43/ -e 's/"a": 5, "own"/"a": 6, "own"/'""")
    ann.type("edit", "limits@gw01")
    assert live.current.model_dump() == {"limits": {"api": {"rate": 43, "burst": 2}}, "extended": {"a": 6, "own": 1}}


@pytest.mark.in_memory
@pytest.mark.parametrize("round_trip", [with_edit, with_http_texts])
def test_an_entry_that_was_pushed_in_parts_is_edited_in_parts(
    tars_fleet: InMemoryFleet, ann: Person, join: Join, round_trip: Any
) -> None:
    live = join("gw01", GatewaySettings)
    tars_fleet.push(HOST, values("pump") | {"beside_computed.spare.name": "pump"})
    before = live.current.beside_computed["spare"]

    round_trip(tars_fleet, ann, HOST)

    assert live.current.beside_computed["spare"] == before.model_copy(update={"name": "valve"})
    tars_fleet.refresh()
    assert tars_fleet.values(HOST)["beside_computed"]["spare"] == {"name": "valve"}


class MonitorSettings(Settings, service="monitor", env_prefix="MONITOR_"):
    """A worker masks its local password wherever that word occurs."""

    db_password: str = ""
    checks: list[str] = ["postgres", "redis"]
    driver: str = "postgres"
    ports: dict[str, str] = {"5432": "postgres"}
    logins: dict[str, SecretStr] = Field({}, json_schema_extra={"secret": True})


@pytest.mark.in_memory
def test_an_item_can_be_added_beside_one_that_the_worker_masks(
    ann: Person, join: Join, monkeypatch: pytest.MonkeyPatch
) -> None:
    live = join("gw01", MonitorSettings, MONITOR_DB_PASSWORD="postgres")
    assert ann.read("get", "monitor@gw01", "checks", exit_code=5) == [MASK, "redis"]
    monkeypatch.setenv("VISUAL", """sed -i.old -e '/^# checks/s/]$/, "disk"]/' -e 's/^# checks/checks/'""")
    ann.type("edit", "monitor@gw01")
    assert live.current.checks == ["postgres", "redis", "disk"]


@pytest.mark.in_memory
@pytest.mark.parametrize("key", ["checks", "driver", "ports"])
def test_no_editor_pushes_the_mask_of_a_worker(
    tars_fleet: InMemoryFleet, ann: Person, join: Join, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, key: str
) -> None:
    local = {"MONITOR_CHECKS": '["postgres"]', "MONITOR_PORTS": '{"5433": "postgres"}'}
    join("gw01", MonitorSettings, MONITOR_DB_PASSWORD="postgres", **local)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))  # `edit` keeps a refused file.
    monkeypatch.setenv("VISUAL", f"sed -i.old 's/^# {key}/{key}/'")
    assert f"the value of {key} is masked" in ann.type("edit", "monitor@gw01", exit_code=1, stdin="n\n")

    shown = ann.read("get", "monitor@gw01", key, exit_code=5)
    body = {"scope": "monitor@gw01", "texts": {key: shown if key == "driver" else json.dumps(shown)}}
    response = TestClient(create_app(tars_fleet, lambda request: "ann")).post("/api/push", json=body)
    assert "is masked" in response.json()["error"]
    assert tars_fleet.values("monitor@gw01") == {}


@pytest.mark.in_memory
def test_a_dict_that_is_masked_whole_is_refused_as_a_mask_and_not_as_bad_json(
    ann: Person, join: Join, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    join("gw01", MonitorSettings)
    ann.type("push", "monitor", "logins.ann=sesame")
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setenv("VISUAL", "sed -i.old 's/^# logins/logins/'")
    assert "the value of logins is masked" in ann.type("edit", "monitor@gw01", exit_code=1, stdin="n\n")


def test_the_script_of_the_guide_adds_one_item_with_each_push(ann: Person, join: Join) -> None:
    live = join("gw01", GatewaySettings)
    program = [sys.executable, "-c", read_file("change/scripting.rst", "add_device.py")]
    names = ["pump", "valve", "fan"]
    for count, name in enumerate(names, start=1):
        subprocess.run([*program, name], env=os.environ | ann.environment, check=True)
        assert [device.name for device in live.current.devices] == names[:count]
    ann.type("rollback", SERVICE)
    assert [device.name for device in live.current.devices] == names[:2]

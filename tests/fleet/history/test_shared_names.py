"""Writes respect the order of pushes to a name that two classes share and to a class's own name."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from pydantic import SecretStr, create_model

from tars_settings import Settings
from tars_settings.errors import PushError
from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person

Ports = Callable[[], tuple[int, int]]


class Redis(Settings, service="api", env_prefix="REDIS_"):
    port: int = 1


class Db(Settings, service="api", env_prefix="DB_"):
    port: int = 2


@pytest.fixture
def ports(tars_fleet: InMemoryFleet) -> Ports:
    redis, db = (tars_fleet.join(model, instance="a", groups=["canary"]) for model in (Redis, Db))
    return lambda: (redis.current.port, db.current.port)


@pytest.mark.parametrize(
    "pushes",
    [
        [{"port": 6}, {"REDIS_PORT": 7}, {"port": 8}],
        [{"port": 6, "REDIS_PORT": 7}, {"port": 8}],
        [{"REDIS_PORT": 5}, {"port": 6}, {"REDIS_PORT": 7}],
        [{"REDIS_PORT": 5}, {"port": 6}, {"port": 8}],
    ],
)
@pytest.mark.parametrize("is_restore", [False, True])
def test_a_rollback_restores_both_classes(
    tars_fleet: InMemoryFleet, ports: Ports, pushes: list[dict[str, int]], is_restore: bool
) -> None:
    epochs = [tars_fleet.push("api", values).epoch for values in pushes[:-1]]
    before = ports()
    tars_fleet.push("api", pushes[-1])
    tars_fleet.roll_back("api", to=epochs[-1] if is_restore else None)
    assert ports() == before


@pytest.mark.parametrize(
    ("pushes", "wanted", "expected"),
    [
        ([{"REDIS_PORT": 7}, {"port": 8}], {"REDIS_PORT": 7}, (7, 8)),
        ([{"port": 8}, {"REDIS_PORT": 7}], {"port": 8}, (8, 8)),
        ([{"port": 8, "REDIS_PORT": 7}], {"port": 9, "REDIS_PORT": 7}, (7, 9)),
    ],
)
def test_apply_reaches_the_wanted_values_and_then_settles(
    tars_fleet: InMemoryFleet,
    ports: Ports,
    tmp_path: Path,
    pushes: list[dict[str, int]],
    wanted: dict[str, int],
    expected: tuple[int, int],
) -> None:
    ann, file = Person("ann", tmp_path), tmp_path / "fleet.json"
    file.write_text(json.dumps({"api": wanted}))
    for values in pushes:
        tars_fleet.push("api", values)
    ann.type("apply", file)
    assert ports() == expected
    ann.type("apply", file, "--dry-run")


def test_a_saved_file_does_not_revive_a_replaced_value(tars_fleet: InMemoryFleet, ports: Ports, tmp_path: Path) -> None:
    ann, file = Person("ann", tmp_path), tmp_path / "fleet.json"
    tars_fleet.push("api", {"REDIS_PORT": 7})
    tars_fleet.push("api", {"port": 8})
    ann.type("list", "--save", file)
    ann.type("apply", file)
    assert ports() == (8, 8)


@pytest.mark.parametrize(("override", "key"), [("REDIS_PORT", "port"), ("port", "REDIS_PORT")])
def test_a_group_that_overrides_the_other_name_is_no_canary(
    tars_fleet: InMemoryFleet, ports: Ports, override: str, key: str
) -> None:
    tars_fleet.push("api@canary", {override: 7})
    with pytest.raises(PushError, match=f"overrides {override}"):
        tars_fleet.roll_out("api", {key: 9}, canary=["canary"], bake_s=0)
    assert ports()[0] == 7


def test_a_secret_field_of_a_shared_model_is_masked_under_each_own_name(tars_fleet: InMemoryFleet) -> None:
    for base, kind in ((Redis, str), (Db, SecretStr)):
        login = create_model("Login", phrase=(kind, ""))
        tars_fleet.join(create_model(base.__name__, __base__=base, login=(login, login())), instance="a")
    tars_fleet.push("api", {"login.phrase": "sesame"}, strict=False)
    values = {setting.info.key: setting.value for setting in tars_fleet.settings("api")}
    assert values["REDIS_LOGIN.phrase"] == "sesame"
    assert tars_fleet.mask("api", values)["REDIS_LOGIN.phrase"] == MASK


def test_apply_needs_the_own_name_of_a_field_that_is_a_secret_in_another_class(
    tars_fleet: InMemoryFleet, tmp_path: Path
) -> None:
    class Queue(Settings, service="api", env_prefix="QUEUE_"):
        dsn: str = ""

    class Vault(Settings, service="api", env_prefix="VAULT_"):
        dsn: SecretStr = SecretStr("")

    queue = tars_fleet.join(Queue)
    vault = tars_fleet.join(Vault)
    ann, file = Person("ann", tmp_path), tmp_path / "fleet.json"
    file.write_text(json.dumps({"api": {"dsn": "local"}}))
    assert "QUEUE_DSN" in ann.type("apply", file, exit_code=1)

    file.write_text(json.dumps({"api": {"QUEUE_DSN": "local"}}))
    ann.type("apply", file)
    assert (queue.current.dsn, vault.current.dsn.get_secret_value()) == ("local", "")

    file.write_text(json.dumps({"api": {"VAULT_DSN": "other"}}))
    assert "is a secret" in ann.run("apply", file).output

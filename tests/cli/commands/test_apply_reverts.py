"""`apply --prune` through a repository's commits and reverts."""

import json
from copy import deepcopy
from pathlib import Path
from random import Random
from typing import Any

import pytest
from pydantic import BaseModel, Field

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person

Commit = dict[str, dict[str, Any]]


class Oidc(BaseModel):
    issuer: str = "https://login.invalid"


class Login(BaseModel):
    user: str = "ann"
    password: str = "changeme"


class Alerts(BaseModel):
    webhook_url: str = "https://alerts.invalid"


class AppSettings(Settings, service="app"):
    rate: int = 1
    label: str = "main"
    auth: Oidc | None = Oidc()
    webhook_url: str | None = "https://alerts.invalid"
    salts: list[str] = ["a"]
    api_key: str = ""
    password: str = "changeme"
    salt: str = Field(default_factory=lambda: "generated")
    admin_auth: Oidc | None = Field(default_factory=Oidc)
    proxy_auth: Login | None = Login()
    mail_auth: Oidc | None = None
    alerts: Alerts | None = None
    links: dict[str, str] = {"webhook": "https://alerts.invalid"}


SCOPES = ["_all", "app", "app@berlin", "app@canary", "app@one"]
GROUPS = {"one": ["berlin", "canary"], "two": ["berlin"], "three": []}
CHOICES: dict[str, list[Any]] = {
    "rate": [0, 2],
    "label": ["", "next"],
    "auth": [None, None, {"issuer": "https://other.invalid"}],
    "webhook_url": ["", None, "https://other.invalid"],
    "salts": [[], ["b"]],
    "password": [""],
    "api_key": ["sesame", "sesame2"],
}
KEPT = ["password", "api_key"]


def apply(directory: Path, commit: Commit) -> str:
    file = directory / "fleet.json"
    file.write_text(json.dumps(commit))
    return Person("ann", directory).type("apply", file, "--prune")


def edit(random: Random, parent: Commit) -> Commit:
    commit = deepcopy(parent)
    for key in random.sample(list(CHOICES), 3):
        for scope in random.sample(SCOPES, 2):
            if key in commit[scope] and random.random() < 0.5:
                del commit[scope][key]
            else:
                commit[scope][key] = random.choice(CHOICES[key])
    return commit


@pytest.mark.parametrize("seed", range(3))
def test_workers_hold_what_the_files_say_and_the_kept_secrets(
    tars_fleet: InMemoryFleet, tmp_path: Path, seed: int
) -> None:
    random = Random(seed)
    workers = {name: tars_fleet.join(AppSettings, instance=name, groups=groups) for name, groups in GROUPS.items()}
    defaults = workers["one"].current.model_dump()
    history: list[Commit] = [{scope: {} for scope in SCOPES}]
    kept: Commit = {scope: {} for scope in SCOPES}
    for _ in range(10):
        if len(history) > 1 and random.random() < 0.5:
            history.pop()
        else:
            history.append(edit(random, history[-1]))
        commit = history[-1]
        apply(tmp_path, commit)

        for scope, values in commit.items():
            kept[scope] |= {key: values[key] for key in KEPT if key in values}
        for name, worker in workers.items():
            expected = dict(defaults)
            for scope in ["_all", "app", *(f"app@{group}" for group in GROUPS[name]), f"app@{name}"]:
                expected |= kept.get(scope, {}) | commit.get(scope, {})
            assert worker.current.model_dump() == expected, (name, history)


@pytest.mark.parametrize(
    "commit",
    [
        {"app": {"auth": None}},
        {"app": {"auth": None}, "app@berlin": {"auth": None}},
        {"app": {"admin_auth": None}},
        {"app": {"proxy_auth": None}},
        {"app": {"alerts.webhook_url": ""}},
        {"app": {"links.webhook": ""}},
        {"app": {"links": {"webhook": "", "home": "a"}}},
        {"app": {"salt": "a"}, "app@one": {"salt": ""}},
        {"app@berlin": {"salt": "a"}, "app@canary": {"salt": ""}},
    ],
    ids=str,
)
def test_an_empty_value_over_a_filled_one_is_saved_and_pruned(
    tars_fleet: InMemoryFleet, tmp_path: Path, commit: Commit
) -> None:
    worker = tars_fleet.join(AppSettings, instance="one", groups=GROUPS["one"])
    before = worker.current.model_dump()
    for scope, values in commit.items():
        tars_fleet.push(scope, values)
    assert Person("ann", tmp_path).read("list", "--save", "-") == commit
    apply(tmp_path, {scope: {} for scope in commit})
    assert worker.current.model_dump() == before


@pytest.mark.parametrize(("key", "empty"), [("api_key", ""), ("password", ""), ("salt", ""), ("mail_auth", None)])
def test_an_empty_secret_over_an_empty_masked_or_unknown_default_is_kept(
    tars_fleet: InMemoryFleet, tmp_path: Path, key: str, empty: str | None
) -> None:
    tars_fleet.join(AppSettings)
    apply(tmp_path, {"app": {key: empty}})
    assert f"app keeps {key}: " in apply(tmp_path, {"app": {}})
    assert tars_fleet.snapshot().values("app") == {key: empty}


def test_an_empty_secret_over_a_temporary_value_is_not_saved(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    tars_fleet.join(AppSettings, instance="one")
    ann = Person("ann", tmp_path)
    ann.type("push", "app", "api_key=sesame", "--for", "1h")
    ann.type("push", "app@one", "api_key=")
    assert ann.read("list", "--save", "-") == {}

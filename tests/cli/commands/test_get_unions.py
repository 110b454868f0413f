"""`get` prints what the workers hold for a union, or exits with 5."""

from typing import Literal

import pytest
from pydantic import BaseModel, Field, SecretStr

from tars_settings import Settings
from tests.support.command_line import Person


class Local(BaseModel):
    kind: Literal["local"] = "local"
    path: str = "/models"


class Cloud(BaseModel):
    kind: Literal["cloud"] = "cloud"
    url: str = "https://cloud.invalid"


class Tls(BaseModel):
    ca: str = "ca.pem"


class Login(BaseModel):
    user: str = "ann"
    pin: SecretStr = SecretStr("")


class Db(BaseModel):
    port: int = 1
    tls: bool | Tls = False


class App(Settings, service="app", env_nested_delimiter="__"):
    engine: Local | Cloud = Local()
    tagged: Local | Cloud = Field(Local(), discriminator="kind")
    spare: Local | Cloud | None = Field(Local(), discriminator="kind")
    tls: bool | Tls = True
    proxy: str | Tls = Tls()
    login: bool | Login = False
    db: Db = Db()


@pytest.fixture
def ann(tmp_path):
    return Person("ann", tmp_path)


@pytest.mark.parametrize("field", ["engine", "tagged", "spare"])
def test_a_pushed_field_is_unknown_while_workers_use_another_member(tars_fleet, ann, field):
    live = tars_fleet.join(App)
    tars_fleet.push("app", {f"{field}.url": "eu"}, force=True)
    assert getattr(live.current, field) == Local()
    assert f"{field}.url is not in use" in ann.type("get", "app", f"{field}.url", exit_code=5)
    ann.type("get", "app", field, exit_code=5)

    tars_fleet.push("app", {f"{field}.kind": "cloud"})
    assert ann.read("get", "app", f"{field}.url") == getattr(live.current, field).url == "eu"


def test_a_pushed_field_is_known_if_the_environment_selects_its_member(tars_fleet, ann, monkeypatch):
    monkeypatch.setenv("TAGGED__KIND", "cloud")
    live = tars_fleet.join(App)
    tars_fleet.push("app", {"tagged.url": "eu"})
    assert ann.read("get", "app", "tagged.url") == live.current.tagged.url == "eu"


def test_a_group_with_another_member_is_named_and_fails_no_script(tars_fleet, ann):
    tars_fleet.join(App, instance="hall")
    tars_fleet.join(App, instance="shed", groups=["offline"])
    tars_fleet.push("app", {"tagged.kind": "cloud", "tagged.url": "eu"})
    tars_fleet.push("app@offline", {"tagged.kind": "local"})
    assert "not in use as pushed on app@shed" in ann.type("get", "app", "tagged.url")


def test_an_optional_union_is_unknown_until_all_its_fields_are_pushed(tars_fleet, ann):
    live = tars_fleet.join(App, instance="hall")
    assert ann.read("get", "app", "spare") == live.current.spare.model_dump()
    tars_fleet.push("app", {"spare.kind": "cloud"})
    assert "Only some fields of spare are pushed" in ann.type("get", "app", "spare", exit_code=5)
    assert ann.read("get", "app", "spare.kind") == "cloud"
    assert ann.read("get", "app@hall", "spare") == live.current.spare.model_dump()
    tars_fleet.push("app", {"spare.url": "eu"})
    assert ann.read("get", "app", "spare") == live.current.spare.model_dump()


@pytest.mark.parametrize("scope", ["app", "app@hall"])
def test_a_plain_member_is_printed_in_place_of_the_models_fields(tars_fleet, ann, scope):
    live = tars_fleet.join(App, instance="hall")
    assert ann.read("get", scope, "tls") is live.current.tls is True
    assert ann.read("get", scope, "db") == {"db.port": 1, "db.tls": False}
    tars_fleet.push("app", {"tls": False})
    assert ann.read("get", scope, "tls") is live.current.tls is False
    tars_fleet.push("app", {"tls": {"ca": "own.pem"}})
    assert ann.read("get", scope, "tls") == {"tls.ca": live.current.tls.ca}


def test_a_worker_tells_its_local_plain_member(tars_fleet, ann, monkeypatch):
    monkeypatch.setenv("TLS", "false")
    live = tars_fleet.join(App, instance="hall")
    assert ann.read("get", "app@hall", "tls") is live.current.tls is False


@pytest.mark.parametrize("scope", ["app", "app@hall"])
def test_a_plain_member_is_masked_like_any_value(tars_fleet, ann, scope):
    tars_fleet.join(App, instance="hall")
    tars_fleet.push("app", {"proxy": "http://ann:sesame@proxy"})
    assert "sesame" not in ann.type("get", scope, "proxy", exit_code=5)
    assert ann.read("get", scope, "proxy", "--reveal") == "http://ann:sesame@proxy"


@pytest.mark.parametrize("scope", ["app", "app@hall"])
def test_a_plain_member_beside_a_secret_is_unknown(tars_fleet, ann, scope):
    assert tars_fleet.join(App, instance="hall").current.login is False
    ann.type("get", scope, "login", exit_code=5)


@pytest.mark.parametrize("field", ["engine", "tagged", "spare"])
def test_without_an_online_worker_a_pushed_field_needs_the_member_that_has_it(tars_fleet, ann, field):
    def run_job():
        live = tars_fleet.join(App)
        live.close()
        tars_fleet.settle()
        return getattr(live.current, field)

    run_job()
    tars_fleet.push("app", {f"{field}.path": "/own"})
    assert ann.read("get", "app", f"{field}.path") == run_job().path == "/own"
    tars_fleet.push("app", {f"{field}.kind": "cloud", f"{field}.url": "eu"})
    assert run_job() == Cloud(url="eu")
    assert ann.read("get", "app", f"{field}.url") == "eu"
    assert "may not be in use" in ann.type("get", "app", f"{field}.path", exit_code=5)

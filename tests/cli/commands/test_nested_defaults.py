"""Reads show the default that a nested field has on the workers, which depends on the model around it."""

import pytest
from pydantic import BaseModel, Field

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person, Workers


class Auth(BaseModel):
    required: bool = True
    issuer: str = "a"
    nonce: int = Field(default_factory=int)


class App(Settings, service="app", env_nested_delimiter="__"):
    auth: Auth | None = None
    admin: Auth = Field(default_factory=lambda: Auth(issuer="admin"))
    guest: Auth = Field(default_factory=Auth)


def test_a_field_is_null_until_a_push_creates_its_model(ann: Person, workers: Workers) -> None:
    live = workers.join("kitchen", App)
    assert live.current.auth is None
    assert ann.read("get", "app", "auth.required") is None
    assert "no value for auth.required, because auth is null" in ann.type("get", "app", "auth.required")
    assert 'auth.issuer: null (default) → "a"' in ann.type("push", "app", "auth.issuer=a", "--dry-run")

    ann.type("push", "app", "auth.issuer=a")
    assert live.current.auth.required is True
    assert ann.type("get", "app", "auth.required") == "true\n"
    assert "each worker computes it" in ann.type("get", "app", "auth.nonce", exit_code=5)
    assert 'auth.issuer: "a" → null (default)' in ann.type("rollback", "app", "--dry-run")


def test_only_the_models_own_class_is_a_factory_with_known_defaults(ann: Person, workers: Workers) -> None:
    live = workers.join("kitchen", App)
    assert ann.read("get", "app", "guest.issuer") == live.current.guest.issuer
    assert "computed" in ann.type("list", "app", "admin.issuer")
    assert "null" not in ann.type("explain", "app", "admin.issuer")


def test_a_local_value_that_creates_a_model_counts_for_all_of_its_fields(
    tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    tars_fleet.join(App, instance="hall")
    monkeypatch.setenv("AUTH__ISSUER", "local")
    live = tars_fleet.join(App, instance="kitchen")
    assert live.current.auth.required is True
    (setting,) = (it for it in tars_fleet.settings("app") if it.info.key == "auth.required")
    assert setting.value is None
    assert [(it.reason, it.workers) for it in setting.outliers] == [("local", ("app@kitchen",))]

"""A value that a nested `BaseSettings` class reads from its own secrets directory is masked too."""

from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, Field, ValidationError, field_validator, model_validator
from pydantic_settings import BaseSettings

from tars_settings import Settings, explain
from tars_settings.settings.schema_builder import encode_schema
from tars_settings.testing import InMemoryFleet
from tests.support.waiting import wait_until
from tests.support.worker_internals import reload_and_wait


class Database(BaseSettings, secrets_dir="secrets", env_prefix="db_"):
    account: str = ""
    region: str = Field("", json_schema_extra={"secret": False})
    pool: int = 1

    @field_validator("account")
    @classmethod
    def require_lower_case(cls, value: str) -> str:
        if value != value.lower():
            raise ValueError(f"{value} is not in lower case")
        return value


class Storage(BaseModel):
    database: Database = Field(default_factory=Database)
    size: int = 1


class App(Settings, service="app"):
    database: Database = Field(default_factory=Database)
    storage: Storage = Field(default_factory=Storage)
    replicas: list[Database] = []
    spare: Database | None = None
    limit: int = 1

    @model_validator(mode="after")
    def check_limit(self) -> "App":
        if self.limit > 5:
            raise ValueError(f"the account {self.database.account} allows 5")
        return self


def with_default_instance() -> type[App]:
    class Eager(App):
        database: Database = Database()

    return Eager


@pytest.fixture(autouse=True)
def account(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (directory := tmp_path / "secrets").mkdir()
    (directory / "db_region").write_text("north")
    (file := directory / "db_account").write_text("canary-1\n")
    return file


@pytest.mark.parametrize("key", ["database", "database.account", "storage", "storage.database.account", "replicas"])
@pytest.mark.parametrize("pushed", [{}, {"database.pool": 2, "storage.size": 2, "replicas": [{"pool": 2}]}])
def test_explain_masks_the_value(tars_fleet: InMemoryFleet, account: Path, key: str, pushed: dict[str, Any]) -> None:
    live = tars_fleet.join(App)
    if pushed:
        tars_fleet.push("app", pushed)
        assert live.current.replicas[0].account == "canary-1"
    assert live.current.database.account == live.current.storage.database.account == "canary-1"
    for change in (lambda: None, lambda: account.write_text("canary-2"), account.unlink):
        change()
        assert "canary" not in repr([explain(it, key) for it in (live.current, live.current.model_copy())])


def test_explain_shows_public_fields_and_values_from_other_sources() -> None:
    settings = App(database={"account": "other"})
    keys = "database.account", "database.region", "database.pool", "spare", "spare.account"
    assert [explain(settings, key).value for key in keys] == ["other", "north", 1, None, None]


def test_a_startup_error_is_masked(account: Path) -> None:
    account.write_text("CANARY")
    with pytest.raises(ValidationError, match="not in lower case") as error:
        App()
    assert "CANARY" not in str(error.value)


@pytest.mark.parametrize("is_instance", [False, True])
def test_rejections_and_responses_are_masked_even_after_a_rotation(
    tars_fleet: InMemoryFleet, account: Path, caplog: pytest.LogCaptureFixture, is_instance: bool
) -> None:
    live = tars_fleet.join(with_default_instance() if is_instance else App)
    wait_until(lambda: tars_fleet.refresh() or any(worker.status.answers for worker in tars_fleet.workers("app")))
    account.write_text("canary-2")
    reload_and_wait(live)
    if not is_instance:
        # The factory reads the file at every build, even without a reload, so it must never be half written.
        rotated = account.with_suffix(".new")
        rotated.write_text("canary-3")
        rotated.replace(account)
    tars_fleet.push("app", {"limit": 9, "database.pool": 2}, force=True)
    wait_until(lambda: live.status.refused)
    assert live.current.database.account.startswith("canary")
    answers = repr(tars_fleet.ask(tars_fleet.workers("app")))
    assert "north" in answers
    assert "allows 5" in str(live.status)
    assert "canary" not in f"{answers} {live.status} {caplog.text}"


def test_the_schema_omits_a_default_from_the_directory() -> None:
    model = with_default_instance()
    assert model().database.account == "canary-1"
    assert b"north" in encode_schema(model)
    assert b"canary" not in encode_schema(model)


def test_the_directory_of_an_unused_class_can_be_missing_or_invalid(account: Path) -> None:
    class Missing(BaseSettings, secrets_dir="missing"):
        name: str = ""

    class Invalid(BaseSettings, secrets_dir="secrets"):
        db_account: list[str] = []

    class Unused(Settings):
        missing: Missing | None = None
        invalid: Invalid | None = None

    assert explain(Unused(), "missing").value is None

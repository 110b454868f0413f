"""A mask that a command has shown never becomes a value."""

import json
import shlex
import tempfile
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel

from tars_settings import Live, Settings
from tars_settings.errors import ObjectionError
from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person


class Flat(Settings, service="app"):
    db_host: str = "localhost"


class Db(BaseModel):
    host: str = "localhost"


class Nested(Settings, service="app", env_nested_delimiter="_"):
    db: Db = Db()
    options: Any = None


@pytest.fixture
def ann(tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Person:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))  # `edit` keeps its file after an error.
    return Person("ann", tmp_path)


@pytest.fixture
def live(tars_fleet: InMemoryFleet) -> Live[Nested]:
    """A worker whose release has moved `db_host` to `db.host`. Commands mask the leftover key, as it is unknown."""
    old = tars_fleet.join(Flat, instance="a")
    tars_fleet.push("app", {"db_host": "prod"})
    old.close()
    live = tars_fleet.join(Nested, instance="a")
    tars_fleet.push("app", {"db.host": "prod"})
    return live


def test_an_untouched_line_of_a_leftover_key_is_not_pushed(ann: Person, live: Live[Nested]) -> None:
    ann.environment["VISUAL"] = "true"
    assert ann.type("edit", "app") == "Nothing was changed.\n"
    ann.environment["VISUAL"] = shlex.join(["sed", "-i", "s/^# options.*/options = 1/"])
    ann.type("edit", "app")
    assert live.current.db.host == "prod"


@pytest.mark.parametrize(
    ("scope", "substitution"),
    [("app@a", "s/^# db_host/db_host/"), ("app", r"/^db\.host/d; s/^db_host/db.host/")],
    ids=["uncommented", "renamed"],
)
def test_edit_refuses_the_masked_line_of_a_leftover_key(
    ann: Person, live: Live[Nested], scope: str, substitution: str
) -> None:
    ann.environment["VISUAL"] = shlex.join(["sed", "-i", substitution])
    assert "is masked: enter the real value" in ann.type("edit", scope, exit_code=1)
    assert live.current.db.host == "prod"


def test_a_file_with_a_listed_mask_is_refused(ann: Person, live: Live[Nested], tmp_path: Path) -> None:
    values = {row["key"]: row["value"] for row in ann.read("list", "app") if row["key"] == "db_host"}
    (tmp_path / "values.json").write_text(json.dumps(values))
    (tmp_path / "fleet.json").write_text(json.dumps({"app": values}))
    assert "db.host is masked" in ann.type("push", "app", "--file", tmp_path / "values.json", exit_code=1)
    assert "db.host is masked" in ann.type("apply", tmp_path / "fleet.json", exit_code=1)
    assert live.current.db.host == "prod"


@pytest.mark.parametrize("value", [MASK, ["a", MASK], {"headers": {"X-Client": MASK}}])
def test_a_mask_is_refused_at_any_depth(tars_fleet: InMemoryFleet, live: Live[Nested], value: Any) -> None:
    with pytest.raises(ObjectionError, match="options is masked"):
        tars_fleet.push("app", {"options": value})
    assert live.current.options is None


@pytest.mark.parametrize("value", [f"{MASK} ALERT {MASK}", MASK * 2, f'say "{MASK}', {MASK: 1}])
def test_other_text_with_asterisks_is_pushed(tars_fleet: InMemoryFleet, live: Live[Nested], value: Any) -> None:
    tars_fleet.push("app", {"options": value})
    assert live.current.options == value


def test_a_forced_mask_is_no_drift_and_a_rollback_restores_it(ann: Person, live: Live[Nested], tmp_path: Path) -> None:
    ann.type("push", "app", f"db.host={MASK}", "--force")
    (tmp_path / "fleet.json").write_text(json.dumps({"app": {"db.host": MASK}}))
    ann.type("apply", tmp_path / "fleet.json", "--dry-run")
    ann.type("push", "app", "db.host=plain")
    ann.type("rollback", "app")
    assert live.current.db.host == MASK


def test_a_rollback_that_is_not_forced_restores_a_mask(tars_fleet: InMemoryFleet, live: Live[Nested]) -> None:
    tars_fleet.push("app", {"db.host": MASK}, force=True)
    tars_fleet.push("app", {"db.host": "plain"})
    tars_fleet.roll_back("app", force=False)
    assert live.current.db.host == MASK


def test_a_list_with_a_forced_mask_can_be_changed(tars_fleet: InMemoryFleet, live: Live[Nested]) -> None:
    tars_fleet.push("app", {"options": [MASK]}, force=True)
    tars_fleet.push("app", {"options": [MASK, "more"]})
    assert live.current.options == [MASK, "more"]

"""A push is planned once, and then previewed or published."""

import json
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest
from pydantic import SecretStr

from tars_settings import Settings
from tars_settings.fleet.push import plan, prepare, signing
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.api.routes import Routes
from tests.support.command_line import Person


class Api(Settings, service="api"):
    rate: int = 10
    dsn: str = ""


@pytest.fixture
def ann(tars_fleet: InMemoryFleet, tmp_path: Path) -> Person:
    return Person("ann", tmp_path)


@pytest.mark.parametrize("options", [[], ["--force"], ["--dry-run"]])
def test_a_command_prepares_and_signs_its_push_once(tars_fleet: InMemoryFleet, ann: Person, options: list[str]) -> None:
    tars_fleet.join(Api)
    with (
        patch.object(plan, "make_compatible", wraps=plan.make_compatible) as adapt,
        patch.object(plan, "prepare_delta", wraps=plan.prepare_delta) as build,
        patch.object(prepare, "encode_value", wraps=prepare.encode_value) as encode,
        patch.object(signing, "sign_journal", wraps=signing.sign_journal) as sign,
    ):
        ann.type("push", "api", "rate=60", *options)
    assert [step.call_count for step in (adapt, build, encode, sign)] == [1, 1, 1, 1]


def test_the_dry_run_of_an_empty_rollback_fails_like_the_command(tars_fleet: InMemoryFleet, ann: Person) -> None:
    tars_fleet.join(Api)
    command = "rollback", "api", "--to", tars_fleet.push("api", {"rate": 60}).epoch
    assert ann.type(*command, "--dry-run", exit_code=1) == ann.type(*command, exit_code=1)


def test_the_drift_check_fails_if_a_worker_rejects_a_value(
    tars_fleet: InMemoryFleet, ann: Person, tmp_path: Path
) -> None:
    live, file = tars_fleet.join(Api), tmp_path / "fleet.json"
    tars_fleet.push("api", {"rate": "fast"}, force=True)
    assert live.current.rate == 10
    file.write_text('{"api": {"rate": "fast"}}')
    assert "rejects rate" in ann.type("apply", file, "--dry-run", exit_code=1)
    assert ann.read("apply", file, "--dry-run", exit_code=1) == []
    file.write_text('{"api": {"rate": "fast", "dsn": "new"}}')
    ann.type("apply", file, "--dry-run", exit_code=4)


def test_the_drift_check_names_the_scopes_that_it_does_not_compare(
    tars_fleet: InMemoryFleet, ann: Person, tmp_path: Path
) -> None:
    live, file = tars_fleet.join(Api, instance="web", groups=["berlin"]), tmp_path / "fleet.json"
    file.write_text('{"api": {"rate": 1}, "api@berlin": {"rate": 2}}')
    assert "Not compared" not in ann.type("apply", file)
    tars_fleet.push("api@web", {"rate": 3})
    tars_fleet.push("other", {"rate": 4})
    file.write_text('{"api": {"rate": 1}}')
    output = ann.type("apply", file, "--prune", "--dry-run", "--no-strict")
    assert "the values of api@berlin, api@web." in output
    assert "in the scopes that it lists" in output
    ann.type("apply", file, "--prune", "--no-strict")
    assert live.current.rate == 3


def test_a_rollback_keeps_a_restored_secret_masked(tars_fleet: InMemoryFleet, ann: Person) -> None:
    class Old(Settings, service="api"):
        dsn: SecretStr = SecretStr("")

    with closing(tars_fleet.join(Old, instance="a")):
        tars_fleet.push("api", {"dsn": "hunter2"})
        epoch = tars_fleet.push("api", unset=["dsn"]).epoch
    live = tars_fleet.join(Api, instance="a")
    ann.type("status", "--forget")
    tars_fleet.refresh()
    shown = [
        ann.type("rollback", "api", "--dry-run"),
        json.dumps(ann.read("rollback", "api", "--dry-run")),
        repr(Routes(tars_fleet, reveal_secrets=False).plan("api", epoch)),
        ann.type("rollback", "api"),
        ann.type("get", "api", "dsn", exit_code=5),
        ann.type("history", "api"),
    ]
    assert live.current.dsn == "hunter2"
    assert [text for text in shown if "hunter2" in text] == []


def test_a_rollback_to_a_plain_value_does_not_make_it_secret(tars_fleet: InMemoryFleet, ann: Person) -> None:
    class Old(Settings, service="api"):
        dsn: SecretStr = SecretStr("")

    with closing(tars_fleet.join(Old, instance="a")):
        tars_fleet.push("api", {"dsn": "hunter2"})
        tars_fleet.push("api", unset=["dsn"])
    tars_fleet.join(Api, instance="a")
    tars_fleet.forget([])
    for value in ("first", "second"):
        tars_fleet.push("api", {"dsn": value})
    tars_fleet.roll_back("api")
    assert ann.read("get", "api", "dsn") == "first"

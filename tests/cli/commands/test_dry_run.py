"""A dry run publishes nothing, whatever the command would do, and fails where the command would."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from pydantic import Field

from tars_settings import Settings
from tars_settings.cli.registry import COMMANDS
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import OldSttSettings, Person

pytestmark = pytest.mark.in_memory

Join = Callable[..., Any]

BRANCHES = {
    "push api level=9": 0,
    "push api level=2": 0,
    "push api rate=9 --for 1h": 0,
    "push api@canary rate=9": 0,
    "push api typo=9 --force": 0,
    "push api level=9 --expect-revision 999": 1,
    "push api level=9 --canary canary": 0,
    "push api level=2 --canary canary": 0,
    "push api --file {values}": 0,
    "unset api level": 0,
    "unset api rate": 0,
    "unset api level --for 1h": 0,
    "unset api --all": 0,
    "unset api@canary --all --force": 0,
    "rollback api": 1,  # During a rollout, the latest change is ambiguous.
    "rollback api {latest} --yes": 0,
    "rollback api --to 1": 0,
    "rollback api@canary": 0,
    "rollback api@canary 1 --yes": 0,
    "rollback api@berlin --yes": 0,
    "apply {fleet}": 4,
    "apply {fleet} --prune --force": 4,
}
"""The exit code of each dry run."""


class Api(Settings, service="api", env_prefix="API_"):
    rate: int = 100
    level: int = 0
    port: int = Field(default=80, json_schema_extra={"restart": True})


@pytest.fixture
def lives(join: Join) -> list[Any]:
    return [
        join("a", Api, TARS_SETTINGS_GROUPS="canary"),
        join("b", Api, TARS_SETTINGS_GROUPS="berlin"),
        join("c", Api, TARS_SETTINGS_GROUPS="fixed", API_RATE="7"),
    ]


@pytest.fixture
def rollout(ann: Person, lives: list[Any], tars_fleet: InMemoryFleet) -> Iterator[None]:
    """Holds a rollout of `rate=5` in its second stage."""
    ann.type("push", "api", "level=1")
    ann.type("push", "api", "level=2")
    is_baking, may_end = Event(), Event()

    def hold(progress: Any) -> None:
        if progress.push.scope == "api@berlin" and progress.bake_left_s is not None:
            is_baking.set()
            may_end.wait(120)

    with ThreadPoolExecutor() as pool:
        options = {"canary": ["canary", "berlin"], "bake_s": 0, "on_progress": hold}
        future = pool.submit(tars_fleet.roll_out, "api", {"rate": 5}, **options)
        try:
            assert is_baking.wait(60)
            yield
        finally:
            may_end.set()
        future.result()


def journals(fleet: InMemoryFleet) -> dict[str, bytes | None]:
    """Return the signed messages on the broker."""
    store = fleet.snapshot().pushes.store
    return {topic: fleet.broker.retained.get(topic) for topic in (store.topics.trust, *store.journal_topics())}


def test_every_command_with_a_dry_run_is_covered(ann: Person) -> None:
    names = {name for name in COMMANDS if "  --dry-run" in ann.type(*name.split(), "--help")}
    assert names == {command.split()[0] for command in BRANCHES}


@pytest.mark.usefixtures("rollout")
def test_no_dry_run_publishes_anything(
    ann: Person, lives: list[Any], tars_fleet: InMemoryFleet, tmp_path: Path
) -> None:
    files = {"values": tmp_path / "values.yaml", "fleet": tmp_path / "fleet.yaml"}
    files["values"].write_text("level: 8")
    files["fleet"].write_text("api: {rate: 8}\napi@canary: {level: 9}")
    fields = {**files, "latest": tars_fleet.snapshot().last_epoch("api")}
    before = journals(tars_fleet)
    for command, exit_code in BRANCHES.items():
        for output in ([], ["--json"]):
            ann.type(*(part.format(**fields) for part in command.split()), "--dry-run", *output, exit_code=exit_code)
            tars_fleet.refresh()
            assert journals(tars_fleet) == before, command
    assert [(live.current.rate, live.current.level) for live in lives] == [(5, 2), (5, 2), (7, 2)]


@pytest.mark.usefixtures("rollout")
def test_the_preview_of_an_abort_shows_every_stage(ann: Person, lives: list[Any]) -> None:
    *lines, summary = ann.type("rollback", "api@canary", "--dry-run").splitlines()
    assert lines == [
        "api@canary  1 of 1 worker would get the full change",
        "  - rate: 5 (temporary) → 100 (default)",
        "api@berlin  1 of 1 worker would get the full change",
        "  - rate: 5 (temporary) → 100 (default)",
        "",
    ]
    assert summary.startswith("This would abort the rollout of rate by ")
    data = ann.read("rollback", "api@berlin", "--dry-run")
    assert (data["scope"], data["rollout"]["state"]) == ("api@berlin", "running")
    assert [stage["scope"] for stage in data["stages"]] == ["api@canary", "api@berlin"]
    ann.type("rollback", "api@canary")
    assert [live.current.rate for live in lives] == [100, 100, 7]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("port=9 --canary canary", "no worker of api@canary can fully apply port without a restart"),
        ("port=9 level=3 --canary canary --force", "no worker of api@canary can fully apply port without a restart"),
        ("rate=9 --canary canary,fixed", "no worker of api@fixed can apply rate"),
        ("typo=9 --canary canary --force", "no worker of api@canary can apply typo"),
    ],
)
def test_a_canary_that_cannot_test_a_value_is_rejected_before_any_push(
    ann: Person, lives: list[Any], tars_fleet: InMemoryFleet, arguments: str, message: str
) -> None:
    before = journals(tars_fleet)
    for mode in (["--dry-run"], []):
        assert message in ann.type("push", "api", *arguments.split(), "--bake", "1s", *mode, exit_code=1)
    tars_fleet.refresh()
    assert journals(tars_fleet) == before
    assert [live.current.port for live in lives] == [80, 80, 80]


def test_a_canary_may_return_to_the_value_that_its_workers_started_with(ann: Person, lives: list[Any]) -> None:
    ann.type("push", "api", "port=9")
    ann.type("push", "api", "port=80", "--canary", "canary", "--bake", "1s")
    assert [(live.current.port, live.status.restart) for live in lives] == 3 * [(80, ())]


@pytest.mark.in_memory
def test_no_worker_is_counted_as_getting_an_invalid_rollback(ann, join) -> None:
    lenient = join("kitchen")
    ann.type("push", "stt-worker", "vad_threshold=0.9")
    ann.type("push", "stt-worker", "vad_threshold=0.6")
    lenient.close()
    strict = join("attic", OldSttSettings)
    ann.type("status", "--forget")
    assert "workers may reject it" in ann.type("rollback", "stt-worker", "--dry-run")
    assert ann.read("rollback", "stt-worker", "--dry-run")["impact"]["online"] == 0
    ann.type("rollback", "stt-worker", exit_code=1)
    assert strict.current.vad_threshold != 0.9

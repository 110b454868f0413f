"""`apply` loses no value of `_all` while services are at different steps of renaming `level` to `verbosity`."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from pydantic import AliasChoices, Field

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person

Apply = Callable[..., str]


def release(service: str, step: str) -> type[Settings]:
    """Return a service's class before ("old"), during ("both") or after ("new") the rename."""

    class Old(Settings, service=service):
        level: int = 1

    class Both(Settings, service=service):
        verbosity: int = Field(1, validation_alias=AliasChoices("verbosity", "level"))

    class New(Settings, service=service):
        verbosity: int = 1

    return {"old": Old, "both": Both, "new": New}[step]


def read_level(live: Live[Any]) -> int:
    (value,) = live.current.model_dump().values()
    return value


@pytest.fixture
def ann(tars_fleet: InMemoryFleet, tmp_path: Path) -> Person:
    return Person("ann", tmp_path)


@pytest.fixture
def apply(ann: Person, tmp_path: Path) -> Apply:
    def apply(values: dict[str, Any], *options: str, scope: str = "_all", exit_code: int = 0) -> str:
        (tmp_path / "fleet.json").write_text(json.dumps({scope: values}))
        return ann.type("apply", tmp_path / "fleet.json", *options, exit_code=exit_code)

    return apply


@pytest.mark.parametrize(
    ("step", "pushed", "listed"),
    [
        ("old", "level", "verbosity"),
        ("old", "verbosity", "level"),
        ("old", "level", "level"),
        ("new", "level", "verbosity"),
        ("new", "verbosity", "verbosity"),
    ],
)
def test_both_services_have_the_listed_value_after_pruning(
    tars_fleet: InMemoryFleet, apply: Apply, step: str, pushed: str, listed: str
) -> None:
    workers = [tars_fleet.join(release("a", "both")), tars_fleet.join(release("b", step))]
    tars_fleet.push("_all", {pushed: 5}, force=True)
    apply({listed: 5}, "--prune")
    assert list(map(read_level, workers)) == [5, 5]
    assert "Nothing to do" in apply({listed: 5}, "--prune")


@pytest.mark.parametrize("is_gone", [False, True])
def test_pruning_names_what_it_keeps_and_fails_no_job(tars_fleet: InMemoryFleet, apply: Apply, is_gone: bool) -> None:
    renaming = tars_fleet.join(release("a", "both"))
    old = tars_fleet.join(release("b", "old"))
    apply({"level": 5})
    if is_gone:
        old.close()
    assert "_all keeps level, which some workers read as verbosity" in apply({"verbosity": 7}, "--prune", "--strict")
    assert read_level(renaming) == 7
    apply({"verbosity": 7}, "--prune", "--strict", "--dry-run")


def test_following_the_note_gives_both_services_the_value(tars_fleet: InMemoryFleet, apply: Apply) -> None:
    workers = [tars_fleet.join(release("a", "both")), tars_fleet.join(release("b", "old"))]
    apply({"level": 5})
    assert "keeps" not in apply({"verbosity": 7, "level": 7}, "--prune")
    assert list(map(read_level, workers)) == [7, 7]


@pytest.mark.parametrize("is_retired", [False, True])
def test_a_service_can_drop_the_alias_before_another_has_it(
    tars_fleet: InMemoryFleet, apply: Apply, is_retired: bool
) -> None:
    old = tars_fleet.join(release("b", "old"))
    apply({"level": 5})
    if is_retired:
        old.close()
    renaming = tars_fleet.join(release("a", "both"), instance="one")
    apply({"verbosity": 5}, "--prune")
    renaming.close()
    assert (read_level(tars_fleet.join(release("a", "new"), instance="one")), read_level(old)) == (5, 5)


def test_files_with_both_names_of_a_dict_must_agree(tars_fleet: InMemoryFleet, apply: Apply) -> None:
    class Renaming(Settings, service="a"):
        limits: dict[str, int] = Field({}, validation_alias=AliasChoices("limits", "quotas"))

    class Old(Settings, service="b"):
        quotas: dict[str, int] = {}

    renaming, old = tars_fleet.join(Renaming), tars_fleet.join(Old)
    assert "two names of one setting" in apply({"limits": {"ann": 1}, "quotas.ann": 2}, exit_code=1)
    assert renaming.current.limits == old.current.quotas == {}
    outputs = [apply({"limits": {"ann": 1}, "quotas.ann": 1}) for _ in range(2)]
    assert ["Nothing to do" in output for output in outputs] == [False, True]
    assert renaming.current.limits == old.current.quotas == {"ann": 1}


def test_a_setting_that_is_also_the_fallback_of_another_is_pruned(tars_fleet: InMemoryFleet, apply: Apply) -> None:
    class Hosts(Settings, service="app"):
        host: str = "a"
        cache_host: str = Field("a", validation_alias=AliasChoices("cache_host", "host"))

    live = tars_fleet.join(Hosts)
    apply({"host": "b", "cache_host": "c"}, scope="app")
    apply({"cache_host": "c"}, "--prune", scope="app")
    assert (live.current.host, live.current.cache_host) == ("a", "c")
    apply({"cache_host": "c"}, "--prune", "--dry-run", scope="app")

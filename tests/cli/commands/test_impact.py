"""Each impact of a push is stated once, and by group."""

from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, Field

from tars_settings import Settings
from tests.support.command_line import Person

Join = Callable[..., Any]


class Retry(BaseModel):
    wait: timedelta = timedelta(seconds=2)
    tries: int = 3


class App(Settings, service="app", env_prefix="APP_"):
    poll_s: int = 30
    prefix: str = ""
    retry: Retry = Retry()
    headers: dict[str, str] = {}
    tables: dict[str, dict[str, int]] = {}


def impacts(output: str) -> list[str]:
    return [line.removeprefix("  ! ") for line in output.splitlines() if line.startswith("  ! ")]


@pytest.mark.in_memory
def test_preview_result_and_list_count_each_worker_for_one_reason(ann: Person, join: Join) -> None:
    lives = [join(name, App, TARS_SETTINGS_GROUPS="lyon") for name in "ab"]
    lives += [join(name, App, TARS_SETTINGS_GROUPS="lyon", APP_POLL_S="5") for name in "cd"]
    lives += [join("e", App)]
    ann.type("push", "app@lyon", "poll_s=10")
    group = "lyon keeps 10 (2 workers)"

    preview = ann.type("push", "app", "poll_s=60", "--dry-run")
    assert impacts(preview) == [group, "2 workers set it in their environment (c, d)"]
    result = ann.type("push", "app", "poll_s=60")
    assert impacts(result) == [group, "2 workers set it to 5 in their environment (c, d)"]
    assert f"{group}; 2 workers set it in their environment" in ann.type("list", "app")
    assert [live.current.poll_s for live in lives] == [10, 10, 5, 5, 60]


@pytest.mark.in_memory
def test_groups_with_offline_or_locally_set_workers_are_still_named(ann: Person, join: Join) -> None:
    for group, value in ("lyon", 10), ("oslo", 120):
        join(f"{group}-0", App, TARS_SETTINGS_GROUPS=group)
        ann.type("push", f"app@{group}", f"poll_s={value}")
    for number in range(1, 5):
        join(f"lyon-{number}", App, TARS_SETTINGS_GROUPS="lyon", APP_POLL_S="5")
    join("oslo-1", App, TARS_SETTINGS_GROUPS="oslo").close()
    assert set(impacts(ann.type("push", "app", "poll_s=60", "--dry-run"))) >= {
        "lyon keeps 10 (1 worker)",
        "oslo keeps 120 (2 workers, 1 of them unconfirmed)",
        "4 workers in lyon set it in their environment",
    }


@pytest.mark.in_memory
def test_a_group_is_the_subject_only_if_all_of_its_workers_are_affected(ann: Person, join: Join) -> None:
    for name in "ab":
        join(name, App, TARS_SETTINGS_GROUPS="lyon", APP_POLL_S="5")
    join("c", App)
    arguments = "push", "app", "poll_s=60", "--dry-run"
    assert impacts(ann.type(*arguments)) == ["lyon sets it in its environment (2 workers)"]
    join("d", App, TARS_SETTINGS_GROUPS="lyon")
    assert impacts(ann.type(*arguments)) == ["2 workers set it in their environment (a, b)"]


@pytest.mark.in_memory
def test_a_diff_counts_unchanged_fields_and_has_keys_as_typed(ann: Person, join: Join) -> None:
    live = join("a", App)
    changes = 'retry:={"wait": "PT2S", "tries": 5}', "headers.a.b=c", "tables.a%2Eb.c=1"
    preview = ann.type("push", "app", *changes, "--dry-run")
    ann.type("push", "app", *changes)
    assert (live.current.headers, live.current.tables) == ({"a.b": "c"}, {"a.b": {"c": 1}})
    for output in preview, ann.type("history", "app"):
        assert "headers.a.b:" in output
        assert "tables.a%2Eb.c:" in output  # Without the escape, the key would be ambiguous.
        assert "1 unchanged value (default → pushed)" in output
        assert "retry.wait" not in output


@pytest.mark.in_memory
def test_an_empty_string_is_visible_except_to_a_script(ann: Person, join: Join) -> None:
    join("a", App)
    assert '""' in ann.type("list", "app", "prefix")
    assert 'prefix = ""' in ann.type("explain", "app", "prefix")
    assert ann.run("get", "app", "prefix").stdout == "\n"


@pytest.mark.in_memory
def test_a_rollout_starts_with_its_diff(ann: Person, join: Join) -> None:
    join("a", App, TARS_SETTINGS_GROUPS="lyon")
    output = ann.type("push", "app", "poll_s=60", "--canary", "lyon", "--bake", "1s")
    assert output.startswith("app\n  + poll_s: 30 (default) → 60\n")


@pytest.mark.in_memory
def test_list_suggests_reveal_while_no_worker_has_described_the_settings(ann: Person, join: Join) -> None:
    ann.type("push", "app", "poll_s=60", "--force")
    assert "--reveal" in ann.type("list", "app")
    assert "--reveal" not in ann.type("list", "app", "--reveal")
    join("a", App)
    assert "--reveal" not in ann.type("list", "app")


def test_doctor_has_one_line_for_workers_with_the_same_problem(ann: Person, join: Join) -> None:
    join("healthy", App)
    for name in "abcd":
        join(name, App, TARS_SETTINGS_GROUPS="lyon").set_problem("disk", "full")
    ann.type("push", "app", "poll_s=60")  # The acknowledgements carry the problems.
    (line,) = (line for line in ann.type("doctor", exit_code=3).splitlines() if "disk: full" in line)
    assert "4 workers in lyon" in line
    assert ann.run("doctor", "--json").stdout.count("disk: full") == 4


def test_the_first_key_is_named_only_if_the_user_has_a_key_name(ann: Person, join: Join, tmp_path: Path) -> None:
    join("a", App)
    ann.type("push", "app", "poll_s=60")
    assert "by ann: " in ann.type("history", "app")
    ann.type("keys", "add", "ann", Person("bob", tmp_path, ann.fleet).read("keys", "new")["public_key"])
    assert "by ann (operator): " in ann.type("history", "app")


@pytest.mark.in_memory
def test_list_tells_equal_temporary_and_unconfirmed_overrides_apart(ann: Person, join: Join) -> None:
    lives = [join(group[0], App, TARS_SETTINGS_GROUPS=group) for group in ("paris", "gpu")]
    ann.type("push", "app@paris", "poll_s=30")
    ann.type("push", "app@gpu", "prefix=x", "--for", "10m")
    ann.type("push", "app@madrid", "retry.tries=9", "--force")
    output = ann.type("list", "app")
    assert "paris also sets 30 (1 worker)" in output
    assert "gpu keeps x (temporary, 1 worker)" in output
    assert "madrid sets 9 (unconfirmed)" in output
    assert [(it.current.poll_s, it.current.prefix, it.current.retry.tries) for it in lives] == [
        (30, "", 3),
        (30, "x", 3),
    ]


@pytest.mark.in_memory
def test_list_counts_only_the_holders_of_each_value_of_a_scope(ann: Person, join: Join) -> None:
    class Strict(App, service="app"):
        poll_s: int = Field(default=30, le=50)

    lives = [
        join(name, model, TARS_SETTINGS_GROUPS="lyon") for name, model in {"a": App, "b": App, "c": Strict}.items()
    ]
    ann.type("push", "app@lyon", "poll_s=40")
    ann.type("push", "app@lyon", "poll_s=60", "--force", exit_code=1)
    assert [live.current.poll_s for live in lives] == [60, 60, 40]
    assert "lyon sets 40 (unconfirmed); lyon sets 60 (rejected by some)" in ann.type("list", "app")


@pytest.mark.in_memory
def test_list_shows_the_field_that_has_replaced_a_part_of_a_model(ann: Person, join: Join) -> None:
    live = join("a", App, TARS_SETTINGS_GROUPS="lyon")
    ann.type("push", "app@lyon", 'retry:={"tries": 5}')
    ann.type("push", "app@lyon", "retry.tries=7")
    assert live.current.retry.tries == 7
    assert "lyon keeps 7 (1 worker)" in ann.type("list", "app")


@pytest.mark.in_memory
def test_a_push_and_its_preview_say_which_kept_values_are_temporary(ann: Person, join: Join) -> None:
    join("a", App)
    join("b", App)
    join("c", App, TARS_SETTINGS_GROUPS="lyon")
    ann.type("push", "app@a", "poll_s=1", "--for", "10m")
    ann.type("push", "app@b", "poll_s=1")
    ann.type("push", "app@lyon", "poll_s=2")
    ann.type("push", "app@lyon", "poll_s=3", "--for", "10m")
    expected = ["app@a keeps 1 (temporary)", "app@b keeps 1", "lyon keeps 3 (temporary, 1 worker)"]
    assert sorted(impacts(ann.type("push", "app", "poll_s=60", "--dry-run"))) == expected
    assert sorted(impacts(ann.type("push", "app", "poll_s=60"))) == expected

"""A printed command does what it says when it is pasted into a shell, whatever the name of a key or a file."""

import re
import subprocess
from typing import Any

import pytest
from pydantic import SecretStr

from tars_settings import Settings

pytestmark = pytest.mark.in_memory
odd_names = pytest.mark.parametrize("name", ["burst rate", "$(echo rate)", "ann's; rate"])


class App(Settings, service="app"):
    rate: int = 1
    limits: dict[str, int] = {}
    logins: dict[str, SecretStr] = {}
    options: dict[str, Any] = {}


def read_command(output):
    """Return the arguments that a shell makes of the command in a message."""
    match = re.search("`tars-settings ((?:unset|push) .*)`|[Rr]un: tars-settings (.*)", output)
    return read_arguments(match[1] or match[2])


def read_arguments(text):
    script = f"printf '%s\\n' {text}"
    return subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True).stdout.splitlines()


@odd_names
def test_the_unset_that_a_refused_rollout_advises_removes_only_its_entry(ann, join, name):
    live = join("a", App, TARS_SETTINGS_GROUPS="canary")
    ann.type("push", "app@canary", f"limits.{name}=5", "rate=9")
    output = ann.type("push", "app", f"limits.{name}=6", "--canary", "canary", exit_code=1)
    ann.type(*read_command(output))
    assert (live.current.rate, live.current.limits) == (9, {})


@odd_names
def test_the_unset_that_a_usage_error_advises_removes_only_its_entry(ann, join, name):
    live = join("a", App)
    ann.type("push", "app", f"limits.{name}=5", "rate=9")
    ann.type(*read_command(ann.type("unset", "app", f"limits.{name}=5", exit_code=2)))
    assert (live.current.rate, live.current.limits) == (9, {})


@odd_names
def test_the_push_that_a_usage_error_advises_names_its_entry(ann, name):
    output = ann.type("push", f"limits.{name}=5", "app", exit_code=2)
    assert read_command(output) == ["push", "app", f"limits.{name}=VALUE"]


@odd_names
def test_the_apply_that_push_advises_names_its_file(ann, join, tmp_path, name):
    join("a", App)
    file = tmp_path / f"{name}.yaml"
    file.write_text("app:\n  rate: 2\n")
    assert read_command(ann.type("push", "app", "--file", file, exit_code=1)) == ["apply", str(file)]


@odd_names
@pytest.mark.parametrize(("typed", "advised"), [("=false", ":=false"), ("", "=VALUE"), (":=[", ":=null")])
def test_an_argument_that_a_hint_advises_names_its_entry(ann, join, name, typed, advised):
    join("a", App)
    output = ann.run("push", "app", f"options.{name}{typed}").output
    hint = re.search(f"(?:[Uu]se|Write) (?:JSON such as )?(.*?{advised})", output)[1]
    assert read_arguments(hint) == [f"options.{name}{advised}"]

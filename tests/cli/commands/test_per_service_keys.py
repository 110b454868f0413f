"""The owner's shell has the variables of one service's workers, so commands cannot see the other service."""

import json
from collections.abc import Callable
from copy import deepcopy
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.support.command_line import Person, TtsSettings
from tests.support.waiting import wait_until

Join = Callable[..., Any]
Add = Callable[..., Person]


@pytest.fixture
def shell(ann: Person) -> Person:
    """Ann, after she has exported the output of `keys worker stt-worker`."""
    shell = deepcopy(ann)
    shell.environment |= ann.read("keys", "worker", "stt-worker")["environment"]
    return shell


@pytest.fixture
def add(ann: Person, tmp_path: Path) -> Add:
    def add(name: str, *grants: str) -> Person:
        person = Person(name, tmp_path, ann.fleet)
        ann.type("keys", "add", name, public_key(person), *grants)
        return person

    return add


def public_key(person: Person) -> str:
    return person.read("keys", "new")["public_key"]


def list_grants(person: Person) -> dict[str, list[str]]:
    return {writer["name"]: writer["grants"] for writer in person.read("keys", "list")}


def read_files(person: Person) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in person.state_dir.iterdir() if file.suffix in (".env", ".key")}


@pytest.mark.parametrize("grant", ["*", "tts-worker", "tts-worker.voice"])
def test_no_grant_is_withdrawn_whose_values_cannot_be_kept(ann: Person, shell: Person, add: Add, grant: str) -> None:
    ben = add("ben", grant)
    for arguments in (["remove", "ben"], ["add", "ben", public_key(ben), "stt-worker", "tts-worker.log_level"]):
        assert "this needs the fleet-wide key" in shell.type("keys", *arguments, exit_code=3)
    assert list_grants(ann)["ben"] == [grant]


def test_grants_can_be_repeated_and_widened_and_the_services_own_operator_removed(
    ann: Person, shell: Person, add: Add, join: Join
) -> None:
    kitchen = join("kitchen")
    add("ben", "stt-worker").type("push", "stt-worker", "silence_s=5")
    shell.type("keys", "add", "cy", public_key(add("cy")))
    key = public_key(add("di", "tts-worker@attic", "tts-worker.voice"))
    for grants in (["tts-worker", "stt-worker"], ["*"]):
        shell.type("keys", "add", "di", key, *grants)
    shell.type("keys", "remove", "ben")
    ann.type("push", "stt-worker", "log_level=DEBUG")
    assert list_grants(ann).keys() == {"operator", "cy", "di"}
    assert kitchen.current.silence_s == 5


def test_a_revocation_warns_that_its_list_is_incomplete_and_blames_no_worker(
    ann: Person, shell: Person, add: Add, join: Join
) -> None:
    attic = join("attic", TtsSettings)
    add("ben").type("push", "tts-worker", "voice=evil")
    ann.type("status")
    output = shell.type("keys", "revoke", "ben")
    wait_until(lambda: attic.current.voice == "amy")
    assert "ben may have pushed more values than those listed" in output
    assert "attic" not in output


def test_a_revocation_with_a_date_is_refused_only_if_it_cannot_keep_the_values(
    ann: Person, shell: Person, add: Add
) -> None:
    add("ben")
    add("cy", "stt-worker")
    since = ("--since", date.today() - timedelta(days=1))
    assert "omit the date" in shell.type("keys", "revoke", "ben", *since, exit_code=3)
    shell.type("keys", "revoke", "cy", *since)
    assert list_grants(ann).keys() == {"operator", "ben"}


def test_a_push_to_all_warns_that_other_services_are_not_checked(ann: Person, shell: Person, join: Join) -> None:
    kitchen, warning = join("kitchen"), "workers of other services are not checked"
    assert warning in json.dumps(shell.read("push", "_all", "log_level=DEBUG", "--no-strict")["cautions"])
    assert kitchen.current.log_level == "DEBUG"
    assert warning in shell.type("unset", "_all", "log_level", "--no-strict")
    assert warning not in shell.type("push", "stt-worker", "log_level=DEBUG")
    assert warning not in ann.type("push", "_all", "log_level=WARNING")


@pytest.mark.parametrize("command", ["new", "rotate root", "rotate read"])
def test_no_command_replaces_the_fleet_wide_key(ann: Person, shell: Person, command: str) -> None:
    file = ann.state_dir / "operator.env"
    lines = [line for line in file.read_text().splitlines(keepends=True) if "WRITER_KEY" not in line]
    file.write_text("".join(lines))
    before = read_files(ann)
    assert "unset them" in shell.type("keys", *command.split(), exit_code=3)
    assert read_files(ann) == before
    ann.type("keys", *command.split())


def test_a_host_that_has_only_a_per_service_key_can_create_a_writer_key(ann: Person, tmp_path: Path) -> None:
    variables = ann.read("keys", "worker", "stt-worker")["environment"]
    ben = Person("ben", tmp_path, variables)
    first = public_key(ben)
    ann.type("keys", "add", "ben", first)
    ann.type("keys", "remove", "ben")
    assert public_key(ben) != first

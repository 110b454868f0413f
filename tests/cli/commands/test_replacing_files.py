"""`export` and `list --save` never replace a more complete file, and go on after ordinary changes."""

import json
import random
import shlex
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, TtsSettings, Workers
from tests.support.waiting import wait_until

NewHost = Callable[[], Person]
Join = Callable[..., Any]


@pytest.fixture
def new_host(ann: Person, tmp_path: Path) -> NewHost:
    """Returns a job without a state directory, which knows only what the broker delivers."""
    numbers = count()
    return lambda: Person(f"job-{next(numbers)}", tmp_path, ann.fleet)


def refuse(person: Person, command: str, file: Path) -> str:
    """Assert that a command fails and leaves the file alone, and return its error."""
    before = file.read_bytes()
    error = person.type(*command.split(), file, exit_code=3)
    assert f"{file} was not replaced" in error
    assert file.read_bytes() == before
    return error


def follow_hint(person: Person, error: str) -> None:
    person.type(*shlex.split(error.split("`")[1])[1:])


def journals(broker: Mosquitto, scope: str) -> dict[str, bytes]:
    return broker.retained(f"system/config/{scope}/+")


def lose_manifests(broker: Mosquitto) -> None:
    """Leave the file as the only evidence of a loss, as on a broker that only workers of 0.21.0 have restored."""
    wait_until(lambda: broker.retained("system/config/_all/_manifest/+"))
    broker.forget(*broker.retained("system/config/_all/_manifest/+"))


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.release) for seed in range(1, 4))])
def test_an_export_fails_exactly_if_the_broker_is_behind_the_file(
    ann: Person, new_host: NewHost, broker: Mosquitto, tmp_path: Path, seed: int
) -> None:
    rng, file = random.Random(seed), tmp_path / "backup"
    versions: dict[str, list[dict[str, bytes]]] = {"app": [{}], "app@hall": [{}]}
    for scope, messages in versions.items():
        keys = set()
        for number in range(4):
            key = rng.choice("ab")
            is_unset = key in keys and rng.random() < 0.5
            ann.type(*(["unset", scope, key] if is_unset else ["push", scope, f"{key}={number}"]), "--force")
            keys = keys - {key} if is_unset else keys | {key}
            messages.append(journals(broker, scope))

    lose_manifests(broker)
    in_file = dict.fromkeys(versions, 0)
    outcomes = set()
    for _ in range(12):
        on_broker = {scope: max(0, min(4, in_file[scope] + rng.choice([-4, -1, 0, 1, 1, 1]))) for scope in versions}
        for scope, version in on_broker.items():
            broker.forget(*versions[scope][-1])
            for topic, payload in versions[scope][version].items():
                broker.publish(topic, payload)
        is_behind = any(on_broker[scope] < in_file[scope] for scope in versions)
        outcomes.add(is_behind)
        if is_behind:
            refuse(new_host(), "export", file)
        else:
            new_host().type("export", file)
            in_file = on_broker
    assert outcomes == {True, False}


def test_the_import_that_a_refused_export_names_lets_it_through(
    ann: Person, new_host: NewHost, broker: Mosquitto, tmp_path: Path
) -> None:
    file = tmp_path / "nightly backup"
    ann.type("push", "app", "rate=5", "--force")
    ann.type("export", file)
    file.write_bytes(file.read_bytes().replace(b"\n", b"\r\n").decode().encode("utf-8-sig"))  # As Notepad saves it.
    broker.forget(*journals(broker, "app"))
    lose_manifests(broker)
    follow_hint(new_host(), refuse(new_host(), "export", file))
    assert new_host().read("export", file)["services"] == ["app"]


def test_an_export_keeps_a_revocation_that_the_broker_has_lost(
    ann: Person, new_host: NewHost, broker: Mosquitto, tmp_path: Path
) -> None:
    file = tmp_path / "backup"
    ann.type("keys", "add", "bob", new_host().read("keys", "new")["public_key"])
    [(topic, with_bob)] = broker.retained("system/config/_trust").items()
    ann.type("keys", "revoke", "bob")
    ann.type("export", file)
    broker.publish(topic, with_bob)
    follow_hint(new_host(), refuse(new_host(), "export", file))
    new_host().type("export", file)
    assert [writer["name"] for writer in new_host().read("keys", "list")] == ["operator"]


def test_a_key_for_one_service_replaces_only_its_own_files(ann: Person, tmp_path: Path) -> None:
    for scope in ("app", "web"):
        ann.type("push", scope, "rate=5", "--force")
    bob = Person("bob", tmp_path, ann.read("keys", "worker", "app")["environment"])
    for command, name in ("export", "backup"), ("list --reveal --save", "values.yaml"):
        for person in (bob, bob, ann):
            person.type(*command.split(), tmp_path / name)
        assert "fleet key" in refuse(bob, command, tmp_path / name)


def test_nightly_files_go_on_after_ordinary_changes(ann: Person, new_host: NewHost, tmp_path: Path) -> None:
    bob = new_host()
    key = bob.read("keys", "new")["public_key"]
    ann.type("keys", "add", "bob", key)
    for scope in ("app", "web"):
        bob.type("push", scope, "rate=5", 'quotas:={"a": 1, "b.c": 2}', "--force")
    for change in (
        'push app quotas:={"d":3} --force',
        f"keys add bob {key} app.rate",
        f"keys add bob {key}",
        "unset web --all",
        "keys remove bob",
        "keys rotate root",
    ):
        job = new_host()
        job.type("export", tmp_path / "backup")
        job.type("list", "--reveal", "--save", tmp_path / "values.yaml")
        ann.type(*change.split())
    new_host().type("export", tmp_path / "backup")


def test_revoked_values_may_leave_a_file(ann: Person, new_host: NewHost, tmp_path: Path) -> None:
    bob, backup, values = new_host(), tmp_path / "backup", tmp_path / "values.json"
    ann.type("keys", "add", "bob", bob.read("keys", "new")["public_key"])
    bob.type("push", "app", "rate=5", "--force")
    ann.type("export", backup)
    ann.type("list", "--reveal", "--save", values)
    ann.type("keys", "revoke", "bob")
    assert '"rate":5' in backup.read_text()
    new_host().type("export", backup)
    assert '"rate":5' not in backup.read_text()
    ann.type("list", "--reveal", "--save", values)
    assert json.loads(values.read_text()) == {}


def test_an_export_replaces_only_an_empty_file_or_a_backup_of_its_fleet(ann: Person, tmp_path: Path) -> None:
    file, own = tmp_path / "backup", ann.type("export", "-")
    with Mosquitto() as other_broker:
        carl = Person("carl", tmp_path)
        carl.type("init", other_broker.url)
        foreign = carl.type("export", "-")
    for content in (foreign.encode(), b"notes", own.encode("utf-16"), f"{own}{own[:50]}".encode()):
        file.write_bytes(content)
        assert "Rename the file" in refuse(ann, "export", file)
    file.write_text("\n")
    ann.type("export", file)


@pytest.mark.parametrize("suffix", [".yaml", ".toml", ".json", ".env"])
@pytest.mark.in_memory
def test_a_save_drops_a_value_only_once_it_is_unset(ann: Person, join: Join, tmp_path: Path, suffix: str) -> None:
    join("kitchen")
    file = tmp_path / f"values{suffix}"
    ann.type("push", "stt-worker", "silence_s=2", "audio.gain=3", "api_key=hunter2")
    ann.type("list", "stt-worker", "--reveal", "--save", file)
    file.write_bytes(file.read_bytes().replace(b"\n", b"\r\n").decode().encode("utf-8-sig"))
    assert "stt-worker api_key, which" in refuse(ann, "list stt-worker --save", file)
    assert "stt-worker audio, " in refuse(ann, "list stt-worker silence --save", file).replace("api_key, ", "")
    ann.type("unset", "stt-worker", "api_key", "audio")
    for _ in range(2):
        assert "1 value" in ann.type("list", "stt-worker", "--save", file)
    for content in (b"OTHER=1\n", b"[1, 2", b"\xff\0"):
        file.write_bytes(content)
        assert "rename" in refuse(ann, "list stt-worker --save", file)


def test_a_save_keeps_the_values_of_a_service_that_the_broker_has_lost(
    ann: Person, new_host: NewHost, broker: Mosquitto, tmp_path: Path
) -> None:
    file = tmp_path / "values.yaml"
    with Workers(ann.fleet, broker, tmp_path) as workers:
        workers.join("hall", TtsSettings)
        ann.type("push", "tts-worker", "voice=bob")
        ann.type("push", "retired", "rate=5", "--force")
        for _ in range(2):
            ann.type("list", "--save", file)
    wait_until(lambda: "offline" in ann.run("status").stdout)
    broker.forget(*broker.retained("system/config/tts-worker/#"))
    lose_manifests(broker)
    assert "values of tts-worker that" in refuse(new_host(), "list --save", file)
    # Ann's host has the values, but no schema says that they are not secret.
    assert "needs --reveal" in refuse(ann, "list --save", file)
    ann.type("list", "--reveal", "--save", file)
    assert "bob" in file.read_text()

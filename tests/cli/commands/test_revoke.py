"""What `keys revoke`, `history` and `watch` report about a revocation, compared with what workers hold."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import date, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import Fleet, Live, Settings
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.rollout.request import RolloutRequest
from tars_settings.protocol.status import Status
from tars_settings.protocol.writing import journal_writer
from tests.support.brokers import Mosquitto
from tests.support.clocks import clock_on
from tests.support.command_line import Person, invent_worker
from tests.support.rollouts import make_canaries
from tests.support.waiting import wait_until

SERVICE, CANARY = "stt-worker", "stt-worker@canary"


@pytest.fixture
def bob(ann: Person, tmp_path: Path) -> Person:
    bob = Person("bob", tmp_path, ann.fleet)
    ann.type("keys", "add", "bob", bob.read("keys", "new")["public_key"])
    return bob


@pytest.fixture
def kitchen(join: Callable[..., Live[Any]]) -> Live[Any]:
    return join("kitchen", TARS_SETTINGS_GROUPS="canary")


def start_canary(person: Person) -> None:
    with patch.dict(os.environ, person.environment), Fleet() as fleet:
        make_canaries(fleet, RolloutRequest(SERVICE, Changes({"vad_threshold": 0.99}), ("canary",))).push(0)


def settle(ann: Person) -> None:
    """Return once the workers have applied everything that was published before."""
    ann.type("push", SERVICE, "chunk_bytes=1")


@contextmanager
def watching(person: Person, *options: str) -> Iterator[Callable[[str], str]]:
    """Run `watch`, and yield a function that returns its next line with a given text."""
    with person.start("watch", *options, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:

        def find(text: str) -> str:
            assert process.stdout
            return next(line for line in process.stdout if text in line)

        try:
            find("Waiting for changes")
            yield find
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("action", "outcome"),
    [
        (f"rollback {CANARY}", "stopped by bob"),
        (f"push {CANARY} vad_threshold=0.2", f"bob changed the same settings of {CANARY}"),
        (f"push {CANARY} vad_threshold=0.2 --for 1h", f"bob changed the same settings of {CANARY}"),
    ],
)
def test_an_aborted_canary_does_not_return(
    ann: Person, bob: Person, kitchen: Live[Any], action: str, outcome: str
) -> None:
    start_canary(ann)
    bob.type(*action.split())
    held = []
    kitchen.on_change(lambda change: held.append((change.new.vad_threshold, change.new.chunk_bytes)))
    lost = ann.read("keys", "revoke", "bob")
    settle(ann)
    wait_until(lambda: (0.5, 1) in held)
    assert 0.99 not in dict(held), "not even for a moment"
    assert [(it["value"], it["replacement"]) for it in lost] == ([(0.2, None)] if "push" in action else [])
    assert f"Rollout aborted: {outcome}" in ann.type("history", SERVICE)
    status = ann.read("status")
    assert status["rollouts"] == status["temporary_values"] == []


def test_a_canary_that_cannot_be_cancelled_is_listed(ann: Person, bob: Person, kitchen: Live[Any]) -> None:
    start_canary(ann)
    bob.type("rollback", CANARY)
    owner = Person("owner", ann.state_dir.parent, ann.fleet)
    owner.environment["TARS_SETTINGS_ROOT_KEY"] = (ann.state_dir / "root.key").read_text().strip()
    assert "0.99 (canary, by ann)" in owner.type("keys", "revoke", "bob")
    wait_until(lambda: kitchen.current.vad_threshold == 0.99)


def test_every_change_is_listed_with_its_replacement(ann: Person, bob: Person, kitchen: Live[Any]) -> None:
    ann.type("push", "_all", "log_level=WARNING")
    ann.type("push", SERVICE, "api_key=sesame", "vad_threshold=0.4")
    bob.type("rollback", SERVICE, "--yes")
    ann.type("push", SERVICE, "audio.gain=3", "--for", "1h")
    bob.type("rollback", SERVICE, "--yes")
    bob.type("push", SERVICE, "log_level=DEBUG", "silence_s=7", "--for", "1h")
    bob.type("push", SERVICE, "audio.device=usb")
    bob.type("unset", SERVICE, "audio.device")  # Revoking both changes nothing.

    def held() -> list[Any]:
        now = kitchen.current
        return [now.api_key is not None, now.vad_threshold, now.audio.gain, now.log_level, now.silence_s]

    assert held() == [False, 0.5, 1, "DEBUG", 7]
    lost = ann.read("keys", "revoke", "bob")
    assert {it["key"]: (it["value"], it["replacement"] and it["replacement"]["value"]) for it in lost} == {
        "api_key": (None, "**********"),
        "vad_threshold": (None, 0.4),
        "audio.gain": (None, 3),
        "log_level": ("DEBUG", "WARNING"),
        "silence_s": (7, None),
    }
    wait_until(lambda: held() == [True, 0.4, 3, "WARNING", 1])


@pytest.mark.parametrize(("answer", "value"), [("y", 0.5), ("n", 0.4)])
def test_the_confirmation_shows_a_returning_value(
    ann: Person, bob: Person, kitchen: Live[Any], answer: str, value: float
) -> None:
    ann.type("push", SERVICE, "vad_threshold=0.4")
    bob.type("unset", SERVICE, "vad_threshold")
    shown = ann.type_on_terminal("keys", "revoke", "bob", answers={"Keep all of them": answer})
    assert "vad_threshold (unset) 0.4 (by ann) bob" in " ".join(shown.split()).partition("Keep all")[0]
    settle(ann)
    assert kitchen.current.vad_threshold == value


@pytest.mark.parametrize("is_last", [False, True])
def test_the_history_shows_what_workers_held(
    ann: Person, bob: Person, kitchen: Live[Any], monkeypatch: pytest.MonkeyPatch, is_last: bool
) -> None:
    monkeypatch.setattr(journal_writer, "COMPLETE_DELTAS", 2)  # Only a compacted history can have gaps.
    expected = []

    def push(person: Person, key: str, value: float) -> None:
        expected.append((getattr(kitchen.current, key), value))
        person.type("push", SERVICE, f"{key}={value}")

    for value in (0.1, 0.2, 0.3, 0.6):
        ann.type("push", SERVICE, f"vad_threshold={value}", "silence_s=2")
    push(bob, "vad_threshold", 0.33)
    push(bob, "silence_s", 7.5)
    push(ann, "vad_threshold", 0.91)
    for value in (8.5, 9.5) if is_last else ():
        push(bob, "silence_s", value)
    ann.type("keys", "revoke", "bob")
    wait_until(lambda: kitchen.current.silence_s == 2)
    push(ann, "silence_s", 3.5)
    pushes = ann.read("history", SERVICE)[: len(expected)]
    assert [(*it["former"].values(), *it["values"].values()) for it in reversed(pushes)] == expected
    text = ann.type("history", SERVICE)
    assert "0.33 → 0.91" in text
    assert "Missing" not in text


def test_watch_reports_values_that_change_without_a_push(ann: Person, bob: Person, kitchen: Live[Any]) -> None:
    ann.type("push", SERVICE, "vad_threshold=0.4")
    bob.type("push", SERVICE, "silence_s=7.5", "api_key=sesame")
    with watching(ann) as find, watching(ann, "--json") as find_json:
        ann.run("push", SERVICE, "vad_threshold=0.9", "--for", "2s")
        assert "vad_threshold: 0.9 (temporary) → 0.4 (by ann)" in find(" expired: ")
        wait_until(lambda: kitchen.current.vad_threshold == 0.4)
        ann.type("keys", "revoke", "bob")
        assert "api_key: ********** → default" in find(" revoked: ")
        assert "silence_s: 7.5 → default" in find(" revoked: ")
        wait_until(lambda: (kitchen.current.silence_s, kitchen.current.api_key) == (1, None))
        events = [json.loads(find_json('"event"')) for _ in range(3)]
    changes = [(it["event"], it["value"], it["replacement"] and it["replacement"]["value"]) for it in events]
    assert changes == [("expired", 0.9, 0.4), ("revoked", "**********", None), ("revoked", 7.5, None)]
    assert not any("epoch" in event for event in events), "scripts would take it for a push"


def test_watch_dates_a_lost_connection(ann: Person, broker: Mosquitto) -> None:
    invent_worker(ann.fleet, broker, "hall", Status("ready", at=int(time.time())))
    with watching(ann) as find:
        invent_worker(ann.fleet, broker, "hall", Status("offline"))
        assert not find("hall: offline").startswith(("1969", "1970"))


def test_values_kept_by_since_are_the_replacement(ann: Person, bob: Person, kitchen: Live[Any]) -> None:
    today = date.today()
    with clock_on(today - timedelta(days=1)):
        bob.type("push", SERVICE, "vad_threshold=0.4")
        ann.type("list", SERVICE)
    bob.type("push", SERVICE, "vad_threshold=0.9")
    ann.type("list", SERVICE)
    with watching(ann) as find:
        since = today.isoformat()
        shown = ann.type_on_terminal("keys", "revoke", "bob", "--since", since, answers={"Keep all of them": "n"})
        assert " ".join(shown.split()).count("vad_threshold 0.9 0.4 (by bob") == 2
        assert "→ 0.4" in find(" revoked: ")
    wait_until(lambda: kitchen.current.vad_threshold == 0.4)


def test_another_host_also_shows_what_workers_held(
    ann: Person, bob: Person, kitchen: Live[Any], tmp_path: Path
) -> None:
    carl = Person("carl", tmp_path, ann.fleet)
    bob.type("push", SERVICE, "vad_threshold=0.33", "silence_s=7.5")
    ann.type("push", SERVICE, "vad_threshold=0.91")
    carl.type("history", SERVICE)
    ann.type("keys", "revoke", "bob")
    carl.type("history", SERVICE)
    revoked_at = int(time.time())
    wait_until(lambda: kitchen.current.silence_s == 1 and int(time.time()) > revoked_at)
    ann.type("push", SERVICE, "silence_s=3.5")
    ann.type("keys", "add", "carl", carl.read("keys", "new")["public_key"])  # A later trust document.
    assert [it["former"] for it in carl.read("history", SERVICE)] == [{}, {"vad_threshold": 0.33}, {}]


class Uploader(Settings, service="uploader", env_prefix="UPLOADER_"):
    endpoint: str
    rate: int = 1


def test_a_required_setting_that_loses_its_value_is_named_until_it_is_pushed(
    ann: Person, bob: Person, join: Callable[..., Live[Any]], caplog: pytest.LogCaptureFixture
) -> None:
    bob.type("push", "uploader", "endpoint=evil", "rate=2", "--force")
    worker = join("kitchen", Uploader)
    output = ann.type("keys", "revoke", "bob")
    assert "nothing (required)" in output
    assert "endpoint is required: push it to uploader" in output
    assert "rate is required" not in output

    wait_until(lambda: "revoked values: still in use" in ann.run("status").output)
    ann.type("status", exit_code=1)
    assert (worker.current.endpoint, worker.current.rate) == ("evil", 2)
    assert "revoked values: still in use" in caplog.text

    ann.type("push", "uploader", "endpoint=good")
    assert (worker.current.endpoint, worker.current.rate) == ("good", 1)
    ann.type("status")


def test_json_marks_the_lost_values_that_are_required(ann: Person, bob: Person, join: Callable[..., Live[Any]]) -> None:
    bob.type("push", "uploader", "endpoint=evil", "rate=2", "--force")
    join("kitchen", Uploader)
    lost = ann.read("keys", "revoke", "bob")
    assert {row["key"]: row["is_required"] for row in lost} == {"endpoint": True, "rate": False}

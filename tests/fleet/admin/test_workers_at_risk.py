"""A key change that could lose values or cut off a worker is refused, and its error names a way out for a script."""

import os
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from threading import Event
from unittest.mock import patch

import pytest

from tars_settings import Fleet, PushError, Status
from tars_settings.fleet.admin import WorkersAtRiskError, disregarding, keys
from tars_settings.fleet.admin.workers_at_risk import find_workers_ahead
from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.protocol.events import Publish
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import colleague, owned_fleet, report
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person, SttSettings, TtsSettings, Workers, read_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.usefixtures("short_waits")
FINISH = ("keys", "rotate", "read", "--finish")


@pytest.fixture
def owner() -> Iterator[InMemoryFleet]:
    with owned_fleet() as fleet:
        yield fleet


@pytest.fixture
def ann(broker: Mosquitto, tmp_path: Path) -> Person:
    ann = Person("ann", tmp_path)
    ann.fleet = ann.read("init", broker.url)["environment"]
    return ann


def add_bob(ann: Person) -> tuple[Person, str]:
    bob = Person("bob", ann.state_dir.parent, ann.fleet)
    key = bob.read("keys", "new")["public_key"]
    ann.type("keys", "add", "bob", key)
    return bob, key


def run_named_commands(person: Person, error: str) -> None:
    commands = re.findall(r"`tars-settings (status [^`]*)`", error)
    assert commands, error
    for command in commands:
        person.run(*command.split())


def lose_status(owner: InMemoryFleet, process: str) -> None:
    report(owner, process, Status("offline"))
    with Fleet(owner.config):
        owner.broker.publish(Publish(TOPICS.status("api", process), b""))
        owner.settle()


@pytest.mark.parametrize("change", ["remove", "narrow"])
def test_a_value_that_only_a_stopped_worker_holds_is_kept_once_the_worker_is_started(
    ann: Person, broker: Mosquitto, tmp_path: Path, change: str
) -> None:
    bob, key = add_bob(ann)
    command = ("keys", "remove", "bob") if change == "remove" else ("keys", "add", "bob", key, "tts-worker")
    with Workers(ann.fleet, broker, tmp_path) as workers:
        workers.join("kitchen")
        ann.type("list")
        bob.type("push", "stt-worker", "vad_threshold=0.6")
    broker.restart(empty=True)
    assert "stt-worker@kitchen may hold values of bob" in ann.type(*command, exit_code=1)
    assert [writer["grants"] for writer in ann.read("keys", "list")] == [["*"], ["*"]]

    with Workers(ann.fleet, broker, tmp_path) as workers:
        kitchen = workers.join("kitchen", SttSettings)
        ann.type(*command)
        ann.type("push", "stt-worker", "silence_s=2")
        assert (kitchen.current.vad_threshold, kitchen.current.silence_s) == (0.6, 2)


def test_the_commands_in_the_error_let_a_script_remove_a_writer(ann: Person, broker: Mosquitto, tmp_path: Path) -> None:
    add_bob(ann)
    with Workers(ann.fleet, broker, tmp_path) as workers:
        workers.join("kitchen")
        workers.join("hall", TtsSettings)
        ann.type("list")
    broker.restart(empty=True)
    run_named_commands(ann, ann.type("keys", "remove", "bob", exit_code=1))
    ann.type("keys", "remove", "bob")


def test_a_rotation_cuts_off_no_running_worker_until_a_script_has_stopped_and_forgotten_it(
    ann: Person, broker: Mosquitto, tmp_path: Path
) -> None:
    with Workers(ann.fleet, broker, tmp_path) as workers:
        attic = workers.join("attic", SttSettings)
        ann.type("keys", "rotate", "read")
        with patch.dict(os.environ, ann.environment), Fleet() as fleet, pytest.raises(PushError, match="@attic"):
            fleet.keys.finish_read_rotation()
        error = ann.type(*FINISH, exit_code=1)
        ann.type("push", "stt-worker", "silence_s=2")
        assert attic.current.silence_s == 2
    wait_until(lambda: read_status(ann.fleet, broker, "stt-worker", "attic").state == "offline")
    run_named_commands(ann, error)
    ann.type(*FINISH)


def test_a_missing_worker_prevents_a_rotation_until_a_program_forgets_it(owner: InMemoryFleet) -> None:
    lose_status(owner, "cellar")
    with Fleet(replace(owner.config, fleet_key=owner.keys.rotate_read())) as operator:
        with pytest.raises(PushError, match="api@cellar would no longer receive pushes"):
            operator.keys.finish_read_rotation()
        operator.forget([])
        operator.keys.finish_read_rotation()


@pytest.mark.parametrize(
    ("old", "new", "is_refused"),
    [("*", "web", True), ("_all", "web", True), ("api@hall", "web", True), ("web", "db", False), ("api", "*", False)],
)
def test_a_missing_worker_prevents_only_withdrawing_grants_that_reach_it(
    owner: InMemoryFleet, old: str, new: str, is_refused: bool
) -> None:
    owner.keys.add("bob", "ab" * 32, [old])
    lose_status(owner, "cellar")
    with Fleet(owner.config) as operator:
        if is_refused:
            with pytest.raises(PushError, match="api@cellar may hold"):
                operator.keys.add("bob", "ab" * 32, [new])
        else:
            operator.keys.add("bob", "ab" * 32, [new])
        assert operator.keys.other_writers[0].grants == (old if is_refused else new,)


def test_a_worker_with_an_unknown_journal_prevents_a_removal_but_no_revocation(
    owner: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(keys, "REPAIR_WAIT_S", 0.0)
    owner.keys.add("bob", "ab" * 32)
    report(owner, "attic", Status("ready", journals=("0" * 32,)))
    with pytest.raises(PushError, match=r"api@attic may hold .* `tars-settings keys revoke bob`"):
        owner.keys.remove("bob")
    owner.keys.revoke("bob")
    assert not owner.keys.other_writers


def test_a_removal_waits_for_a_worker_to_report_that_it_has_dropped_a_journal(
    owner: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A script may remove one writer after another, faster than workers report."""
    owner.keys.add("bob", "ab" * 32)
    report(owner, "attic", Status("ready", journals=("0" * 32,)))
    has_looked = Event()

    def look(snapshot: FleetSnapshot) -> list[str]:
        has_looked.set()
        return find_workers_ahead(snapshot)

    monkeypatch.setattr(keys, "find_workers_ahead", look)
    monkeypatch.setattr(keys, "REPAIR_WAIT_S", 60.0)
    with ThreadPoolExecutor() as pool, Fleet(owner.config) as operator:
        removal = pool.submit(operator.keys.remove, "bob")
        assert has_looked.wait(60)
        report(owner, "attic", Status("ready"))
        removal.result()
        assert not operator.keys.other_writers


def test_accepting_the_loss_of_one_worker_covers_no_other_worker_and_no_later_change(owner: InMemoryFleet) -> None:
    owner.keys.add("bob", "ab" * 32)
    lose_status(owner, "cellar")
    lose_status(owner, "hall")
    with Fleet(owner.config) as operator:
        with disregarding(operator.keys, ["api@cellar"]), pytest.raises(WorkersAtRiskError) as error:
            operator.keys.remove("bob")
        assert error.value.workers == ["api@hall"]
        with pytest.raises(WorkersAtRiskError, match="api@cellar, api@hall"):
            operator.keys.remove("bob")


@pytest.mark.parametrize("is_revoked_here", [True, False])
def test_the_history_shows_an_attack_without_the_old_fleet_key(owner: InMemoryFleet, is_revoked_here: bool) -> None:
    with Fleet(owner.config) as operator, colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 666}, force=True)
        owner.settle()
        operator.refresh()
    state_dir = owner.config.state_dir
    revoker = replace(owner.config, state_dir=state_dir if is_revoked_here else state_dir.with_name("vault"))
    with patch.dict(os.environ, TARS_SETTINGS_ROOT_KEY=str(state_dir / "root.key")), Fleet(revoker) as operator:
        operator.keys.revoke("bob")
    with Fleet(replace(owner.config, fleet_key=owner.keys.rotate_read())) as operator:
        final = operator.keys.finish_read_rotation()
    new_key = type(final)(final.root, final.service, final.read_keys[:1])
    with Fleet(replace(owner.config, fleet_key=new_key)) as operator:
        assert [(push.values, push.is_revoked) for push in operator.history("api")] == [({"rate": 666}, True)]

"""`history`: records on a terminal, one line per entry in a pipe, and a scope's own pushes as JSON."""

import os
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import Fleet, Settings
from tars_settings.cli.commands import history
from tars_settings.cli.views.history import format_records
from tars_settings.fleet.display.timeline import Timeline
from tars_settings.protocol.journal import Delta
from tests.support.command_line import OldSttSettings, Person
from tests.support.operators import publish_deltas

Join = Callable[..., Any]
SERVICE = "stt-worker"


def lines(person: Person, *arguments: str) -> list[str]:
    """Return the entries of a piped history, without their times."""
    return re.findall(r"^\d{4}-\d\d-\d\d \d\d:\d\d  (.*)", person.type("history", *arguments), re.MULTILINE)


@pytest.mark.in_memory
def test_text_includes_other_scopes_but_json_does_not(ann: Person, join: Join) -> None:
    join("kitchen", TARS_SETTINGS_GROUPS="porto")
    ann.type("push", SERVICE, "silence_s=2")
    ann.type("push", "stt-worker@porto", "silence_s=3", "log_level=DEBUG", "--reason", "a bug")
    assert lines(ann, SERVICE) == [
        'stt-worker@porto: revision 1 by ann (test): + log_level: "INFO" (default) → "DEBUG"; '
        "+ silence_s: 2 (stt-worker) → 3 (a bug)",
        "stt-worker: revision 1 by ann (test): + silence_s: 1.0 (default) → 2",
    ]
    assert [push["scope"] for push in ann.read("history", SERVICE)] == [SERVICE]
    assert {push["scope"] for push in ann.read("history")} == {SERVICE, "stt-worker@porto"}


@pytest.mark.in_memory
def test_a_completed_rollout_is_one_entry_whose_revision_rolls_it_back(ann: Person, join: Join) -> None:
    live = join("kitchen", TARS_SETTINGS_GROUPS="canary")
    ann.type("push", SERVICE, "silence_s=2")
    ann.type("push", SERVICE, "silence_s=3", "--canary", "canary", "--bake", "1s", "--reason", "slow speakers")
    rollout, _ = lines(ann, SERVICE)
    assert "~ silence_s: 2 → 3 (slow speakers; Rollout completed" in rollout
    assert lines(ann, "--search", "rollout canary", "--by", "ann", "--since", "1d") == [rollout]
    scope, _, revision, *_ = rollout.replace(":", "").split()
    ann.type("rollback", scope, revision)
    assert live.current.silence_s == 2
    assert lines(ann, SERVICE)[0].endswith(f"~ silence_s: 3 → 2 (Rollback of revision {revision})")


@pytest.mark.in_memory
def test_an_aborted_rollout_is_one_entry_for_the_workers_that_it_reached(ann: Person, join: Join) -> None:
    join("kitchen", OldSttSettings, TARS_SETTINGS_GROUPS="canary")
    join("hall")
    ann.type("push", SERVICE, "vad_threshold=0.6")
    ann.type("push", SERVICE, "vad_threshold=0.9", "--canary", "canary", "--force", exit_code=1)
    ann.type("push", SERVICE, "vad_threshold=0.7")
    _, rollout, _ = lines(ann, SERVICE)
    assert rollout.startswith("stt-worker: rollout by ann (test): ~ vad_threshold: 0.6 → 0.9 (Rollout aborted: ")
    assert "stt-worker@kitchen rejects vad_threshold" in rollout
    assert rollout in lines(ann, "stt-worker@kitchen")
    assert rollout not in lines(ann, "stt-worker@hall")


def test_a_host_with_gaps_does_not_claim_a_previous_value(ann: Person, join: Join, tmp_path: Path) -> None:
    join("kitchen")
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        for number in range(1, 14):
            fleet.push(SERVICE, {"chunk_bytes": number}, force=True)
    ben = Person("ben", tmp_path, ann.fleet)
    assert lines(ann, SERVICE)[-1].endswith("chunk_bytes: 4096 (default) → 1")
    latest, *_, oldest = lines(ben, SERVICE)
    assert latest.endswith("chunk_bytes: 12 → 13")
    assert "chunk_bytes: (unknown) → " in oldest


@pytest.mark.in_memory
def test_the_latest_revision_is_the_one_that_compare_and_swap_accepts(ann: Person, join: Join) -> None:
    join("kitchen")
    ann.type("push", SERVICE, "silence_s=2")
    ann.type("push", SERVICE, "silence_s=3")
    ann.type("push", "stt-worker@kitchen", "silence_s=4")
    revision = int(ann.type("history", SERVICE).split("--expect-revision: ")[1])
    assert ann.read("history", SERVICE)[0]["last_epoch"] == revision
    ann.type("push", SERVICE, "silence_s=5", "--expect-revision", revision)


def test_the_latest_revision_counts_a_late_push(ann: Person) -> None:
    now = int(time.time())
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        publish_deltas(fleet, "app", Delta(5, now, values={"a": 1}, after=1), Delta(9, now, values={"b": 1}, after=1))
    assert "--expect-revision: 10\nIt is higher than any listed revision" in ann.type("history", "app")
    assert [(push["epoch"], push["last_epoch"]) for push in ann.read("history", "app")] == [(9, 10), (5, 10)]
    ann.type("push", "app", "a=2", "--force", "--expect-revision", 10)


@pytest.mark.in_memory
def test_a_record_moves_a_long_reason_below_the_change(ann: Person, join: Join) -> None:
    join("kitchen")
    reason = "the speakers in the kitchen are slow, and pause a lot"
    ann.type("push", SERVICE, "silence_s=2", "--reason", reason)
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        snapshot = fleet.snapshot()
    _, head, *rest = map(str, format_records(snapshot, Timeline(snapshot, SERVICE).page().entries, 80))
    assert re.fullmatch(r"\d\d:\d\d  stt-worker  ann \(test\) +revision 1", head)
    assert len(head) == 80
    assert rest == ["       + silence_s: 1.0 (default) → 2", f"       Reason: {reason}"]


@pytest.mark.in_memory
def test_only_a_terminal_omits_older_entries(ann: Person, join: Join, monkeypatch: pytest.MonkeyPatch) -> None:
    join("kitchen")
    for seconds in (2, 3, 4):
        ann.type("push", SERVICE, f"silence_s={seconds}")
    monkeypatch.setattr(history, "MAX_RECORDS", 2)
    assert len(lines(ann, SERVICE)) == 3
    monkeypatch.setattr(history, "terminal_width", lambda _: 80)
    assert "1 older record not shown" in ann.type("history", SERVICE)
    assert ann.type("history", SERVICE, "--since", "1d").count("silence_s") == 3


@pytest.mark.in_memory
def test_a_removed_setting_is_masked_but_not_called_a_secret(ann: Person, join: Join) -> None:
    class NextRelease(Settings, service=SERVICE):
        gate: float = 0.5

    old = join("kitchen")
    for number in (1, 2):
        ann.type("push", SERVICE, f"chunk_bytes={number}", f"api_key=sesame-{number}")
    old.close()
    join("attic", NextRelease)
    ann.type("status", "--forget")
    history = ann.type("history", SERVICE)
    assert re.search(r"chunk_bytes: +\*+ → \*+ \(masked value changed\)", history)
    assert re.search(r"api_key: +\*+ → \*+ \(secret changed\)", history)

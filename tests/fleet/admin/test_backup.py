"""Exporting a fleet, and restoring the export on a broker that has lost its data."""

import json
from collections.abc import Callable, Iterator

import pytest
from msgspec.structs import replace

from tars_settings import ConfigurationError, Fleet
from tars_settings.fleet.admin.backup import compare_export
from tars_settings.protocol.writing.compaction import COMPLETE_DELTAS
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import ApiSettings, colleague, other_host, owned_fleet
from tests.support.command_line import TOPICS


@pytest.fixture
def owner() -> Iterator[InMemoryFleet]:
    with owned_fleet() as fleet:
        yield fleet


def restore(fleet: InMemoryFleet, backup: list[bytes]) -> Fleet:
    """Empty the broker, cut off the members that could repair it, and return an unopened operator on another host."""
    with fleet.broker.lock:
        fleet.broker.retained.clear()
        for connection in fleet.broker.connections:
            connection.subscriptions.clear()
    return other_host(fleet, "new", backup)


def test_an_export_starts_with_the_trust_document_and_repeats_no_line(tars_fleet: InMemoryFleet) -> None:
    for scope, rate in [("api", 2), ("api", 3), ("web", 4)]:
        tars_fleet.push(scope, {"rate": rate})
    export, writer = tars_fleet.export(), tars_fleet.keys.writers[0].id
    topics = [json.loads(line)["topic"] for line in export]
    assert topics[0] == TOPICS.trust
    assert set(topics[1:]) == {TOPICS.journal("api", writer), TOPICS.journal("web", writer)}
    assert len(set(export)) == len(export)


def test_an_export_is_intact_after_the_history_of_a_removed_writer_was_read(owner: InMemoryFleet) -> None:
    with colleague(owner, "bob") as bob:
        for rate in range(COMPLETE_DELTAS + 3):
            bob.push("api", {"rate": rate}, force=True)
            owner.settle()
    owner.keys.remove("bob")
    with Fleet(owner.config) as later:
        assert later.history("api")[-1].values == {"rate": 0}  # Only the archive has this push.
        export = later.export()
    with restore(owner, export) as restored:
        assert restored.problems == ()
        assert owner.join(ApiSettings).current.rate == rate


FORMATS: dict[str, Callable[[list[bytes]], list[bytes]]] = {
    "lines": lambda lines: lines,
    "reversed": lambda lines: lines[::-1],
    "blank lines": lambda lines: [b"\n", *lines, b" "],
    "array": lambda lines: [b"[" + b",".join(lines) + b"]"],
    "spaces": lambda lines: [json.dumps(json.loads(line)).encode() for line in lines],
}


@pytest.mark.parametrize("name", FORMATS)
def test_a_backup_restores_an_empty_broker(tars_fleet: InMemoryFleet, name: str) -> None:
    tars_fleet.push("api", {"rate": 2})
    tars_fleet.push("api@hall", {"burst": 3})
    topics = {json.loads(line)["topic"] for line in tars_fleet.export()}
    with restore(tars_fleet, FORMATS[name](tars_fleet.export())) as restored:
        assert (restored.values("api", "hall"), restored.problems) == ({"rate": 2, "burst": 3}, ())
        assert topics <= set(tars_fleet.broker.retained)


def test_unusable_lines_are_skipped_and_reported(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("api", {"label": "original"})
    tars_fleet.push("web", {"label": "intact"})
    backup = [b"garbage", *(line.replace(b"original", b"modified") for line in tars_fleet.export())]
    number = next(number for number, line in enumerate(backup, 1) if b"modified" in line)
    with restore(tars_fleet, backup) as restored:
        assert (restored.values("api"), restored.values("web")) == ({}, {"label": "intact"})
        assert sorted(restored.problems) == [
            "line 1 is not part of a tars-settings export",
            f"line {number}, of api, was modified after the export and was skipped: use another copy",
        ]


def test_a_sound_backup_of_another_fleet_with_the_same_prefix_is_blamed_on_the_keys(tars_fleet: InMemoryFleet) -> None:
    with InMemoryFleet() as other:
        other.push("api", {"rate": 2})
        backup = list(other.export())
    with pytest.raises(ConfigurationError, match=r"^this export belongs to another fleet: use its fleet key$"):
        other_host(tars_fleet, "new", backup).open()


def test_a_backup_without_a_valid_trust_document_is_rejected(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("api", {"rate": 2})
    trust, journal = tars_fleet.export()
    for backup, message in [
        ([journal], "^this export belongs to another fleet"),
        ([journal, trust.replace(b"new fleet", b"old fleet")], "^line 2, [^;]* was modified[^;]*$"),
        ([b"x"] * 4, "^line 1 is not part of a tars-settings export$"),
    ]:
        with pytest.raises(ConfigurationError, match=message):
            other_host(tars_fleet, "new", backup).open()


def test_newer_pushes_in_the_local_cache_stay_in_effect(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("api", {"rate": 2})
    old = tars_fleet.export()
    tars_fleet.push("api", {"rate": 3})
    tars_fleet.push("web", {"rate": 4})
    with other_host(tars_fleet, "new"):
        pass
    with restore(tars_fleet, old) as restored:
        assert (restored.values("api"), restored.values("web")) == ({"rate": 3}, {"rate": 4})


def test_a_backup_restores_pushes_that_have_left_the_journal(tars_fleet: InMemoryFleet) -> None:
    rates = list(range(2, 16))
    for rate in rates:
        tars_fleet.push("api", {"rate": rate})
    with other_host(tars_fleet, "without-backup") as operator:
        assert operator.history_gaps("api")
    with restore(tars_fleet, tars_fleet.export()) as restored:
        assert [push.values["rate"] for push in restored.history("api")] == rates[::-1]
        assert restored.history_gaps("api") == []


def test_a_backup_from_before_the_pinned_root_key_is_rejected(owner: InMemoryFleet) -> None:
    backup = owner.export()
    owner.keys.rotate_root()
    pinned = replace(owner.config.require_fleet_key(), later_roots=(owner.keys.root_id,))
    with pytest.raises(ConfigurationError, match="older than your root key"):
        other_host(owner, "new", backup, fleet_key=pinned).open()
    with other_host(owner, "new", owner.export(), fleet_key=pinned) as restored:
        assert restored.worker_environment("api")["TARS_SETTINGS_ROOT_ID"] == owner.keys.root_id


def test_a_comparison_names_the_revision_that_restores_the_export(owner: InMemoryFleet) -> None:
    owner.push("api", {"rate": 2})
    owner.push("api", {"burst": 2})
    owner.push("same", {"rate": 2})
    owner.push("temporary", {"rate": 2}, for_s=600)
    with colleague(owner, "bob") as bob:
        bob.push("web", {"rate": 2}, force=True)
    export = owner.export()
    owner.push("api", {"rate": 3})
    owner.keys.revoke("bob")
    assert compare_export(export, owner.config.require_fleet_key(), owner.snapshot()) == [
        ("api", 2, ["rate"], [], 2),
        ("same", 1, [], [], None),
        ("web", 1, ["rate"], [], None),
    ]

"""Old values and rollbacks on a host that has missed pushes, or after an operator has left the fleet."""

from collections.abc import Iterator
from datetime import date, timedelta
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from msgspec.structs import replace

from tars_settings import Assignment, Fleet, PushError
from tars_settings.fleet.history.past_pushes import with_dropped_keys
from tars_settings.live.live import Live
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.writing.compaction import COMPLETE_DELTAS
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import ApiSettings, colleague, owned_fleet
from tests.support.clocks import clock_on
from tests.support.command_line import Person
from tests.support.operators import publish_deltas


class Step(NamedTuple):
    """What a worker held before and after a push, for the pushed keys."""

    old: dict[str, Any]
    new: dict[str, Any]


@pytest.fixture
def owner() -> Iterator[InMemoryFleet]:
    with owned_fleet() as fleet:
        yield fleet


@pytest.fixture
def worker(owner: InMemoryFleet) -> Live[ApiSettings]:
    """A worker with a pushed value for each number, so that no old value is a default."""
    live = owner.join(ApiSettings)
    owner.push("api", {"rate": 2, "burst": 3})
    return live


def push_until_compacted(owner: InMemoryFleet, bob: Fleet, worker: Live[ApiSettings]) -> dict[int, Step]:
    """Push until Bob's journal has only the `burst` of his first push. Returns what the worker held, by revision."""
    pushes = [(bob, {"rate": 10, "burst": 20}), (owner, {"rate": 11})]
    pushes += [(bob, {"rate": 100 + number}) for number in range(COMPLETE_DELTAS + 2)]
    steps = {}
    for operator, values in pushes:
        old = worker.current.model_dump(include=set(values))
        epoch = operator.push("api", values, force=True).epoch
        owner.settle()
        steps[epoch] = Step(old, worker.current.model_dump(include=set(values)))
    return steps


def read_history(host: Person) -> dict[int, Step]:
    """Return what `history --json` says about each revision, which can have several records."""
    steps: dict[int, Step] = {}
    for record in host.read("history", "api"):
        step = steps.setdefault(record["epoch"], Step({}, {}))
        step.old.update(record["former"])
        step.new.update(record["values"])
    return steps


def own_host(owner: InMemoryFleet) -> Person:
    return Person(owner.config.state_dir.name, owner.config.state_dir.parent)


def test_a_removal_leaves_the_history_whole(owner: InMemoryFleet, worker: Live[ApiSettings]) -> None:
    with colleague(owner, "bob") as bob:
        held = push_until_compacted(owner, bob, worker)
    owner.keys.remove("bob")
    shown = read_history(own_host(owner))
    assert {epoch: shown[epoch] for epoch in held} == held
    (first,) = [push for push in owner.history("api") if push.epoch == min(held)]
    assert (first.writer, first.signers, first.is_revoked) == ("bob", ("test",), False)
    assert "rate: 10 → 11" in own_host(owner).type("history", "api")


def test_the_latest_push_gains_no_key_that_a_repeated_rollback_would_sign() -> None:
    originals = []
    for epoch in 1, 2:
        for key in "burst", "rate":
            originals.append(Assignment("api", key, 5, epoch, writer_id="b", writer="bob", at=epoch))
    re_signed = [replace(it, writer_id="a", signers=("ann",)) for it in originals if it.key == "burst"]
    completed = with_dropped_keys(re_signed, originals)
    assert [(it.epoch, it.key) for it in completed] == [(1, "burst"), (1, "rate"), (2, "burst")]


def test_a_revocation_that_keeps_values_leaves_the_old_values_true(
    owner: InMemoryFleet, worker: Live[ApiSettings]
) -> None:
    with colleague(owner, "bob") as bob:
        held = push_until_compacted(owner, bob, worker)
    owner.keys.find_lost("bob", date.today())  # This saves the journals, with today as their day of arrival.
    next_day = date.today() + timedelta(days=1)
    with clock_on(next_day):
        owner.keys.revoke("bob", since=next_day)
    owner.settle()
    assert worker.current.burst == 20
    shown = read_history(own_host(owner))
    assert {epoch: shown[epoch] for epoch in held} == held


def test_a_revoked_operator_cannot_add_a_key_to_the_record_of_another_push(
    owner: InMemoryFleet, worker: Live[ApiSettings]
) -> None:
    (real,) = owner.history("api")
    owner.push("api", {"rate": 4})
    with colleague(owner, "bob") as bob:
        publish_deltas(bob, "api", Delta(epoch=real.epoch, at=real.at, by=real.by, values={"label": "bob"}))
    owner.keys.revoke("bob")
    owner.settle()
    assert worker.current.label == ""
    assert [(push.writer, push.is_revoked) for push in owner.history("api") if "label" in push.values] == [
        ("bob", True)
    ]


def test_a_new_host_shows_a_true_old_value_or_none(
    owner: InMemoryFleet, worker: Live[ApiSettings], tmp_path: Path
) -> None:
    with colleague(owner, "bob") as bob:
        held = push_until_compacted(owner, bob, worker)
    shown = read_history(Person("new", tmp_path))
    for epoch in held.keys() & shown.keys():
        assert shown[epoch].old in (held[epoch].old, {})
    assert shown[max(held)] == held[max(held)]


def test_a_rollback_does_not_skip_a_revoked_push(owner: InMemoryFleet, worker: Live[ApiSettings]) -> None:
    good = owner.push("api", {"burst": 50}).epoch
    with colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 666})
    owner.keys.revoke("bob")
    assert "tars-settings history api" in own_host(owner).type("rollback", "api", "--yes", exit_code=1)
    with pytest.raises(PushError, match="no longer in effect"):
        owner.roll_back("api")
    assert (worker.current.rate, worker.current.burst) == (2, 50)
    owner.roll_back("api", good)
    assert (worker.current.rate, worker.current.burst) == (2, 3)


def test_a_push_after_a_revocation_can_be_rolled_back(owner: InMemoryFleet, worker: Live[ApiSettings]) -> None:
    with colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 666})
    owner.keys.revoke("bob")
    owner.push("api", {"rate": 7})
    owner.roll_back("api")
    assert (worker.current.rate, worker.current.burst) == (2, 3)


def test_the_last_push_of_a_removed_operator_can_be_rolled_back(
    owner: InMemoryFleet, worker: Live[ApiSettings]
) -> None:
    with colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 666})
    owner.keys.remove("bob")
    owner.roll_back("api")
    assert (worker.current.rate, worker.current.burst) == (2, 3)

"""Compare-and-swap with a shared writer key (W6), and with a push that arrives from a partitioned site (W9)."""

from typing import Any

import pytest

from tars_settings.fleet.history.past_pushes import group_pushes, list_assignments
from tars_settings.limits import MAX_INTEGER
from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.writing.scope_revision import MAX_MERGED, current_revision, unseen_epochs
from tests.simulator.fleet import COLLEAGUE, OPS, Fleet
from tests.simulator.swaps import find_lost_update
from tests.simulator.world import SERVICE, Host, World, break_bridge, build_bridge


def start(brokers: int, second: Signer) -> tuple[Fleet, Host, Host]:
    """Return a calm fleet and its two operators, which use different brokers if there are two."""
    fleet = Fleet(World(0, False), brokers, signers=(OPS, second))
    fleet.world.is_stormy = False
    ann, ben = fleet.operators
    ann.broker, ben.broker = fleet.brokers[0], fleet.brokers[-1]
    build_bridge(ann.broker, ben.broker)
    for host in fleet.hosts:
        host.start()
    wait(fleet, 60)
    push(fleet, ann, a="start")
    wait(fleet, 60)
    return fleet, ann, ben


def wait(fleet: Fleet, seconds: float) -> None:
    fleet.world.run(fleet.world.now_s + seconds)


def push(fleet: Fleet, host: Host, **values: Any) -> None:
    host.begin(fleet.push(host, SERVICE, by=f"{host.name} {len(fleet.swaps)}", values=values))


@pytest.mark.parametrize("second", [OPS, COLLEAGUE], ids=["shared key", "own keys"])
@pytest.mark.parametrize("clock_error_s", [0, 1, -1])
@pytest.mark.parametrize("others", [({}, {}), ({"b": 1}, {}), ({}, {"e": 1}), ({"b": 1}, {"e": 1})], ids=str)
def test_two_concurrent_pushes_do_not_both_succeed(second: Signer, clock_error_s: int, others: Any) -> None:
    fleet, ann, ben = start(1, second)
    ben.clock_error_s = clock_error_s
    push(fleet, ann, a="ann", **others[0])
    push(fleet, ben, a="ben", **others[1])
    wait(fleet, 60)
    assert not find_lost_update(fleet.swaps)
    assert all(
        swap.delta.values["a"] == fleet.workers[0].settings["a"] for swap in fleet.swaps if swap.rivals.overwritten
    )
    if all(others):
        history = group_pushes(list_assignments(ann.peer.store, SERVICE, ()), {})[:2]
        assert {entry.values["a"]: entry.by.split()[0] for entry in history} == {"ann": ann.name, "ben": ben.name}
        assert history[0].values["a"] == fleet.workers[0].settings["a"]


def count_lost_updates(fleet: Fleet, ann: Host, ben: Host) -> int:
    """Let Ann push while Ben's push is on its way to the broker, and count how often both succeed.

    The race is repeated, because the hashes of the two journals decide which push wins.
    """
    ben.latency_s = 1.0
    count = 0
    for n in range(16):
        push(fleet, ben, a=f"ben {n}")
        while ben.settings["a"] != f"ben {n}":
            wait(fleet, 0.01)
        push(fleet, ann, a=f"ann {n}")
        wait(fleet, 60)
        first, second = fleet.swaps[-2:]
        assert not first.knew(second)
        assert not second.knew(first)
        if first.is_ok and second.is_ok:
            count += 1
    return count


def test_a_shared_key_loses_no_update_at_an_ordinary_epoch() -> None:
    fleet, ann, ben = start(1, OPS)
    assert count_lost_updates(fleet, ann, ben) == 0


def test_a_shared_key_can_lose_an_update_if_both_pushes_reuse_an_ignored_epoch() -> None:
    """A documented limit (W6), which must not fail a storm."""
    fleet, ann, ben = start(1, OPS)
    ann.begin(fleet.push(ann, SERVICE, epoch=MAX_INTEGER, values={"a": "too high"}))
    wait(fleet, 60)
    assert count_lost_updates(fleet, ann, ben) > 0
    assert fleet.swaps[-1].delta.epoch == MAX_INTEGER
    assert not find_lost_update(fleet.swaps)


@pytest.mark.parametrize("second", [OPS, COLLEAGUE], ids=["shared key", "own keys"])
@pytest.mark.parametrize("number", [1, 3, MAX_MERGED + 2])
def test_pushes_from_a_partitioned_site_are_unseen(second: Signer, number: int) -> None:
    fleet, ann, ben = start(2, second)
    break_bridge(ann.broker)
    for n in range(number):
        push(fleet, ben, **{f"site{n}": n})
        wait(fleet, 5)
    late = {swap.delta.epoch for swap in fleet.swaps[1:]}
    wait(fleet, 60)
    push(fleet, ann, b="ann")
    wait(fleet, 60)
    seen = current_revision(ann.peer.store.journals(SERVICE))
    build_bridge(ann.broker, ben.broker)
    wait(fleet, 60)
    journals = ann.peer.store.journals(SERVICE)
    assert unseen_epochs(journals, seen) == late
    assert current_revision(journals) == seen + number
    assert not unseen_epochs(journals, seen + number)
    for n in range(12):  # Compaction drops the first push that lists the late ones.
        push(fleet, ann, e=n)
        wait(fleet, 5)
        assert current_revision(ann.peer.store.journals(SERVICE)) == fleet.swaps[-1].delta.epoch

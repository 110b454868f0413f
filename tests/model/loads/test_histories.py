"""Random rollouts of a model. `MODEL_HISTORIES` and `MODEL_SEED` work as in the main model test."""

import os
from dataclasses import replace
from random import Random

import pytest

from tests.model.loads.history import ENDLESS_S, Event, History, Host, Load, Restart
from tests.model.loads.trial import play

HISTORIES = int(os.environ.get("MODEL_HISTORIES", "0")) // 2 or 30
DURATIONS_S = (0, 0, 1, 2, 5, 8, 15, 24)
GAPS_S = (0, 1, 2, 4, 9, 30)


def steady(random, host, at_s):
    host = replace(host, processes=random.choice([1, 2]), has_failed_before=random.random() < 0.5)
    return [host], random.choice([[], [Event(at_s, "reconnect", host.name)]])


def restarted_by_callback(random, host, at_s):
    restart = Restart(random.choice([0, 1, 5, 8]), random.choice([0, 1, 2]), random.choice(GAPS_S))
    return [replace(host, restart=restart)], []


def pool_restarted_in_turn(random, host, at_s):
    callback_s, exit_after_s = random.choice([1, 2, 5]), random.choice([0, 1, 2])
    restart = Restart(callback_s, exit_after_s, down_s=random.choice(GAPS_S), turn_s=random.choice([2, 5, 12]))
    return [replace(host, processes=2, restart=restart)], []


def restarted(random, host, at_s):
    return [host], [Event(at_s, "stop", host.name), Event(at_s + random.choice(GAPS_S), "start", host.name)]


def restarted_with_overlap(random, host, at_s):
    return [host], [Event(at_s, "start", host.name), Event(at_s + random.choice(GAPS_S), "stop", host.name)]


def recycling_pool(random, host, at_s):
    events = []
    for _ in range(random.choice([1, 2, 3])):
        gap_s = random.choice(GAPS_S)
        events += [Event(at_s, "stop", host.name), Event(at_s + gap_s, "start", host.name)]
        at_s += gap_s + random.choice([1, 2, 5])
    return [replace(host, processes=2)], events


def replaced_pod(random, host, at_s):
    old = replace(host, deployment=f"{host.name}-pods")
    new = replace(old, name=f"{host.name}-next", processes=0)
    start_s = max(0, at_s + random.choice([-4, -1, *GAPS_S]))
    return [old, new], [Event(at_s, "stop", old.name), Event(start_s, "start", new.name)]


def late_joiner(random, host, at_s):
    deployment = random.choice(["", f"{host.name}-pods"])
    late = replace(host, name=f"{host.name}-late", processes=0, deployment=deployment)
    return [replace(host, deployment=deployment), late], [Event(at_s, "start", late.name)]


STORIES = (
    steady,
    restarted_by_callback,
    pool_restarted_in_turn,
    restarted,
    restarted_with_overlap,
    recycling_pool,
    replaced_pod,
    late_joiner,
)
"""Each returns the hosts and the events of one canary."""


def choose_loads(random, flaw):
    """Return a host's loads. A *flaw* affects all of them, or all from the second or third on."""
    loads = [Load(random.choice(DURATIONS_S)) for _ in range(3)]
    if flaw:
        loads[random.choice([0, 0, 1, 2]) :] = [flaw]
    return tuple(loads)


def choose_history(random):
    groups = random.choice([["west"], ["west", "west"], ["west", "east"], ["west", "west", "east"]])
    bake_s = random.choice([3, 6, 12])
    fails_early, fails_late = Load(random.choice([0, 1]), fails=True), Load(random.choice([8, 15, 24]), fails=True)
    flaw = random.choice([None, None, None, fails_early, fails_late, fails_late, Load(ENDLESS_S)])
    flawed = random.choice([range(len(groups)), [random.randrange(len(groups))]])
    hosts, events = [], []
    for number, group in enumerate(groups):
        loads = choose_loads(random, flaw if number in flawed else None)
        host = Host(f"host-{number}", loads, group, startup_s=random.choice([0, 0, 0, 2, 2, 5]))
        at_s = random.randrange(bake_s + 4) + (random.choice([0, bake_s, bake_s + 8]) if group == "east" else 0)
        new_hosts, new_events = random.choice(STORIES)(random, host, at_s)
        hosts += new_hosts
        events += new_events
    return History(tuple(hosts), tuple(events), bake_s)


@pytest.mark.parametrize("number", range(HISTORIES))
def test_a_model_passes_its_canaries_only_once_they_have_loaded_it(number, record_property):
    random = Random(f"{number} {os.environ.get('MODEL_SEED', '')}")
    verdict = play(choose_history(random)).verdict
    record_property("outcome", str(verdict))

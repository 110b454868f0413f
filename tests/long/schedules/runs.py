"""One run is one scenario with one seed. It ends with an outcome, even if a thread hangs."""

import faulthandler
import signal
import time
import traceback
from collections.abc import Callable, Sequence
from itertools import count
from random import Random
from typing import NamedTuple

from tests.long.schedules import fleet_scenarios, worker_scenarios
from tests.long.schedules.promises import AcceptedRace, BrokenPromiseError
from tests.long.schedules.schedule import RandomSchedule
from tests.long.schedules.world import World, open_world

HANG_S = 120


class Scenario(NamedTuple):
    play: Callable[[World], None]
    folders: tuple[str, ...]


SCENARIOS = {
    **{play.__name__: Scenario(play, worker_scenarios.FOLDERS) for play in worker_scenarios.SCENARIOS},
    **{play.__name__: Scenario(play, fleet_scenarios.FOLDERS) for play in fleet_scenarios.SCENARIOS},
}


class Outcome(NamedTuple):
    scenario: str
    accepted: Sequence[AcceptedRace] = ()
    broken: str = ""
    """The promise that the run broke, if any."""


def run_for(seconds: float, names: list[str], first_seed: int, step: int) -> list[Outcome]:
    """Run the named scenarios with one seed after the other, until the time is up."""
    end_s = time.monotonic() + seconds
    seeds = count(first_seed, step)
    outcomes = []
    while True:
        seed = next(seeds)
        # In a fixed order, a short or slow run would never reach the last scenarios.
        for name in Random(seed).sample(names, len(names)):
            outcomes.append(run(name, seed))
            if time.monotonic() > end_s:
                return outcomes


def run(name: str, seed: int) -> Outcome:
    """Run a scenario, and print the evidence if it breaks a promise."""
    scenario = SCENARIOS[name]
    schedule = RandomSchedule(f"{name} {seed}", scenario.folders)
    signal.signal(signal.SIGALRM, interrupt_hang)
    signal.alarm(HANG_S)
    try:
        with schedule.tracing(), open_world(schedule) as world:
            scenario.play(world)
    except BrokenPromiseError as error:
        print(f"--seed {seed} --scenario {name}: {error}", flush=True)
        return Outcome(name, broken=error.promise)
    except Exception as error:
        print(f"--seed {seed} --scenario {name}: {traceback.format_exc()}", flush=True)
        return Outcome(name, broken=f"nothing raises an unexpected {type(error).__name__}")
    finally:
        signal.alarm(0)
    return Outcome(name, world.accepted)


def interrupt_hang(*_: object) -> None:
    faulthandler.dump_traceback()
    signal.alarm(HANG_S)  # The clean-up may hang too.
    raise BrokenPromiseError("no thread hangs", "see the stacks above")

"""Random faults with real processes: workers are killed, and the broker hangs, loses its messages or has old ones.

Each run ends with calm. Then all workers must use the newest push of each setting, and every answer must have been
true::

    python -m tests.long.faults --seed 7 --runs 1
"""

import argparse
import contextlib
import logging
import re
import sys
import tempfile
import threading
import time
from itertools import combinations, count
from pathlib import Path
from random import Random
from typing import NamedTuple
from unittest.mock import patch

from tars_settings import Fleet, Settings
from tars_settings.connection import backoff
from tars_settings.errors import BrokerError, PushError
from tars_settings.protocol.gossip import repair
from tests.simulator.fleet import DAY_S
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.waiting import wait_until

HOSTS = ("pi-1", "pi-2", "pi-3")
OPERATORS = {"laptop": 1, "desk": 2}
"""The hosts of the operators, and their writer keys."""
STEPS = 25
MIN_DISTANCE_S = 10
"""How much later a push must be to win in any case. Meanwhile, operators can push several times in a second."""


class FaultSettings(Settings, service="faults"):
    a: int = 0
    b: int = 0


class Sent(NamedTuple):
    """A push. The newest one has the highest number, and among equal numbers the highest writer."""

    epoch: int
    writer_id: str
    value: int
    is_certain: bool
    """Whether the operator was told that the push counts."""
    at_s: float
    """On the monotonic clock."""


class Faults:
    """One fleet, and what its operators were told."""

    def __init__(self, seed: int, broker: Mosquitto, directory: Path) -> None:
        self.random = Random(seed)
        self.broker = broker
        self.fleet = BrokerFleet(broker, directory, writers=len(OPERATORS), age_s=DAY_S)
        self.workers: dict[str, WorkerProcess] = {}
        self.sent: dict[str, list[Sent]] = {"a": [], "b": []}
        self.faults = [self.kill, self.save, self.return_old, self.hang, self.kill_all]
        self.steps = [self.push, self.push, self.push_during_fault, self.push_during_fault, self.start, *self.faults]
        self.value = 0
        self.log: list[str] = []

    def run(self, steps: int) -> None:
        """Cause faults, then check the promises. Raises AssertionError."""
        for host in HOSTS:
            self.start(host)
        for host in OPERATORS:
            with self.operator(host):
                pass  # It knows the fleet now, and can restore it.
        for _ in range(steps):
            self.random.choice(self.steps)()
        self.check()

    def operator(self, host: str) -> Fleet:
        return self.fleet.operator(host, writer=OPERATORS[host])

    def push(self) -> None:
        """Push from any host, and check that workers use what they are said to use."""
        host, key = self.random.choice(list(OPERATORS)), self.random.choice(list(self.sent))
        self.value += 1
        answer = ""
        try:
            with self.operator(host) as operator:
                result = operator.push("faults", {key: self.value}, force=True, timeout_s=2)
                assert result.is_stored
                self.note(host, key, result.epoch)
                answer = f"{result.epoch}, used by {result.applied}"
                for name in result.applied if not result.replaced else ():
                    with contextlib.suppress(KeyError, EOFError, OSError):  # It was killed.
                        used = self.workers[name.partition("@")[2]].state.settings[key]
                        assert used == self.value, f"{name} uses {used} and not push {result.epoch}"
        except (BrokerError, PushError) as error:
            answer = str(error)
            if uncertain := re.search(r"revision (\d+)(?: may be|, but it stays) in effect", answer):
                self.note(host, key, int(uncertain[1]), is_certain=False)
        self.log.append(f"{host} pushes {key}={self.value}: {answer}")

    def note(self, host: str, key: str, epoch: int, *, is_certain: bool = True) -> None:
        self.sent[key].append(Sent(epoch, self.writer_id(host), self.value, is_certain, time.monotonic()))

    def writer_id(self, host: str) -> str:
        return self.fleet.writers[OPERATORS[host] - 1].key_id

    def kill(self) -> None:
        host = self.random.choice(HOSTS)
        if worker := self.workers.pop(host, None):
            self.log.append(f"{host} is killed")
            worker.kill()

    def start(self, host: str = "") -> None:
        host = host or self.random.choice(HOSTS)
        if host not in self.workers:
            self.log.append(f"{host} starts")
            self.workers[host] = WorkerProcess(self.fleet, FaultSettings, self.fleet.environment(host))

    def save(self) -> None:
        self.log.append("the broker saves its messages")
        self.broker.save()

    def return_old(self) -> None:
        is_empty = self.random.random() < 0.3
        self.log.append("the broker loses everything" if is_empty else "the broker returns to its last save")
        self.broker.kill()
        self.broker.restart(empty=is_empty)

    def hang(self) -> None:
        self.log.append("the broker hangs")
        self.broker.pause()
        time.sleep(3 * self.random.random())
        self.broker.resume()

    def kill_all(self) -> None:
        """The power fails: a broker without persistence loses everything."""
        for host in list(self.workers):
            self.log.append(f"{host} is killed")
            self.workers.pop(host).kill()
        self.return_old()

    def push_during_fault(self) -> None:
        fault = threading.Timer(0.1 * self.random.random(), self.random.choice(self.faults))
        fault.start()
        self.push()
        fault.join()

    def check(self) -> None:
        """Start everything, and compare the settings of all workers with the newest push of each key.

        That must be the one that was made last.
        """
        for host in HOSTS:
            self.start(host)
        with contextlib.ExitStack() as stack:
            for host in OPERATORS:
                stack.enter_context(self.operator(host))
            wait_until(lambda: len({str(worker.state.settings) for worker in self.workers.values()}) == 1)
            wait_until(lambda: all(worker.state.settings == self.expected(worker) for worker in self.workers.values()))
        for pushes in self.sent.values():
            for older, push in combinations([push for push in pushes if push.is_certain], 2):
                is_later = push.at_s > older.at_s + MIN_DISTANCE_S
                assert not is_later or push > older, f"{older} replaces the later {push}"

    def expected(self, worker: WorkerProcess) -> dict[str, int]:
        """Return the newest values. A push whose fate is unknown counts if this worker uses it."""
        used = worker.state.settings
        result = dict.fromkeys(self.sent, 0)
        for key, pushes in self.sent.items():
            for push in sorted(pushes):
                if push.is_certain or push.value == used[key]:
                    result[key] = push.value
        return result

    def close(self) -> None:
        for worker in self.workers.values():
            worker.kill()


def run(seed: int, steps: int = STEPS) -> None:
    """Run one fleet through its faults. Raises AssertionError with everything that happened."""
    with (
        tempfile.TemporaryDirectory() as directory,
        Mosquitto() as broker,
        patch.object(backoff, "MAX_RECONNECT_DELAY_S", 0.1),
        patch.object(backoff, "MAX_UNSTABLE_DELAY_S", 0.1),
        patch.object(repair, "MAX_WAIT_S", 0.2),
    ):
        faults = Faults(seed, broker, Path(directory))
        try:
            faults.run(steps)
        except AssertionError as error:
            states = [f"{host}: {worker.state.settings}" for host, worker in faults.workers.items()]
            raise AssertionError("\n".join([f"seed {seed}", *faults.log, *states, str(error)])) from None
        finally:
            faults.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="begin with this seed")
    parser.add_argument("--runs", type=int, default=0, help="how many seeds; 0 runs until Ctrl-C")
    options = parser.parse_args()
    logging.disable()  # Everything fails here, and that is right.
    failures = 0
    for seed in range(options.seed, options.seed + options.runs) if options.runs else count(options.seed):
        try:
            run(seed)
            print(f"seed {seed}: every promise was kept", flush=True)
        except AssertionError as error:
            failures += 1
            print(error, flush=True)
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()

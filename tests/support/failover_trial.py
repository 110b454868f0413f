"""A fleet on a cluster whose nodes fail, with every answer compared to what the worker processes hold.

Each push sets a field of its own, called a mark, and nothing unsets one. A lost push is therefore a missing mark, and
no later push can hide the loss. Pushes go to the workers' service, to a new group scope, and to a service without
workers, whose values no worker can restore.
"""

import itertools
import json
import logging
import os
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from logging.handlers import BufferingHandler
from pathlib import Path
from typing import Any, Self
from unittest.mock import patch

from pydantic import create_model

from tars_settings import BrokerError, Settings, fetch
from tests.simulator.fleet import DAY_S
from tests.support.clusters import Cluster
from tests.support.command_line import Person
from tests.support.fleets import BrokerFleet, WorkerProcess

SERVICE, IDLE_SERVICE = "robot", "idle"
GROUPS = 50
RECOVERY_TIMEOUT_S = 90.0
POLL_INTERVAL_S = 0.05
REPAIR_POLL_INTERVAL_S = 1.0
UNAVAILABLE = 3
"""The exit code of a command that cannot use the broker."""


class _RobotSettings(Settings, service=SERVICE):
    pass


RobotSettings = create_model("RobotSettings", __base__=_RobotSettings, **{f"mark_{n}": (int, 0) for n in range(150)})


class Trial:
    """Worker processes, two operators with a workstation each, and any number of hosts without local state.

    With *metered_on*, the workers are on metered links, and each knows only the server at its index in that list.
    """

    def __init__(self, cluster: Cluster, directory: Path, workers: int, metered_on: Sequence[int] = ()) -> None:
        self.cluster = cluster
        self._metered_on = {f"pi-{n}": index for n, index in enumerate(metered_on)}
        self.exit_codes: Counter[tuple[str, int]] = Counter()
        self._fleet = BrokerFleet(cluster, directory, writers=2, age_s=DAY_S)
        self._groups = {f"pi-{n}": [f"group-{g}" for g in range(n, GROUPS, workers)] for n in range(workers)}
        self._pipes = threading.Lock()
        self._workers: dict[str, WorkerProcess] = {}
        self._confirmed: dict[str, set[str]] = defaultdict(set)
        self._marks, self._hosts, self._new_groups, self._turns = (itertools.count() for _ in range(4))

    def __enter__(self) -> Self:
        for name in self._groups:
            self.start_worker(name)
        return self

    def __exit__(self, *_: object) -> None:
        for worker in self._workers.values():
            worker.kill()

    @property
    def fleet_key(self) -> str:
        """The key that reads the whole fleet."""
        return str(self._fleet.key)

    def start_worker(self, name: str) -> None:
        """Start a worker, with whatever its host has cached."""
        variables = self._worker_variables(name, name)
        if name in self._metered_on:
            variables["TARS_SETTINGS_BROKER"] = f"{self.cluster.nodes[self._metered_on[name]].url}&keepalive=600"
        self._workers[name] = WorkerProcess(self._fleet, RobotSettings, variables)

    def stop_worker(self, name: str) -> None:
        """Let a worker leave the fleet. Start it again before the next check of all workers."""
        self._workers[name].stop()

    def move_to(self, cluster: Cluster) -> None:
        """Give all hosts the URL of another cluster, and restart the workers."""
        self.cluster = self._fleet.broker = cluster
        for name in self._groups:
            self.stop_worker(name)
            self.start_worker(name)

    def operator(self, host: str) -> Person:
        """Return an operator whose host keeps its state directory."""
        return self._host(host, 0, self.cluster.url)

    def push(self, scope: str, first: int = 0, *, writer: int = 0, host: str = "") -> None:
        """Push once, starting with the server at this index. It must be confirmed. The default *host* is a new one."""
        operator = self._host(host or f"ci-{next(self._hosts)}", writer, self.cluster.url_from(first))
        assert self._push(operator, scope, self._new_mark()), f"the push to {scope} is not confirmed"

    def measure_repair(self, timeout_s: float) -> float:
        """Return the seconds until every server gives every confirmed push to a host without local state."""
        start_s = time.monotonic()
        while True:
            missing = self._find_missing()
            elapsed_s = time.monotonic() - start_s
            # Servers that swap their messages between two reads would each seem to have the newer one.
            missing = missing or self._find_missing()
            if not missing:
                return elapsed_s
            assert elapsed_s < timeout_s, f"confirmed pushes are lost: {missing}"
            time.sleep(REPAIR_POLL_INTERVAL_S)

    def _find_missing(self) -> str:
        """Describe the first scope in which a server lacks confirmed pushes. Empty if there is none."""
        for scope, marks in self._confirmed.items():
            for number, node in enumerate(self.cluster.nodes, 1):
                # With a server list, the next server would answer for one that hangs.
                reader = self._host(f"ci-{next(self._hosts)}", 0, node.url)
                settings = self._run(reader, "list", scope) or []
                if missing := marks - _marks({setting["key"]: setting["value"] for setting in settings}):
                    return f"server {number} lacks {sorted(missing)} of {scope}"
        return ""

    def measure_failover(self, fault: Callable[[], None], timeout_s: float = RECOVERY_TIMEOUT_S) -> float | None:
        """Cause a fault and push from a workstation. Return the seconds until all workers hold the push, or None."""
        mark, operator = self._new_mark(), self._workstation()
        start_s = time.monotonic()
        fault()

        def watch() -> float | None:
            is_held = _poll(lambda: all(mark in self._held(name) for name in self._workers), timeout_s)
            return time.monotonic() - start_s if is_held else None

        with ThreadPoolExecutor(1) as pool:
            elapsed = pool.submit(watch)
            _poll(partial(self._push, operator, SERVICE, mark), timeout_s)
            return elapsed.result()

    def use_new_hosts(self, first: int = 0, *, may_fail: bool = False) -> None:
        """Push to a new scope and to the idle service, each from a new host, and check reads before and after.

        A push is repeated until it is confirmed, unless it *may_fail*.
        """
        self.read(first)
        for scope in (f"{SERVICE}@group-{next(self._new_groups)}", IDLE_SERVICE):
            push = partial(self._push, self._new_host(first), scope, self._new_mark())
            if not push() and not may_fail:
                assert _poll(push), f"no push to {scope} is confirmed"
        self.read(first)

    def read(self, first: int = 0) -> None:
        """Check what hosts without local state read, starting with the server at this index."""
        name = f"pi-{next(self._turns) % len(self._workers)}"
        held = self._held(name) | self._expected(name)
        if (listed := self._list(f"{SERVICE}@{name}", first)) is not None:
            assert held <= listed, f"list omits {held - listed} of {name}"
            assert _poll(lambda: listed <= self._held(name)), f"{name} does not hold what list returned"
        if (fetched := self._fetch(name, first)) is not None:
            assert held <= fetched, f"fetch omits {held - fetched} of {name}"
        if (confirmed := self._confirmed.get(IDLE_SERVICE)) and (idle := self._list(IDLE_SERVICE, first)) is not None:
            assert confirmed <= idle, f"list omits the confirmed pushes {confirmed - idle}"
        self._is_status_ok(first)

    def wait_until_settled(self, first: int = 0) -> None:
        """Wait until the workers hold every confirmed push, and `status` says so."""
        assert _poll(lambda: all(self._expected(n) <= self._held(n) for n in self._workers)), "a worker stays behind"
        assert _poll(lambda: self._is_status_ok(first)), self._new_host(first).run("status").output

    def wait_until_listed(self) -> None:
        """Wait until `status` lists every worker. A wiped broker does not know a worker before its next report."""

        def is_complete() -> bool:
            report = self._run(self._new_host(0), "status")
            return report is not None and len(report["workers"]) == len(self._workers)

        assert _poll(is_complete), self._new_host(0).run("status").output

    def wait_until_schema_is_served(self) -> None:
        """Wait until every server gives the workers' schema to a host without local state."""
        for node in self.cluster.nodes:
            reader = self._host(f"ci-{next(self._hosts)}", 0, node.url)
            assert _poll(lambda it=reader: "mark_149" in it.run("schema", SERVICE).stdout), "the schema is lost"

    def wait_until_redundant(self) -> None:
        """Wait until `doctor` passes, as the page advises before the next node goes down."""
        assert _poll(lambda: self._run(self._workstation(), "doctor")), self._workstation().run("doctor").output

    def assert_nothing_is_lost(self, first: int = 0) -> None:
        """Check that a host without local state gets every confirmed push of every scope."""
        for scope, marks in self._confirmed.items():
            listed = _poll(partial(self._list, scope, first)) or set()
            assert marks <= listed, f"{scope} has lost {marks - listed}"

    def _list(self, scope: str, first: int) -> set[str] | None:
        """Return the marks that a new host reads, or None if it reports an error."""
        settings = self._run(self._new_host(first), "list", scope)
        return None if settings is None else _marks({setting["key"]: setting["value"] for setting in settings})

    def _fetch(self, name: str, first: int) -> set[str] | None:
        """Return the marks that `fetch` returns on a new host in a worker's groups, or None if it fails or warns."""
        variables = self._worker_variables(name, f"script-{next(self._hosts)}")
        variables["TARS_SETTINGS_BROKER"] = self.cluster.url_from(first)
        logger, warnings = logging.getLogger("tars_settings"), BufferingHandler(capacity=1000)
        warnings.setLevel(logging.WARNING)
        with patch.dict(os.environ, variables), patch.object(logger, "handlers", [*logger.handlers, warnings]):
            try:
                settings = fetch(RobotSettings)
            except BrokerError:
                self.exit_codes["fetch", UNAVAILABLE] += 1
                return None
        self.exit_codes["fetch", UNAVAILABLE if warnings.buffer else 0] += 1
        return None if warnings.buffer else _marks(settings.model_dump())

    def _worker_variables(self, name: str, host: str) -> dict[str, str]:
        return self._fleet.environment(host) | {"TARS_SETTINGS_GROUPS": ",".join(self._groups[name])}

    def _push(self, operator: Person, scope: str, mark: str) -> bool:
        """Push a mark and check the report. Return whether the push is confirmed."""
        force = ["--force"] if scope == IDLE_SERVICE else []
        report = self._run(operator, "push", scope, f"{mark}=1", *force, accept=(0, 1))
        if not report or not report.get("is_stored"):
            return False
        self._confirmed[scope].add(mark)
        applied, offline = ({name.partition("@")[2] for name in report[kind]} for kind in ("applied", "offline"))
        assert all(mark in self._held(name) for name in applied), f"a false 'applied': {report}"
        if report["is_ok"]:
            targets = {name for name in self._workers if scope in self._scopes(name)}
            assert applied | offline == targets, f"the report omits workers: {report}"
        return True

    def _is_status_ok(self, first: int) -> bool:
        report = self._run(self._new_host(first), "status")
        if report is None or not self._confirmed:  # Before the first push, workers may still be starting.
            return report is not None and len(report["workers"]) == len(self._workers)
        assert len(report["workers"]) == len(self._workers), f"status omits workers: {report}"
        for name in self._workers:
            assert self._expected(name) <= self._held(name), f"status passes although {name} is behind"
        return True

    def _run(self, operator: Person, *arguments: str, accept: tuple[int, ...] = (0,)) -> Any:
        """Run a command. Return its JSON output, or None if it reports an error."""
        result = operator.run(*arguments, "--json")
        assert result.exit_code in (0, 1, UNAVAILABLE), result.output
        self.exit_codes[arguments[0], result.exit_code] += 1
        if os.environ.get("TRIAL_LOG"):
            with Path(os.environ["TRIAL_LOG"]).open("a") as log:
                print(
                    time.strftime("%X"),
                    operator.name,
                    *arguments,
                    "->",
                    result.exit_code,
                    result.output[:3000],
                    result.stderr,
                    file=log,
                )
        return json.loads(result.stdout.splitlines()[-1]) if result.exit_code in accept and result.stdout else None

    def _workstation(self) -> Person:
        writer = next(self._hosts) % 2
        return self._host(f"workstation-{writer}", writer, self.cluster.url)

    def _new_host(self, first: int) -> Person:
        number = next(self._hosts)
        return self._host(f"ci-{number}", number % 2, self.cluster.url_from(first))

    def _host(self, name: str, writer: int, url: str) -> Person:
        keys = {"BROKER": url, "FLEET_KEY": self._fleet.key, "WRITER_KEY": self._fleet.writers[writer]}
        return Person(name, self._fleet.directory, {f"TARS_SETTINGS_{key}": str(value) for key, value in keys.items()})

    def _new_mark(self) -> str:
        return f"mark_{next(self._marks)}"

    def _scopes(self, name: str) -> list[str]:
        return [SERVICE, f"{SERVICE}@{name}", *(f"{SERVICE}@{group}" for group in self._groups[name])]

    def _expected(self, name: str) -> set[str]:
        return {mark for scope in self._scopes(name) for mark in self._confirmed.get(scope, ())}

    def _held(self, name: str) -> set[str]:
        with self._pipes:
            return _marks(self._workers[name].state.settings)


def _marks(values: Mapping[str, Any]) -> set[str]:
    return {key for key, value in values.items() if value}


def _poll(condition: Callable[[], Any], timeout_s: float = RECOVERY_TIMEOUT_S) -> Any:
    """Return the first true result, or else the last one. `wait_until` polls so often that it would distort times."""
    end_s = time.monotonic() + timeout_s
    while not (result := condition()) and time.monotonic() < end_s:
        time.sleep(POLL_INTERVAL_S)
    return result

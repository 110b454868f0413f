"""`watch` does no work per worker for a heartbeat, and still shows everything that happens between heartbeats."""

import weakref
from collections.abc import Iterator
from contextlib import suppress
from statistics import median
from unittest.mock import patch

import pytest
from msgspec import to_builtins
from msgspec.structs import replace

from tars_settings.cli.commands.watch import watch
from tars_settings.fleet.observer.stale_statuses import MAX_SILENCE_S
from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.protocol.events import Publish
from tars_settings.protocol.status import Status, encode_status
from tars_settings.testing import InMemoryFleet
from tests.growth.lines import counting_lines
from tests.support.garbage import without_garbage_collection


class Workers:
    """Workers of the service `app` that are only statuses."""

    def __init__(self, fleet: InMemoryFleet) -> None:
        self._fleet = fleet
        self._store = fleet.snapshot().pushes.store
        self._statuses: dict[str, Status] = {}

    def report(self, name: str, **changes) -> None:
        """Publish a worker's status with a new timestamp. Without *changes*, this is a heartbeat."""
        previous = self._statuses.get(name, Status("ready", trust=1, groups=("berlin",)))
        at = max(previous.at + 1, int(self._fleet.snapshot().pushes.now()))
        self._statuses[name] = status = replace(previous, at=at, **changes)
        topic = self._store.topics.status("app", name)
        self._fleet.broker.publish(Publish(topic, self._store.cipher.encrypt(topic, encode_status(status))))
        self._fleet.settle()

    def remove(self, name: str) -> None:
        self._fleet.broker.publish(Publish(self._store.topics.status("app", name), b""))
        self._fleet.settle()


class ScriptEndedError(Exception):
    pass


class Watch:
    """`watch`, which takes turns with a script on the test's thread."""

    def __init__(self, scope: str) -> None:
        self._results = watch.callback(scope)
        next(self._results)
        self._shown: list[dict] = []

    def run(self, script: Iterator[None]) -> None:
        """Run *script* to its end. At each of its `yield`s, `watch` looks at the fleet once."""

        def take_turn(_seconds):
            if next(script, "ended"):
                raise ScriptEndedError

        with patch("tars_settings.cli.commands.watch.time") as time, suppress(ScriptEndedError):
            time.sleep = take_turn
            for result in self._results:
                self._shown.append(to_builtins(result.data))

    def take(self, *fields: str) -> list[tuple]:
        """Return some fields of each result since the last call."""
        shown, self._shown = self._shown, []
        return [tuple(data[field] for field in fields) for data in shown]


@pytest.fixture
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet(manual_clock=True) as fleet:
        yield fleet


def count_heartbeats(scope: str, size: int) -> float:
    """Return the lines that a heartbeat takes among *size* workers, a tenth of them with an override.

    This is the median, because the end of a catch-up can make `watch` go through all workers once.
    """
    counts = []
    with InMemoryFleet(manual_clock=True) as fleet:
        workers = Workers(fleet)
        for number in range(0, size, 10):
            fleet.push(f"app@w{number}", {"rate": number}, timeout_s=0)
        for number in range(size):
            workers.report(f"w{number}")

        def heartbeats(lines):
            for number in range(10):
                workers.report(f"w{number}")
                before = next(lines)
                yield
                counts.append(next(lines) - before)

        watching = Watch(scope)
        with counting_lines() as lines:
            watching.run(heartbeats(lines))
    return median(counts)


@pytest.mark.parametrize("scope", ["_all", "app", "app@berlin"])
def test_a_heartbeat_costs_the_same_in_a_large_fleet(scope):
    count_heartbeats(scope, 10)  # The first run also fills caches.
    assert count_heartbeats(scope, 200) < 1.5 * count_heartbeats(scope, 10)


def test_a_snapshot_is_freed_without_a_garbage_collection(fleet):
    """An idle `watch` replaces its snapshot at each heartbeat, and rarely triggers a collection."""
    with without_garbage_collection():
        reference = weakref.ref(FleetSnapshot(fleet.snapshot().pushes, fleet.snapshot().reports))
        assert reference() is None


def test_changed_statuses_are_shown_between_heartbeats(fleet):
    workers = Workers(fleet)
    workers.report("a")
    watching = Watch("app")

    def script():
        for name, changes, expected in [
            ("a", {}, []),
            ("b", {}, [("app@b", ["up to date"])]),
            ("b", {}, []),
            ("b", {"problems": ("disk is full",)}, [("app@b", ["ready", "disk is full"])]),
            ("b", {}, []),
            ("b", {"problems": ()}, [("app@b", ["up to date"])]),
            ("b", {"state": "offline"}, [("app@b", ["offline"])]),
        ]:
            workers.report("a")
            workers.report(name, **changes)
            workers.report("a")
            yield
            assert watching.take("worker", "notes") == expected

    watching.run(script())


def test_a_pod_that_was_removed_is_shown_when_it_returns(fleet):
    workers = Workers(fleet)
    workers.report("web~a")
    watching = Watch("app")

    def script():
        workers.remove("web~a")
        yield
        workers.report("web~a")
        yield
        assert watching.take("worker") == [("app@web~a",)]

    watching.run(script())


def test_a_push_and_its_expiry_are_shown_between_heartbeats(fleet):
    workers = Workers(fleet)
    workers.report("a")
    watching = Watch("app")

    def script():
        fleet.push("app", {"rate": 1}, for_s=30, timeout_s=0, force=True)
        workers.report("a")
        yield
        assert watching.take("scope", "epoch") == [("app", 1)]
        fleet.advance(29)
        workers.report("a")
        yield
        assert watching.take() == []
        fleet.advance(2)
        yield
        assert watching.take("event", "revision") == [("expired", 1)]

    watching.run(script())


def test_a_worker_is_shown_when_its_heartbeats_stop_and_when_they_resume(fleet):
    workers = Workers(fleet)
    workers.report("a")
    workers.report("b")
    watching = Watch("app")

    def script():
        for _ in range(MAX_SILENCE_S // 60 + 1):
            fleet.advance(60)
            workers.report("a")
            yield
        assert watching.take("worker", "state") == [("app@b", "offline")]
        workers.report("b")
        yield
        assert watching.take("worker", "state") == [("app@b", "ready")]

    watching.run(script())

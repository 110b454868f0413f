"""Pods of the service `app`, on an in-memory broker that expires messages as MQTT 5 does."""

import math
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from unittest.mock import patch

from msgspec.structs import replace

from tars_settings import Fleet, Live, Settings
from tars_settings.config import resolve_config
from tars_settings.connection.runtime import resolve_runtime
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.events import Event, Publish, Received
from tars_settings.protocol.status import Status, encode_status
from tars_settings.testing import InMemoryFleet
from tars_settings.testing.broker import InMemoryBroker, InMemoryConnection
from tests.support.faulty_links import TOPICS, FaultyLink, faulty_links, newest_link
from tests.support.virtual_time import VirtualTime
from tests.support.worker_mishaps import exit_without_closing


class App(Settings, service="app"):
    rate: int = 1


class Pods:
    """All are in the group `canary`. The name `a/2` stands for another process on the pod `a`."""

    def __init__(self, fleet: InMemoryFleet) -> None:
        self.fleet = fleet
        self.running: dict[str, Live[App]] = {}
        self._links: dict[str, FaultyLink] = {}
        self._clock = resolve_runtime(fleet.config.broker).clock
        self._ends_s: dict[bytes, float] = {}
        """When each payload expires."""

    def start(self, name: str, deployment: str = "web", **variables: str) -> None:
        host, _, number = name.partition("/")
        groups = ["canary", f"process-{number}"] if number else ["canary"]  # Equal configurations share a worker.
        environment = self.fleet.environment(host, groups) | {"TARS_SETTINGS_DEPLOYMENT": deployment}
        self.running[name] = Live(App, config=resolve_config({}, environment | variables)).start()
        assert self.running[name].wait_until_ready(30)
        self.fleet.settle()
        self._links[name] = newest_link(self.fleet)

    def stop(self, name: str) -> None:
        self.running.pop(name).close()
        self.fleet.settle()

    def abandon(self, name: str) -> None:
        """End a process with an unconfirmed exit."""
        exit_without_closing(self.running.pop(name))
        self.fleet.settle()

    def crash(self, name: str) -> None:
        self.running.pop(name).__exit__(ValueError, ValueError(), None)
        self.fleet.settle()

    def kill(self, name: str) -> None:
        self._links[name].cut()
        self.stop(name)

    def crash_at_startup(self, name: str) -> None:
        """Publish the crash report of a pod that has never been online."""
        topic = TOPICS.status("app", f"web~{name}")
        status = Status("offline", int(self._clock.time()), problems=("exited with ValueError",), groups=("canary",))
        cipher = Cipher(self.fleet.config.fleet_key, TOPICS)
        self.fleet.broker.publish(Publish(topic, cipher.encrypt(topic, encode_status(status))))
        self.fleet.settle()

    def wait(self, seconds: float) -> None:
        self.fleet.advance(seconds)
        broker = self.fleet.broker
        with broker.lock:
            for topic, payload in list(broker.retained.items()):
                if self._ends_s.get(payload, math.inf) <= self._clock.monotonic():
                    del broker.retained[topic]

    def passes_canary(self, rate: int, steps: Iterable[str]) -> bool:
        """Roll out a rate, and take steps such as `stop a` during the bake time."""
        remaining = list(steps)

        def on_progress(progress) -> None:
            while remaining and progress.bake_left_s is not None:
                action, *arguments = remaining.pop(0).split()
                getattr(self, action)(*arguments)

        result = self.fleet.roll_out(
            "app", {"rate": rate}, canary=["canary"], bake_s=0, force=True, on_progress=on_progress
        )
        assert not remaining
        return not result.problems

    @contextmanager
    def expiring_messages(self) -> Iterator[None]:
        """Record the interval of each message inside the block, and tell subscribers what remains of it."""
        real_publish, real_poll = InMemoryBroker.publish, InMemoryConnection.poll

        def publish(broker: InMemoryBroker, message: Publish) -> None:
            if message.expiry_s:
                self._ends_s[message.payload] = self._clock.monotonic() + message.expiry_s
            real_publish(broker, message)

        def poll(connection: InMemoryConnection, timeout_s: float) -> list[Event]:
            return list(map(self._with_expiry, real_poll(connection, timeout_s)))

        with patch.object(InMemoryBroker, "publish", publish), patch.object(InMemoryConnection, "poll", poll):
            self.fleet.refresh()  # Ends the poll that is in progress.
            yield

    def _with_expiry(self, event: Event) -> Event:
        if isinstance(event, Received) and event.payload in self._ends_s:
            return replace(event, expiry_s=round(self._ends_s[event.payload] - self._clock.monotonic()))
        return event


@contextmanager
def pod_fleet() -> Iterator[Pods]:
    """Yield a fleet without pods, in which no timeout takes real time."""
    with InMemoryFleet(manual_clock=True) as fleet, faulty_links(fleet):
        clock, pods = VirtualTime(fleet.broker), Pods(fleet)
        with pods.expiring_messages(), clock.installed():
            clock.skip_timeouts_of(fleet)
            yield pods


def list_alarms(fleet: Fleet) -> dict[str, bool]:
    """Return whether each listed worker has a problem, by its process name."""
    snapshot = fleet.snapshot()
    return {worker.process: bool(snapshot.find_problems(worker)) for worker in snapshot.workers()}

"""A fleet with services that only a wildcard finds, and operators' hosts without a cache."""

import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp
from typing import Any
from unittest.mock import patch

from pydantic import field_validator

from tars_settings import Fleet, Settings, fetch
from tars_settings.connection.runtime import Runtime, use_runtime
from tars_settings.fleet.admin import create
from tars_settings.protocol.crypto import FleetKey
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, SttSettings, TtsSettings, Workers
from tests.support.port_ranges import free_port

JOBS = ("job-a", "job-b", "job-c", "job-d")
"""Services without workers. Only a wildcard finds them."""
RATES = dict.fromkeys(JOBS, 7)
STT_WORKERS = ("garage", "hall", "kitchen")
FLEET_KEY = "TARS_SETTINGS_FLEET_KEY"
RUNTIME = Runtime(report_delay_s=0, save_delay_s=0, query_timeout_s=30, cached_connect_wait_s=30, sync_to_disk=False)


class PickySettings(SttSettings, service="stt-worker"):
    @field_validator("silence_s")
    @classmethod
    def _reject_nine(cls, value: float) -> float:
        if value == 9:
            raise ValueError("unlucky")
        return value


class Site:
    """A fleet that Ann owns, and in which Ben has pushed to the jobs."""

    def __init__(self, broker: Mosquitto, second_port: int, ann: Person, workers: Workers) -> None:
        self.broker = broker
        self.url = broker.url
        self.url_of_two_servers = f"{broker.url},127.0.0.1:{second_port}"
        self.ann = ann
        self.workers = workers
        self.directory = ann.state_dir.parent
        self.bens_key = ""

    def push_values(self) -> None:
        ben = Person("ben", self.directory, self.ann.fleet)
        self.bens_key = ben.read("keys", "new")["public_key"]
        self.ann.type("keys", "add", "ben", self.bens_key)
        with open_fleet(ben) as fleet:
            for job, rate in RATES.items():
                fleet.push(job, {"rate": rate}, force=True, timeout_s=0)
        with open_fleet(self.ann) as fleet:
            fleet.push("stt-worker", {"vad_threshold": 0.6}, force=True, timeout_s=0)
            fleet.push("stt-worker", {"vad_threshold": 0.7}, force=True, timeout_s=0)
            fleet.push("stt-worker@hall", {"log_level": "DEBUG"}, force=True, timeout_s=0)

    def start_workers(self) -> list[Any]:
        """Start four workers, and return those of stt-worker. Only the garage has a validator."""
        self.workers.join("speaker", TtsSettings)
        lives = [self.workers.join(name, PickySettings if name == "garage" else SttSettings) for name in STT_WORKERS]
        with open_fleet(self.ann) as fleet:
            follow_until(fleet, lambda: all(worker.status.state == "ready" for worker in fleet.workers()))
        return lives

    def new_host(self) -> Person:
        """Return Ann with her keys, but without a cache."""
        host = Person("ann", Path(mkdtemp(prefix="host-", dir=self.directory)))
        cache = FleetKey.parse(self.ann.fleet[FLEET_KEY]).fleet_id
        shutil.copytree(self.ann.state_dir, host.state_dir, ignore=shutil.ignore_patterns(cache))
        return host

    def fetch_rates(self, **variables: str) -> dict[str, int]:
        """Return what each job starts with on a new host."""
        rates = {}
        for job in JOBS:

            class Job(Settings, service=job):
                rate: int = 0

            with patch.dict(os.environ, self.workers.environment(job) | variables):
                rates[job] = fetch(Job, 30).rate
        return rates


@contextmanager
def open_site(directory: Path) -> Iterator[Site]:
    ann, port = Person("ann", directory), free_port()
    options = ["set_tcp_nodelay true", f"listener {port} 127.0.0.1", "allow_anonymous true"]
    with Mosquitto(options=options) as broker, use_runtime(broker.url, RUNTIME):
        with patch.object(create, "QUIET_S", 0.01):
            ann.fleet = ann.read("init", broker.url)["environment"]
        with Workers(ann.fleet, broker, directory) as workers:
            site = Site(broker, port, ann, workers)
            site.push_values()
            yield site


@contextmanager
def open_fleet(person: Person) -> Iterator[Fleet]:
    with patch.dict(os.environ, person.environment):
        fleet = Fleet()
    with fleet:
        yield fleet


def follow_until(fleet: Fleet, condition: Callable[[], object]) -> None:
    """Like `wait_until`, but virtual time passes."""
    assert fleet.session.client.notifier.wait(condition, 30)


def answer(site: Site, command: str) -> tuple[int, str]:
    """Run a command on a new host, and return its exit code and its output without times and the host's name."""
    result = site.new_host().run(*(word.format(site=site) for word in command.split()))
    return result.exit_code, re.sub(r'(\d+\w )+ago *|just now *|"since": \d+|host-\w+', "", result.output)

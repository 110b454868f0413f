"""A worker's host and a CI runner, each with its own directory and environment.

Each program is a fork of the test's process, because a new interpreter would spend most of its time on imports.
"""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from dataclasses import replace
from functools import reduce
from importlib import import_module
from itertools import count
from multiprocessing import Pipe
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import pytest
from pydantic import AnyUrl, SecretStr

from tars_settings import Settings, fetch, join
from tars_settings.cli.compat_check import child
from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tests.model.check.classes import AppClass
from tests.model.check.services import HOST_FILE, Service
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers
from tests.support.processes import fork
from tests.support.source_files import rewrite_module

# A command's thread can still be exiting after its `join` has returned. It holds no lock that a fork could need.
FORK_MARKS = [pytest.mark.posix, pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")]


class Start(NamedTuple):
    """The result of really starting a class."""

    values: dict[str, object]
    """What the application's object holds, by role."""
    error: str = ""

    def find_harm(self, in_use: dict[str, object]) -> str:
        """Return why the worker has not started with the values in use, or "" if it has."""
        if self.error:
            return f"does not start: {self.error}"
        for role, value in in_use.items():
            if self.values.get(role) != value:
                return f"has {self.values.get(role)!r} for {role}, instead of {value!r}"
        return ""


class Report(NamedTuple):
    """What `check` has said."""

    exit_code: int
    output: str


class Site:
    """One service in a fleet of its own. Use `open_site`."""

    def __init__(self, service: Service, broker: Mosquitto, directory: Path) -> None:
        self._service = service
        self._ann = Person("ann", directory)
        fleet = self._ann.read("init", broker.url)["environment"]
        self._runner = self._ann if service.has_writer_key else Person("runner", directory, fleet)
        self._workers = Workers(fleet, broker, directory)
        self._host = directory / "host"
        self._ci = directory / "ci"
        self._starts = count()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Push the service's values, and run its worker inside the block."""
        self._ci.mkdir()
        self._host.mkdir()
        (self._host / HOST_FILE).write_text("a certificate")
        (self._host / ".env").write_text("".join(f"{name}={value}\n" for name, value in self._service.dotenv.items()))
        # Before the worker starts, because it may require a pushed value.
        for key, value in self._service.pushed.items():
            self._ann.type("push", "app", f"{key}:={json.dumps(value)}", "--force")

        def work() -> None:
            with join(self._load(self._service.running, "one")):
                signal.pause()

        worker = fork(work)
        try:
            self._workers.wait_for("one", "app")
            yield
        finally:
            os.kill(worker, signal.SIGKILL)
            os.waitpid(worker, 0)

    def check(self, release: AppClass) -> Report:
        rewrite_module(self._ci / "config.py", release.format_source())
        with chdir(self._ci), patch.object(subprocess, "Popen", ForkedChild):
            result = self._runner.run("check", "config:App", "--json")
        assert result.stdout, f"{result.output}\n{release.format_source()}"
        return Report(result.exit_code, result.stdout)

    def start(self, release: AppClass) -> Start:
        """Start a class on the worker's host. Use a new instance, because last-known-good values hide a failure."""
        instance = f"new-{next(self._starts)}"
        receiver, sender = Pipe(duplex=False)

        def report_start() -> None:
            try:
                settings = self._load(release, instance)
            except Exception as error:
                sender.send(Start({}, repr(error)))
            else:
                sender.send(Start({setting.role: _read(settings, setting.key) for setting in release.settings}))

        with receiver:
            with sender:
                process = fork(report_start)
            os.waitpid(process, 0)
            return receiver.recv()

    def _load(self, app: AppClass, instance: str) -> Settings:
        """Turn this process into one on the worker's host, and return its settings."""
        os.chdir(self._host)
        os.environ.clear()
        os.environ.update(self._workers.environment(instance) | self._service.variables)
        rewrite_module(self._host / "config.py", app.format_source())
        sys.path.insert(0, str(self._host))
        return fetch(import_module("config").App, 30)


@contextmanager
def open_site(service: Service, directory: Path) -> Iterator[Site]:
    """Yield a site whose worker is running."""
    with Mosquitto() as broker:
        site = Site(service, broker, directory)
        # On a busy machine, the worker needs seconds to respond.
        patient = replace(resolve_runtime(broker.url), query_timeout_s=30.0)
        with use_runtime(broker.url, patient), site.running():
            yield site


def _read(settings: Settings, key: str) -> object:
    value = reduce(getattr, key.split("."), settings)
    if isinstance(value, SecretStr):
        return value.get_secret_value()
    return value.unicode_string() if isinstance(value, AnyUrl) else value


class ForkedChild:
    """Stands in for the `Popen` with which `check` starts its child, and runs the same code in a fork."""

    def __init__(self, command: list[str], env: dict[str, str], **_: object) -> None:
        child_input, parent_output = os.pipe()
        parent_input, child_output = os.pipe()

        def run() -> None:
            os.dup2(child_input, 0)
            os.dup2(child_output, 1)
            os.environ.clear()
            os.environ.update(env)
            sys.path.insert(0, os.getcwd())
            sys.argv[1:] = command[-1:]
            child.main()

        self._pid = fork(run)
        os.close(child_input)
        os.close(child_output)
        self.stdin = os.fdopen(parent_output, "wb")
        self.stdout = os.fdopen(parent_input, "rb")

    def kill(self) -> None:
        os.kill(self._pid, signal.SIGKILL)

    def wait(self) -> None:
        os.waitpid(self._pid, 0)

"""Settings and fixtures for all tests."""

import signal
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import hypothesis
import pytest

from tars_settings import Fleet, Settings
from tars_settings.connection import backoff
from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tars_settings.protocol.gossip import repair
from tests.support.brokers import Mosquitto
from tests.support.defects import collect_defects
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.package_warnings import fail_on_package_warnings
from tests.support.runtimes import SetRuntime

# Each run has the same examples. Other processes can slow an example down.
hypothesis.settings.register_profile("tests", deadline=None, derandomize=True)
hypothesis.settings.load_profile("tests")

# A shell starts background jobs with SIGINT ignored. The programs that tests end with Ctrl-C would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "in_memory: the fixtures `ann` and `join` use `tars_fleet`, not mosquitto")
    config.addinivalue_line("markers", "posix: the test needs functions, file modes or programs that Windows lacks")
    config.addinivalue_line("markers", "provokes_defects: the test makes the library log a defect on purpose")
    fail_on_package_warnings(config)


@pytest.hookimpl(wrapper=True, optionalhook=True)
def pytest_xdist_auto_num_workers() -> Generator[None, int, int]:
    """Let `pytest -n auto` run two tests for each core: they wait half of their time."""
    return 2 * (yield)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Let one process run all tests of a file that share a browser. `--dist loadgroup` reads the marker."""
    for item in items:
        path = item.path.relative_to(Path(__file__).parent)
        if path.parts[0] in ("answers", "ui"):
            item.add_marker(pytest.mark.xdist_group("-".join(path.with_suffix("").parts)))


@pytest.fixture(autouse=True)
def _no_defects(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fail a test in which the library survived a defect: everything that the test looks at can be right again."""
    with collect_defects() as read_defects:
        yield
        if (defects := read_defects()) and not request.node.get_closest_marker("provokes_defects"):
            pytest.fail(defects, pytrace=False)


@pytest.fixture
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the members of a fleet reconnect and repair soon."""
    monkeypatch.setattr(backoff, "FIRST_DELAY_S", 0.05)
    monkeypatch.setattr(backoff, "MAX_RECONNECT_DELAY_S", 0.05)
    monkeypatch.setattr(backoff, "MAX_UNSTABLE_DELAY_S", 0.05)
    monkeypatch.setattr(repair, "MAX_WAIT_S", 0.2)


@pytest.fixture
def set_runtime() -> Iterator[SetRuntime]:
    """Change the runtime of the workers and commands that connect to a broker URL from now on, in this process."""
    with ExitStack() as stack:

        def set_runtime(url: str, **changes: Any) -> None:
            stack.enter_context(use_runtime(url, replace(resolve_runtime(url), **changes)))

        yield set_runtime


@pytest.fixture
def broker(set_runtime: SetRuntime) -> Iterator[Mosquitto]:
    """A running, empty mosquitto that accepts everybody."""
    with Mosquitto() as running:
        set_runtime(running.url, query_timeout_s=10.0)  # On a busy machine, workers need seconds to respond.
        set_runtime(running.url, cached_connect_wait_s=10.0)
        yield running


@pytest.fixture
def fleet(broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, short_waits: None) -> BrokerFleet:
    """A fleet on mosquitto. Its variables are set in this process, so that `join` and `Settings()` use it."""
    fleet = BrokerFleet(broker, tmp_path)
    for name, value in fleet.environment().items():
        monkeypatch.setenv(name, value)
    return fleet


@pytest.fixture
def operator(fleet: BrokerFleet) -> Iterator[Fleet]:
    with fleet.operator() as operator:
        yield operator


@pytest.fixture
def start_worker(fleet: BrokerFleet) -> Iterator[Callable[..., WorkerProcess]]:
    """Start a worker in a process of its own, on any host."""
    workers = []

    def start(model: type[Settings], host: str = "pi-3", **environment: str) -> WorkerProcess:
        workers.append(WorkerProcess(fleet, model, fleet.environment(host) | environment))
        return workers[-1]

    yield start
    for worker in workers:
        worker.kill()

"""The recipes of docs/library/frameworks.rst, under real servers that recycle their processes."""

import os
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import pytest
from celery import Celery

from tars_settings import Fleet, RolloutResult
from tests.docs.reader import DOCS, read_blocks
from tests.support.brokers import free_port
from tests.support.waiting import wait_for_worker, wait_until

pytestmark = [pytest.mark.release, pytest.mark.posix, pytest.mark.timeout(240)]

TIMEOUT_S = 60.0
BAKE_S = 10
POOL_SIZE = 2
RECYCLE_AFTER = 10

FAULTS = """
import os, signal, time

def work(is_pushed):
    if not is_pushed:
        return
    with open("served", "a") as file:
        print(os.getpid(), file=file)
    match os.environ["FAULT"]:
        case "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        case "exit":
            raise SystemExit(3)
        case "hang":
            time.sleep(600)
        case "raise":
            raise ValueError
"""
"""What the pushed value does to each request or task. The file `served` lists the processes that have used it."""
REQUEST = """
import faults

working_app = app

def app(environ, start_response):
    faults.work(settings.greeting != "Hello")
    if settings.greeting != "Hello" and faults.os.environ["FAULT"] == "500":
        start_response("500 Internal Server Error", [])
        return []
    return [*working_app(environ, start_response), f" {live.status.run}".encode()]
"""
TASK = """
import faults
from celery.signals import worker_ready

app.conf.update({config!r})

@worker_ready.connect
def record_ready(**_):
    open("ready", "w").close()

@app.task
def work():
    faults.work(live.current.max_pages != 100)
"""


class Server:
    """A server that runs the manual's recipe in the working directory, as the only host of the group `canary`."""

    service: str
    values: dict[str, object]
    worker_count: int
    module: str
    """The module that defines the app."""

    def __init__(self, operator: Fleet, stack: ExitStack) -> None:
        self.operator = operator
        self._stack = stack

    def send_work(self) -> None:
        raise NotImplementedError

    def arguments(self, module: str, *, recycles: bool) -> str:
        raise NotImplementedError

    def start(self, *options: str, fault: str = "", is_monitored: bool = False, recycles: bool = True) -> None:
        Path("ready").unlink(missing_ok=True)
        module = f"monitored_{self.module}" if is_monitored else self.module
        variables = os.environ | {"TARS_SETTINGS_GROUPS": "canary", "FAULT": fault}
        program, *arguments = self.arguments(module, recycles=recycles).split()
        # With `python -m`, neither server can start itself again.
        command = [str(Path(sys.executable).with_name(program)), *arguments, *options]
        running = len(self.runs())
        self.process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, start_new_session=True)
        self._stack.callback(_kill_group, self.process)
        self.wait_for_workers(running + self.worker_count)
        wait_until(self.handles_signals, TIMEOUT_S)

    def handles_signals(self) -> bool:
        return True

    def runs(self) -> set[str]:
        """Return the IDs of the processes that are ready."""
        statuses = [worker.status for worker in self.operator.workers(self.service)]
        return {status.run for status in statuses if status.state == "ready" and status.schemas}

    def wait_for_workers(self, count: int) -> None:
        wait_until(lambda: len(self.runs()) == count, TIMEOUT_S)

    def problems(self) -> list[str]:
        return [problem for worker in self.operator.workers(self.service) for problem in worker.status.problems]

    def roll_out(self, *, bake_until: Callable[[], bool]) -> RolloutResult:
        """Roll out the values under load. On a slow machine, the end of the bake time waits for *bake_until*."""

        def on_progress(result: RolloutResult) -> None:
            if result.bake_left_s is not None and result.bake_left_s < BAKE_S / 2:
                wait_until(bake_until, TIMEOUT_S)

        with self.under_load():
            return self.operator.roll_out(
                self.service, self.values, canary=["canary"], bake_s=BAKE_S, timeout_s=30, on_progress=on_progress
            )

    @contextmanager
    def under_load(self) -> Iterator[None]:
        done = threading.Event()

        def send() -> None:
            while not done.wait(0.1):
                self.send_work()

        thread = threading.Thread(target=send)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()


class Gunicorn(Server):
    def __init__(self, operator: Fleet, stack: ExitStack, *, preload: bool) -> None:
        super().__init__(operator, stack)
        self.service, self.values = "site", {"greeting": "Welcome"}
        self.worker_count = POOL_SIZE + preload
        self._port = free_port()
        self.module = "wsgi"
        self._preload = preload
        self._requests = Counter[str]()
        """How many requests each process has served, by run ID."""
        _append("wsgi.py", REQUEST)

    def arguments(self, module: str, *, recycles: bool) -> str:
        arguments = f"gunicorn {module}:app --workers {POOL_SIZE} --bind 127.0.0.1:{self._port} --pid master.pid"
        if self._preload:
            arguments += " --preload"
        if recycles:
            arguments += f" --max-requests {RECYCLE_AFTER}"
        return arguments

    def send_work(self) -> None:
        with suppress(OSError, HTTPException), closing(HTTPConnection("127.0.0.1", self._port, timeout=5)) as client:
            client.request("GET", "/")
            response = client.getresponse()
            if response.status == 200 and not self._preload:
                self._stagger_recycling(response.read().decode().split()[-1])

    def _stagger_recycling(self, run: str) -> None:
        """Wait for the replacement after a process's last request, so that the host always has a process online."""
        self._requests[run] += 1
        if self._requests[run] == RECYCLE_AFTER:
            wait_until(lambda: len(self.runs() - {run}) == POOL_SIZE and run not in self.runs(), TIMEOUT_S)


class CeleryWorker(Server):
    def __init__(self, operator: Fleet, stack: ExitStack) -> None:
        super().__init__(operator, stack)
        self.service, self.values = "reports", {"max_pages": 20}
        self.worker_count = POOL_SIZE + 1
        self.module = "tasks"
        queue = Path("queue").absolute()
        queue.mkdir()
        options = {"data_folder_in": str(queue), "data_folder_out": str(queue), "polling_interval": 0.1}
        config = {"broker_url": "filesystem://", "broker_transport_options": options}
        _append("tasks.py", TASK.format(config=config))
        Path("outbox").mkdir()
        config["broker_transport_options"] = options | {"data_folder_out": "outbox"}
        self._client = stack.enter_context(Celery(set_as_current=False, changes=config))

    def arguments(self, module: str, *, recycles: bool) -> str:
        arguments = f"celery -A {module} worker --concurrency {POOL_SIZE}"
        if recycles:
            arguments += f" --max-tasks-per-child {RECYCLE_AFTER}"
        return arguments

    def handles_signals(self) -> bool:
        return Path("ready").exists()  # Celery itself crashes if its pool is stopped before that.

    def send_work(self) -> None:
        self._client.send_task("tasks.work")
        for message in Path("outbox").iterdir():  # Written in place, a message could be read before it is complete.
            message.rename(Path("queue", message.name))


def _append(name: str, text: str) -> None:
    Path(name).write_text(Path(name).read_text() + text)


def _kill_group(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def served_by() -> set[str]:
    """Return the IDs of the processes that have used the pushed value."""
    return set(Path("served").read_text().split())


def check_status(service: str) -> None:
    """Check that the command reports no problem, and no crash of an offline worker."""
    command = [sys.executable, "-m", "tars_settings", "status", service]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture(autouse=True)
def _recipes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))  # for gunicorn's control socket
    for block in read_blocks(DOCS / "library" / "frameworks.rst"):
        if block.language == "python" and "/" not in block.caption:
            Path(block.caption).write_text(block.text)
    Path("faults.py").write_text(FAULTS)
    Path("served").touch()


@pytest.fixture(params=["gunicorn", "preload", "celery"])
def server(request: pytest.FixtureRequest, operator: Fleet) -> Iterator[Server]:
    with ExitStack() as stack:
        if request.param == "celery":
            yield CeleryWorker(operator, stack)
        else:
            yield Gunicorn(operator, stack, preload=request.param == "preload")


def test_a_healthy_rollout_passes_while_processes_are_recycled(server: Server) -> None:
    server.start(is_monitored=True)
    result = server.roll_out(bake_until=lambda: len(served_by()) > 2 * POOL_SIZE)
    assert result.is_ok, (result.rollout.outcome, result.push)
    assert len(served_by()) > 2 * POOL_SIZE


@pytest.mark.parametrize(
    ("server", "fault", "option"),
    [
        ("gunicorn", "kill", ""),
        ("preload", "kill", ""),
        ("celery", "kill", ""),
        ("celery", "exit", ""),
        ("gunicorn", "hang", "--timeout 8"),
        ("preload", "hang", "--timeout 8"),
        ("celery", "hang", "--time-limit 2"),
    ],
    indirect=["server"],
)
def test_a_rollout_aborts_if_the_value_ends_a_pool_process(server: Server, fault: str, option: str) -> None:
    server.start(*option.split(), fault=fault)
    result = server.roll_out(bake_until=lambda: len(served_by()) > POOL_SIZE)
    assert served_by()
    assert result.rollout.state == "aborted"
    assert result.problems


@pytest.mark.parametrize(
    ("server", "fault", "reason"),
    [
        ("gunicorn", "raise", "ValueError"),
        ("preload", "500", "500 Internal Server Error"),
        ("celery", "raise", "ValueError"),
    ],
    indirect=["server"],
)
def test_failing_work_is_a_problem_until_it_stops(server: Server, fault: str, reason: str) -> None:
    _append("failures.py", "CLEAR_AFTER_S = 5")
    server.start(fault=fault, is_monitored=True, recycles=False)
    with server.under_load():
        server.operator.push(server.service, server.values)
        wait_until(lambda: any(problem.endswith(f"failed with {reason}") for problem in server.problems()), TIMEOUT_S)
        server.operator.roll_back(server.service)
    wait_until(lambda: not server.problems(), TIMEOUT_S)


@pytest.mark.parametrize("server", ["gunicorn", "celery"], indirect=True)
def test_a_rollout_aborts_if_the_value_makes_work_fail(server: Server) -> None:
    server.start(fault="raise", is_monitored=True)
    result = server.roll_out(bake_until=lambda: bool(served_by()))
    assert result.rollout.state == "aborted"
    assert "failed with ValueError" in result.rollout.outcome


@pytest.mark.parametrize(
    ("send", "signal_number"),
    [(os.kill, signal.SIGTERM), (os.killpg, signal.SIGTERM), (os.killpg, signal.SIGINT)],
    ids=["docker-stop", "systemctl-stop", "ctrl-c"],
)
def test_stopping_and_starting_is_no_problem(
    server: Server, send: Callable[[int, int], None], signal_number: int
) -> None:
    for _ in range(2):  # Two crashes in a row would be a crash loop.
        server.start()
        send(server.process.pid, signal_number)
        server.process.wait(TIMEOUT_S)
        server.wait_for_workers(0)
        assert not server.problems()
    server.start()
    check_status(server.service)


def test_reloading_with_hup_is_no_problem(server: Server) -> None:
    server.start()
    for _ in range(2):
        reload(server)
    check_status(server.service)


def reload(server: Server) -> None:
    old_runs = server.runs()
    server.process.send_signal(signal.SIGHUP)
    wait_until(lambda: len(server.runs() - old_runs) >= POOL_SIZE, TIMEOUT_S)
    server.wait_for_workers(server.worker_count)


@pytest.mark.parametrize("server", ["gunicorn", "preload"], indirect=True)
def test_upgrading_gunicorn_with_usr2_is_no_problem(server: Server) -> None:
    server.start()
    server.process.send_signal(signal.SIGUSR2)
    server.wait_for_workers(2 * server.worker_count)
    server.process.terminate()
    server.process.wait(TIMEOUT_S)
    server.wait_for_workers(server.worker_count)
    check_status(server.service)


@pytest.mark.parametrize("server", ["celery"], indirect=True)
def test_stopping_celery_is_no_problem_after_a_pool_process_has_taken_number_1(server: Server) -> None:
    server.start()
    old = server.process
    server.start()
    server.process.send_signal(signal.SIGSTOP)  # The main process must not take the number.
    old.terminate()
    old.wait(TIMEOUT_S)
    wait_until(lambda: "pi-3" in [worker.process for worker in server.operator.workers() if worker.is_online])
    server.process.send_signal(signal.SIGCONT)
    server.process.terminate()
    server.wait_for_workers(0)
    assert not server.problems()


def test_sigterm_is_no_crash_of_the_asyncio_recipe(operator: Fleet) -> None:
    check_sigterm(operator, "listen.py", "wake-worker")


def test_sigterm_is_no_crash_of_the_process_pool_recipe(operator: Fleet) -> None:
    _append("pool.py", "        signal.pause()")
    check_sigterm(operator, "pool.py", "site")


def check_sigterm(operator: Fleet, program: str, service: str) -> None:
    command = [sys.executable, "-u", program]
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            assert process.stdout
            assert process.stdout.readline()
            wait_for_worker(operator, service)
            process.terminate()
            assert process.wait(TIMEOUT_S) == 0
        finally:
            _kill_group(process)
    wait_until(lambda: not any(worker.is_online for worker in operator.workers(service)))
    (worker,) = operator.workers(service)
    assert not worker.status.problems

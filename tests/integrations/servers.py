"""Real servers that run the manual's recipes in the working directory, with one more view or task."""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from itertools import chain, count
from pathlib import Path

from celery import Celery

from tars_settings import Fleet, RolloutResult, Tally
from tests.docs.reader import DOCS, read_blocks
from tests.support.port_ranges import free_port
from tests.support.waiting import wait_until

TIMEOUT_S = 60.0
POOL_SIZE = 2
RECYCLE_AFTER = 20
PUSHED = 20
MANUAL = DOCS / "library" / "frameworks.rst"

FAULTS = """
import os, signal, time

def work(value, number):
    if value not in (20, "20") and os.environ["FAULT"] != "always":
        return 200
    with open("served", "a") as file:
        print(os.getpid(), file=file)
    match os.environ["FAULT"]:
        case "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        case "exit":
            raise SystemExit(3)
        case "hang":
            time.sleep(600)
        case "raise" | "always":
            raise ValueError
        case "once" if number == 5:
            raise ValueError
        case "one of four" if number % 4 == 0:
            raise ValueError
        case "noise" if number % 100 == 50:
            raise ValueError
        case "noise" if number % 3 == 0:
            return 503
    return 200
"""
"""What the pushed value does to each request or task. The file `served` lists the processes that have used it."""
FLASK = """
import faults

@app.get("/<int:number>")
def work(number):
    return "", faults.work(settings.greeting, number)
"""
DJANGO = """
import faults

def work(request, number):
    return HttpResponse("", status=faults.work(live.current.price, number))

urlpatterns.append(path("<int:number>", work))
"""
FASTAPI = """
import faults
from fastapi import Response

@app.get("/{number}")
def work(number: int):
    return Response("", faults.work(live.current.vad_threshold, number))
"""
RECORD_RECYCLING = """
def pre_request(worker, request):
    if worker.nr + 1 >= worker.max_requests:
        open("recycled", "w").close()
"""
TASK = """
import faults
from celery.signals import worker_ready

app.conf.update({config!r})

@worker_ready.connect
def record_ready(**_):
    open("ready", "w").close()

@app.task
def work(number):
    faults.work(live.current.max_pages, number)
"""


def write_recipes(page):
    for block in read_blocks(page):
        if block.language == "python" and block.caption:
            Path(block.caption).parent.mkdir(parents=True, exist_ok=True)
            Path(block.caption).write_text(block.text)


def write_project():
    Path("mysite").mkdir()
    Path("mysite/settings.py").write_text("SECRET_KEY = 'x'\nALLOWED_HOSTS = ['*']\nROOT_URLCONF = 'mysite.urls'\n")
    write_recipes(MANUAL)
    for name, view in {"wsgi.py": FLASK, "mysite/urls.py": DJANGO, "app.py": FASTAPI}.items():
        append(name, view)
    Path("faults.py").write_text(FAULTS)
    Path("served").touch()


def create_server(name, operator, stack):
    """Return a server by a name such as `django-preload`."""
    if name == "celery":
        return CeleryWorker(operator, stack)
    framework, program = name.split("-")
    server = (
        Uvicorn(operator, stack) if program == "uvicorn" else Gunicorn(operator, stack, preload=program == "preload")
    )
    match framework:
        case "fastapi":
            server.app, server.service, server.values = "app:app", "speech-api", {"vad_threshold": PUSHED}
        case "flask":
            server.app, server.service, server.values = "wsgi:app", "site", {"greeting": str(PUSHED)}
        case "django":
            server.app = "mysite.asgi:application" if program == "uvicorn" else "mysite.wsgi:application"
            server.service, server.values = "shop", {"price": PUSHED}
    return server


class Server:
    """The only host of the group `canary`."""

    app: str
    service: str
    values: dict[str, object]
    worker_count: int

    def __init__(self, operator: Fleet, stack: ExitStack) -> None:
        self.operator = operator
        self._stack = stack
        self._numbers = count(1)

    @property
    def file(self) -> Path:
        """The module that defines the app."""
        return Path(self.app.partition(":")[0].replace(".", "/") + ".py")

    def send_work(self) -> None:
        raise NotImplementedError

    def arguments(self) -> str:
        raise NotImplementedError

    def start(self, *options: str, fault: str = "") -> None:
        running = len(self.runs())
        self.spawn(*options, fault=fault)
        self.wait_for_workers(running + self.worker_count)
        wait_until(self.handles_signals, TIMEOUT_S)

    def spawn(self, *options: str, fault: str = "") -> None:
        Path("ready").unlink(missing_ok=True)
        self._fault = fault
        variables = os.environ | {"TARS_SETTINGS_GROUPS": "canary", "FAULT": fault}
        program, *arguments = self.arguments().split()
        # With `python -m`, the servers cannot start themselves again.
        command = [str(Path(sys.executable).with_name(program)), *arguments, *options]
        self.process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, start_new_session=True)
        self._stack.callback(kill_group, self.process)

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

    def count_work(self) -> int:
        """Return how much work the pools have finished under a rollout. A task ends some time after it is served."""
        return sum(tally.total for tally in self.read_tallies())

    def read_tallies(self) -> list[Tally]:
        """Return what each pool has counted under a rollout. Its processes all report the same counts."""
        by_pool = {}
        for answer in self.operator.ask(self.operator.workers(self.service)).values():
            for work in answer.work:
                by_pool[work.pool, work.subject] = work.rollouts.values()
        return list(chain.from_iterable(by_pool.values()))

    def roll_out(self, bake_s: float, *, bake_until: Callable[[], bool] = lambda: True) -> RolloutResult:
        """Roll out the values under load. On a slow machine, the end of the bake time waits for *bake_until*."""

        def on_progress(result: RolloutResult) -> None:
            if result.bake_left_s is not None and result.bake_left_s < bake_s / 2:
                wait_until(bake_until, TIMEOUT_S)

        with self.under_load():
            return self.operator.roll_out(
                self.service, self.values, canary=["canary"], bake_s=bake_s, timeout_s=30, on_progress=on_progress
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


class HttpServer(Server):
    def __init__(self, operator: Fleet, stack: ExitStack) -> None:
        super().__init__(operator, stack)
        self.port = free_port()

    def send_work(self) -> None:
        client = self._stack.enter_context(closing(HTTPConnection("127.0.0.1", self.port, timeout=5)))
        with suppress(OSError, HTTPException):
            client.request("GET", f"/{next(self._numbers)}")
            if self._fault != "hang":
                client.getresponse().read()
                client.close()


class Uvicorn(HttpServer):
    worker_count = POOL_SIZE

    def arguments(self) -> str:
        return f"uvicorn {self.app} --port {self.port} --workers {POOL_SIZE} --timeout-worker-healthcheck 60"


class Gunicorn(HttpServer):
    def __init__(self, operator: Fleet, stack: ExitStack, *, preload: bool) -> None:
        super().__init__(operator, stack)
        self.worker_count = POOL_SIZE + preload
        self._preload = preload
        append("gunicorn.conf.py", RECORD_RECYCLING)

    def arguments(self) -> str:
        arguments = f"gunicorn {self.app} --workers {POOL_SIZE} --bind 127.0.0.1:{self.port} --pid master.pid"
        return f"{arguments} --max-requests {RECYCLE_AFTER}" + (" --preload" if self._preload else "")

    def send_work(self) -> None:
        """Wait for the replacement after a process's last request, so that the host always has a process online."""
        before = self.runs()
        super().send_work()
        if Path("recycled").exists() and not self._preload:
            Path("recycled").unlink()
            wait_until(lambda: len(runs := self.runs()) == POOL_SIZE and runs != before, TIMEOUT_S)


class CeleryWorker(Server):
    def __init__(self, operator: Fleet, stack: ExitStack) -> None:
        super().__init__(operator, stack)
        self.service, self.values = "reports", {"max_pages": PUSHED}
        self.worker_count = POOL_SIZE + 1
        self.app = "tasks"
        queue = Path("queue").absolute()
        queue.mkdir()
        options = {"data_folder_in": str(queue), "data_folder_out": str(queue), "polling_interval": 0.1}
        config = {"broker_url": "filesystem://", "broker_transport_options": options}
        append("tasks.py", TASK.format(config=config))
        Path("outbox").mkdir()
        config["broker_transport_options"] = options | {"data_folder_out": "outbox"}
        self._client = stack.enter_context(Celery(set_as_current=False, changes=config))

    def arguments(self) -> str:
        return f"celery -A {self.app} worker --concurrency {POOL_SIZE} --max-tasks-per-child {RECYCLE_AFTER}"

    def handles_signals(self) -> bool:
        return Path("ready").exists()  # Celery itself crashes if its pool is stopped before that.

    def send_work(self) -> None:
        self._client.send_task("tasks.work", [next(self._numbers)])
        for message in Path("outbox").iterdir():  # Written in place, a message could be read before it is complete.
            message.rename(Path("queue", message.name))


def append(name: str, text: str) -> None:
    Path(name).write_text(Path(name).read_text() + text)


def kill_group(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def count_served() -> int:
    """Return the number of requests or tasks that have used the pushed value."""
    return len(Path("served").read_text().split())


def served_by() -> set[str]:
    """Return the IDs of the processes that have used the pushed value."""
    return set(Path("served").read_text().split())


def check_status(service: str) -> None:
    """Check that the command reports no problem, and no crash of an offline worker."""
    command = [sys.executable, "-m", "tars_settings", "status", service]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr

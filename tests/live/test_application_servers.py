"""Servers and packagers that change how Python starts, forks or waits."""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from tars_settings import Fleet, Settings, join
from tests.support.fleets import BrokerFleet
from tests.support.waiting import wait_until

SETTINGS = """
from tars_settings import Settings, join

class WebSettings(Settings, service="web"):
    volume: int = 5

live = join(WebSettings).start()
"""
FOLLOW = """
changes = live.watch()
print(live.wait_until_ready(30), flush=True)
print(next(changes).new.volume, flush=True)
os._exit(0)
"""
FORK = """
import ctypes, os, sys, threading, time

input()
(thread,) = (thread for thread in threading.enumerate() if thread.name == "tars-settings")
while sys._current_frames()[thread.ident].f_code.co_name != "select":
    time.sleep(0.01)  # Python itself hangs in the child if another thread wants to run now.
if ctypes.PyDLL(None).fork():  # Other than os.fork(), this does not call Python's hooks.
    os.wait()
    os._exit(0)
"""
GEVENT = "import os\nfrom gevent import monkey\nmonkey.patch_all()\n"
WITHOUT_METADATA = """
import importlib.metadata, os

def distribution(name):
    raise importlib.metadata.PackageNotFoundError(name)

importlib.metadata.distribution = distribution
"""

THREADS = """
import threading

for _ in range(2):
    threading.Thread(target=lambda: list(live.watch())).start()
"""
FORKED = """
import multiprocessing, signal

for _ in range(2):
    multiprocessing.get_context("fork").Process(target=signal.pause).start()
"""
STARTED = """
import multiprocessing, signal, sys

def work():
    from web import live
    signal.pause()

if __name__ == "__main__":
    for _ in range(2):
        multiprocessing.get_context(sys.argv[1]).Process(target=work).start()
"""
APP = """
from contextlib import asynccontextmanager
from starlette.applications import Starlette
from tars_settings import join

@asynccontextmanager
async def lifespan(app):
    from web import WebSettings
    async with join(WebSettings):
        yield

app = Starlette(lifespan=lifespan)
"""
CELERY = """
from celery import Celery
from web import live

app = Celery(broker="memory://")
"""
PROGRAMS = {
    "web": SETTINGS,
    "threads": SETTINGS + THREADS,
    "forked": SETTINGS + FORKED,
    "started": STARTED,
    "app": APP,
    "tasks": CELERY,
    "run": "import os, sys\nos.execvp(sys.argv[1], sys.argv[1:])",
}
GUNICORN = "-m gunicorn web:join --workers 2 --bind unix:web.sock"


class WebSettings(Settings, service="web"):
    volume: int = 5


@contextmanager
def start(*arguments: str) -> Iterator[subprocess.Popen[str]]:
    """Run Python with all processes that it starts."""
    command = [sys.executable, *arguments]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as process:
        try:
            yield process
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def needs(program: str) -> pytest.MarkDecorator:
    """Skip a test without a program that the tests do not install."""
    return pytest.mark.skipif(not shutil.which(program), reason=f"needs {program}")


def check_that_it_follows(process: subprocess.Popen[str], operator: Fleet) -> None:
    assert process.stdout
    assert process.stdout.readline() == "True\n"
    operator.push("web", {"volume": 6}, force=True)
    assert process.stdout.readline() == "6\n"


@pytest.mark.parametrize(
    ("command", "workers"),
    [
        ("threads.py", 1),
        ("forked.py", 3),
        ("started.py spawn", 2),
        ("started.py forkserver", 2),
        (GUNICORN, 2),
        (f"{GUNICORN} --preload", 3),
        ("-m uvicorn app:app --workers 2 --uds app.sock", 2),
        pytest.param("-m celery -A tasks worker --concurrency 2", 3, marks=[needs("celery"), pytest.mark.release]),
        pytest.param(
            "run.py uwsgi --module web:join --master --processes 2 --lazy-apps --socket uwsgi.sock",
            2,
            marks=needs("uwsgi"),
        ),
    ],
)
def test_all_processes_follow_and_count_as_docs_processes_says(
    operator: Fleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, workers: int
) -> None:
    for name, program in PROGRAMS.items():
        (tmp_path / f"{name}.py").write_text(program)
    monkeypatch.chdir(tmp_path)
    with start(*command.split()):
        wait_until(lambda: len([worker for worker in operator.workers("web") if worker.is_online]) == workers, 60)
        assert len(operator.push("web", {"volume": 6}, timeout_s=30).applied) == workers


@pytest.mark.new_interpreter
def test_a_worker_follows_with_gevent(operator: Fleet) -> None:
    pytest.importorskip("gevent")
    with start("-c", GEVENT + SETTINGS + FOLLOW) as process:
        check_that_it_follows(process, operator)


@pytest.mark.new_interpreter
def test_a_program_without_the_metadata_of_packages_follows(operator: Fleet) -> None:
    """PyInstaller leaves them out."""
    with start("-c", WITHOUT_METADATA + SETTINGS + FOLLOW) as process:
        check_that_it_follows(process, operator)


def test_a_child_that_c_code_forked_follows_as_soon_as_it_waits(fleet: BrokerFleet, operator: Fleet) -> None:
    with start("-c", SETTINGS + FORK + FOLLOW) as process:
        wait_until(lambda: [worker for worker in operator.workers("web") if worker.status.schemas])
        wait_until(fleet.replica().exists)
        assert process.stdin
        process.stdin.write("\n")
        process.stdin.flush()
        check_that_it_follows(process, operator)


@pytest.mark.parametrize(
    ("attributes", "warns"),
    [
        ({"numproc": 2}, True),
        ({"masterpid": lambda: 1}, True),
        ({}, False),
        ({"numproc": 2, "worker_id": lambda: 1}, False),  # with lazy-apps
        ({"numproc": 2, "opt": {"py-call-uwsgi-fork-hooks": True}}, False),
    ],
)
def test_a_worker_reports_that_the_processes_of_uwsgi_do_not_follow(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, attributes: dict[str, object], warns: bool
) -> None:
    defaults = {"worker_id": lambda: 0, "masterpid": lambda: 0, "numproc": 1, "opt": {}}
    monkeypatch.setitem(sys.modules, "uwsgi", SimpleNamespace(**defaults | attributes))
    with join(WebSettings) as live:
        assert live.wait_until_ready(30)
        assert any("lazy-apps = true" in problem for problem in live.status.problems) == warns

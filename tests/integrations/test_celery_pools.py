"""The manual's Celery recipes under a real worker, whose pool forks or spawns its processes."""

import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.integrations.servers import MANUAL, POOL_SIZE, TIMEOUT_S, CeleryWorker, append, served_by, write_project
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.posix, pytest.mark.timeout(240)]

MODEL_WITH_A_THREAD = """
from concurrent.futures import ThreadPoolExecutor
from celery import signals

def load(change):
    global model
    model = ThreadPoolExecutor(1)
    model.submit(int).result()  # A forked child lacks this thread, so its calls would never return.

@signals.{signal}.connect
def make_first_load(**_):
    live.on_change(load, "max_pages", immediate=True)

@signals.task_prerun.connect
def use_model(**_):
    model.submit(lambda: open("answered", "w").close()).result()
"""

RECORD_STARTS = """
import os
from celery import signals

with open("imports", "a") as file:
    print(os.getpid(), file=file)

@signals.task_prerun.connect
def record_pages(**_):
    with open("pages", "a") as file:
        print(live.current.max_pages, file=file)
"""


@pytest.fixture
def celery(operator, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_project()
    with ExitStack() as stack:
        yield CeleryWorker(operator, stack)


def test_the_tasks_of_a_spawned_pool_read_a_push(celery):
    celery.start("--pool-start-method", "spawn")
    assert len(celery.operator.push(celery.service, celery.values).applied) == POOL_SIZE + 1
    celery.send_work()
    wait_until(served_by, TIMEOUT_S)


def test_a_spawned_process_replaces_a_killed_one_while_the_broker_hangs(celery, broker):
    celery.worker_count = 2
    # Each task kills its process. A replacement that waited for the broker would be killed by Celery before its task.
    celery.start("--pool-start-method", "spawn", "--concurrency", "1", fault="kill")
    celery.operator.push(celery.service, celery.values)
    wait_until(lambda: read_cached_value() == "20", TIMEOUT_S)
    broker.pause()
    try:
        celery.send_work()
        celery.send_work()
        wait_until(lambda: len(served_by()) == 2, TIMEOUT_S)
    finally:
        broker.resume()


def test_a_spawned_process_without_a_cache_runs_no_task_until_the_broker_is_back(celery, broker, monkeypatch):
    Path("file").touch()
    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", str(Path("file/state").absolute()))
    append("tasks.py", RECORD_STARTS)
    celery.worker_count = 2
    celery.start("--pool-start-method", "spawn", "--concurrency", "1", fault="kill")  # Each task kills its process.
    celery.operator.push(celery.service, celery.values)
    started = len(read_imports())
    broker.pause()
    try:
        celery.send_work()
        celery.send_work()
        wait_until(lambda: len(read_imports()) >= started + 2, TIMEOUT_S)
    finally:
        broker.resume()
    wait_until(lambda: len(Path("pages").read_text().split()) == 2, TIMEOUT_S)
    assert Path("pages").read_text().split() == ["20", "20"]


def read_imports():
    return Path("imports").read_text().split()


def read_cached_value():
    program = "from tasks import *; print(ReportSettings().max_pages)"
    return subprocess.check_output([sys.executable, "-c", program], text=True).strip()


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_the_manuals_first_load_gives_tasks_a_model_that_has_threads(celery, method):
    name = re.search(r"Under Celery, in a receiver of the signal ``(\w+)``", MANUAL.read_text())[1]
    append("tasks.py", MODEL_WITH_A_THREAD.format(signal=name))
    celery.start("--pool-start-method", method)
    celery.send_work()
    wait_until(Path("answered").exists, TIMEOUT_S)

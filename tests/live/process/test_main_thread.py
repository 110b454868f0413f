"""The main thread ends, while Python keeps the process alive for a thread or a child."""

import subprocess
import sys
import threading
from contextlib import contextmanager

import pytest

from tars_settings.live.process.main_thread import call_when_main_thread_ends
from tests.support.waiting import wait_for_worker, wait_until

pytestmark = [pytest.mark.posix, pytest.mark.new_interpreter]

PROBLEM = "its main thread has ended with ZeroDivisionError: check its log, and restart it"
IMPORTS = """
import threading, time

def start():
    from tars_settings import Settings, join

    class Api(Settings, service="api"):
        rate: int = 1

    live = join(Api).start()
    assert live.wait_until_ready(30)
    return live

def wait_for_stdin():
    import select
    select.select([0], [], [])
"""
CRASH = """
print(flush=True)
while True:
    1 / live.current.rate
    time.sleep(0.01)
"""
THREAD = "threading.Thread(target=wait_for_stdin).start()"


@contextmanager
def run(code, before=""):
    """Run a program, from its first line of output until the end of the block."""
    command = [sys.executable, "-c", before + IMPORTS + code]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline()
        yield


def read_online_problems(operator):
    return [worker.status.problems for worker in operator.workers("api") if worker.is_online]


@pytest.mark.parametrize(
    ("before", "helper"),
    [
        pytest.param("", THREAD, id="thread"),
        pytest.param("from gevent import monkey; monkey.patch_all()", THREAD, id="gevent"),
        pytest.param(
            "",
            "from concurrent.futures import ThreadPoolExecutor; ThreadPoolExecutor().submit(wait_for_stdin)",
            id="thread pool",
        ),
        pytest.param(
            "",
            "from concurrent.futures import ProcessPoolExecutor; import multiprocessing, select\n"
            "pool = ProcessPoolExecutor(1, multiprocessing.get_context('spawn'))\n"
            "pool.submit(select.select, [0], [], [])",
            id="process pool",
        ),
    ],
)
def test_a_value_that_kills_the_main_thread_is_a_problem(operator, before, helper):
    with run(f"live = start()\n{helper}\n{CRASH}", before):
        wait_for_worker(operator, "api")
        assert read_online_problems(operator) == [()]
        operator.push("api", {"rate": 0}, force=True, timeout_s=0)
        wait_until(lambda: read_online_problems(operator) == [(PROBLEM,)])


def test_the_hook_runs_before_one_that_was_added_since_and_is_not_added_needlessly(monkeypatch):
    hooks = []
    monkeypatch.setattr(threading, "_threading_atexits", hooks)
    call_when_main_thread_ends(print)
    hooks.append(input)
    call_when_main_thread_ends(print)
    call_when_main_thread_ends(print)
    assert hooks == [print, input, print]


def test_the_hook_wakes_the_workers_only_after_a_crash():
    code = """
from tars_settings.connection.fork import clients
from tars_settings.live.process.crash_detection import wake_workers_after_crash
from tars_settings.live.process.main_thread import call_when_main_thread_ends
from unittest.mock import Mock

client = Mock(wake=lambda _: print("woken", end=""))
clients.add(client)
call_when_main_thread_ends(wake_workers_after_crash)
"""
    outputs = [subprocess.run([sys.executable, "-c", code + end], capture_output=True).stdout for end in ("", "1 / 0")]
    assert outputs == [b"", b"woken"]


def test_a_python_without_the_private_names_reports_the_crash_at_the_next_wake_up(operator):
    code = """
from types import SimpleNamespace
from tars_settings.live.process import main_thread
main_thread.threading = SimpleNamespace(main_thread=threading.main_thread)
live = start()

def outlive():
    threading.main_thread().join()
    print(flush=True)
    wait_for_stdin()

threading.Thread(target=outlive).start()
1 / 0
"""
    with run(code):
        wait_for_worker(operator, "api")
        operator.push("api", {"rate": 2}, force=True, timeout_s=0)
        wait_until(lambda: read_online_problems(operator) == [(PROBLEM,)])


@pytest.mark.parametrize("start_early", ["live = start()", "live = None"], ids=["started before", "imported after"])
def test_a_thread_that_outlives_a_returning_main_thread_is_a_healthy_worker(operator, start_early):
    code = f"""
{start_early}

def outlive():
    threading.main_thread().join()
    live or start()
    print(flush=True)
    wait_for_stdin()

threading.Thread(target=outlive).start()
"""
    with run(code):
        wait_for_worker(operator, "api")
        assert operator.push("api", {"rate": 2}, force=True).is_ok
        assert read_online_problems(operator) == [()]

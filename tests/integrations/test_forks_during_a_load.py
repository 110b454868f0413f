"""A pool process that is forked during a load gets the new model. A process that the callback starts does not load."""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tars_settings.fleet.modes import without_callback_wait
from tests.integrations.servers import TIMEOUT_S, kill_group
from tests.support import slow_loads
from tests.support.port_ranges import free_port
from tests.support.slow_loads import damage, has_begun, hold, loaded, release
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.posix, pytest.mark.timeout(240), pytest.mark.usefixtures("slow_loads")]

WSGI = """
from tars_settings.integrations.wsgi import SettingsMiddleware

app = SettingsMiddleware(lambda environ, start_response: [], live)
live.on_change(callback, "model", immediate=True)
"""
EARLY_WSGI = """
from tars_settings.integrations.wsgi import SettingsMiddleware

live.on_change(callback, "model")
app = SettingsMiddleware(lambda environ, start_response: [], live)
"""
FORKING_FIRST_LOAD = """
from tars_settings.integrations.wsgi import SettingsMiddleware

is_loading = threading.Event()

def load(change):
    is_loading.set()
    swap_model(change)

app = SettingsMiddleware(lambda environ, start_response: [], live)
live.on_change(load, "model")
Path("subscribed").touch()
is_loading.wait()
live.on_change(lambda _: Path("helper").write_text(str(start_helper())), "beam", immediate=True)
"""
CELERY = """
from celery import Celery
from tars_settings.integrations.celery import connect_signals

folders = {"data_folder_in": "queue", "data_folder_out": "queue"}
app = Celery(broker="filesystem://", broker_transport_options=folders)
live.on_change(callback, "model")
connect_signals(live)
"""
HEAD = """
import multiprocessing, os, threading
from pathlib import Path
from tars_settings import join
from slow_loads import Stt, swap_model

live = join(Stt)
os.register_at_fork(after_in_child=lambda: Path(f"{os.getpid()}.child").touch())

def start_helper():
    process = multiprocessing.get_context("fork").Process(target=threading.Event().wait)
    process.start()
    return process.pid

def callback(change):
    with open("calls", "a") as file:
        print(os.getpid(), change.new.model, file=file)
    if change.new.model == "forks" and not multiprocessing.parent_process():
        start_helper()
        thread = threading.Thread(target=start_helper)
        thread.start()
        thread.join()
    swap_model(change)
"""


def children():
    return {int(path.stem) for path in Path().glob("*.child")}


def online_count(operator):
    return sum(worker.is_online for worker in operator.workers("stt"))


@contextmanager
def run_server(name, program, operator, wait_for_pool=True):
    """Run a main process with a pool of one."""
    Path("app.py").write_text(program)
    shutil.copy(slow_loads.__file__, ".")
    Path("queue").mkdir()
    Path("gunicorn.conf.py").write_text("from tars_settings.integrations.gunicorn import worker_abort, worker_exit")
    if name == "gunicorn":
        arguments = f"app:app --preload --bind 127.0.0.1:{free_port()}"
    else:
        arguments = "-A app worker --concurrency 1"
    command = [sys.executable, "-m", name, *arguments.split()]
    variables = os.environ | {"XDG_RUNTIME_DIR": os.getcwd()}  # for gunicorn's control socket
    with ExitStack() as stack:
        process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, start_new_session=True)
        stack.callback(kill_group, process)
        if wait_for_pool:
            wait_until(lambda: online_count(operator) == 2, TIMEOUT_S)
        yield process


@pytest.fixture(params=["gunicorn", "celery"])
def server(request, operator):
    program = HEAD + (WSGI if request.param == "gunicorn" else CELERY)
    with run_server(request.param, program, operator) as process:
        yield process


@pytest.mark.parametrize(
    ("name", "integration"), [("gunicorn", EARLY_WSGI), ("celery", CELERY)], ids=["wsgi", "celery"]
)
def test_an_idle_pool_process_that_is_forked_during_the_call_at_startup_loads_the_model(operator, name, integration):
    push = without_callback_wait(operator).push("stt", {"model": "base"}, force=True)
    hold("base")
    with run_server(name, HEAD + "model = Stt().model\n" + integration, operator):
        (pool_process,) = children()
        wait_until(lambda: len(operator.follow_push("stt", push.epoch).running) == 2, TIMEOUT_S)
        release("base")
        wait_until(lambda: not operator.follow_push("stt", push.epoch).running, TIMEOUT_S)
        assert loaded(pool_process) == ["base"]


def test_a_pool_process_that_is_forked_during_a_load_loads_the_new_model(operator, server):
    (first,) = children()
    hold("base")
    push = without_callback_wait(operator).push("stt", {"model": "base"}, timeout_s=TIMEOUT_S)
    os.kill(first, signal.SIGKILL)
    wait_until(lambda: len(children()) == 2, TIMEOUT_S)
    (replacement,) = children() - {first}
    wait_until(lambda: f"{replacement} base" in Path("calls").read_text(), TIMEOUT_S)
    wait_until(lambda: len(operator.follow_push("stt", push.epoch).running) == 2, TIMEOUT_S)
    release("base")
    wait_until(lambda: not operator.follow_push("stt", push.epoch).running, TIMEOUT_S)
    assert loaded(replacement) == ["base"]


def test_a_pool_process_that_is_forked_after_a_failed_load_reports_it(operator, server):
    (first,) = children()
    damage("cut")
    push = without_callback_wait(operator).push("stt", {"model": "cut"}, timeout_s=TIMEOUT_S)
    wait_until(lambda: len(operator.follow_push("stt", push.epoch).failed) == 2, TIMEOUT_S)
    runs = {worker.status.run for worker in operator.workers("stt")}
    os.kill(first, signal.SIGKILL)

    def failures_of_the_replacement():
        statuses = [worker.status for worker in operator.workers("stt") if worker.status.run not in runs]
        return [failure.epoch for status in statuses if status.problems for failure in status.failed]

    wait_until(lambda: failures_of_the_replacement() == [push.epoch], TIMEOUT_S)


def test_importing_the_hooks_outside_gunicorn_makes_no_pool():
    program = (
        "import tars_settings.integrations.gunicorn\n"
        "from tars_settings.live.callbacks.pool_forks import is_gunicorn_thread\n"
        "print(is_gunicorn_thread.get())"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "False\n"


def check_that_helpers_do_not_repeat_the_call(operator):
    (pool_process,) = children()
    hold("forks")
    without_callback_wait(operator).push("stt", {"model": "forks"}, timeout_s=TIMEOUT_S)
    wait_until(lambda: has_begun("forks") and online_count(operator) == 1 + len(children()) >= 4, TIMEOUT_S)
    release("forks")
    helpers = children() - {pool_process}
    without_callback_wait(operator).push("stt", {"model": "base"}, timeout_s=TIMEOUT_S)
    wait_until(lambda: all(map(loaded, helpers)), TIMEOUT_S)
    assert {tuple(loaded(helper)) for helper in helpers} == {("base",)}


def test_a_process_that_the_callback_starts_does_not_repeat_the_call(operator, server):
    check_that_helpers_do_not_repeat_the_call(operator)


def test_a_process_that_the_callback_starts_does_not_repeat_it_if_threads_inherit_the_context(operator, monkeypatch):
    # This is the default of free-threaded builds. The callback's thread then looks like gunicorn's own.
    monkeypatch.setenv("PYTHON_THREAD_INHERIT_CONTEXT", "1")
    with run_server("gunicorn", HEAD + WSGI, operator):
        check_that_helpers_do_not_repeat_the_call(operator)


def test_a_process_that_a_first_load_starts_does_not_repeat_the_call_of_another_callback(operator):
    # A first load runs in the thread that also forks gunicorn's pool.
    hold("base")
    with run_server("gunicorn", HEAD + FORKING_FIRST_LOAD, operator, wait_for_pool=False):
        wait_until(Path("subscribed").exists, TIMEOUT_S)
        without_callback_wait(operator).push("stt", {"model": "base"}, force=True)
        wait_until(lambda: online_count(operator) == 1 + len(children()) == 3, TIMEOUT_S)
        helper = int(Path("helper").read_text())
        (pool_process,) = children() - {helper}
        release("base")
        wait_until(lambda: loaded(pool_process) == ["base"], TIMEOUT_S)
        without_callback_wait(operator).push("stt", {"model": "small"}, timeout_s=TIMEOUT_S)
        wait_until(lambda: "small" in loaded(helper), TIMEOUT_S)
        assert loaded(helper) == ["small"]

"""Several processes of one service, and forked processes (cases W3, W5 and W9)."""

import os
import random
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.connection import client
from tests.support.brokers import Mosquitto, Scheme
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.processes import fork
from tests.support.runtimes import change_runtime
from tests.support.waiting import wait_for_worker, wait_until

ROOT = Path(__file__).parents[3]
FOREVER_S = 3600
LOST = "the connection was lost"


class WebSettings(Settings, service="web"):
    volume: int = 5


@pytest.mark.parametrize("rounds", [1, pytest.param(5, marks=pytest.mark.release)])
@pytest.mark.parametrize("scheme", ["mqtt", "mqtts"])
def test_children_that_are_forked_at_any_moment_follow_the_fleet(
    scheme: Scheme, rounds: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Mosquitto(scheme) as broker:
        fleet = BrokerFleet(broker, tmp_path)
        for name, value in fleet.environment().items():
            monkeypatch.setenv(name, value)
        for volume in range(10, 10 + rounds):
            with join(WebSettings) as live:
                children = []
                for _ in range(20):
                    time.sleep(random.expovariate(1000))
                    children.append(fork(lambda: wait_until(lambda: live.current.volume == volume, 60)))  # noqa: B023
                with fleet.operator() as operator:
                    operator.push("web", {"volume": volume}, force=True)
                assert {os.waitpid(child, 0)[1] for child in children} == {0}


def test_forking_does_not_wait_for_a_broker_that_hangs(fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "CONNECT_TIMEOUT_S", FOREVER_S)
    monkeypatch.setattr("tars_settings.connection.fork.MAX_WORK_S", FOREVER_S)
    fleet.broker.pause()
    with join(WebSettings) as live:
        child = fork(lambda: wait_until(live.wait_until_ready))
        fleet.broker.resume()
        assert os.waitpid(child, 0)[1] == 0


def test_all_processes_of_a_service_come_back_on_the_newest_values_after_a_power_cut(
    fleet: BrokerFleet, operator: Fleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    workers = [start_worker(WebSettings) for _ in range(4)]
    wait_until(lambda: len(operator.workers("web")) == 4)
    assert len(operator.push("web", {"volume": 6}).applied) == 4
    wait_until(lambda: WebSettings().volume == 6)  # It is on the disk.
    for process in (*workers, fleet.broker):
        process.kill()
    for worker in [start_worker(WebSettings) for _ in range(4)]:
        assert worker.state.settings == {"volume": 6}


def test_each_process_of_a_service_is_counted(operator: Fleet, start_worker: Callable[..., WorkerProcess]) -> None:
    def names() -> list[tuple[str, bool]]:
        return [(worker.process, worker.is_online) for worker in operator.workers("web")]

    workers = []
    for number in (1, 2, 3):
        workers.append(start_worker(WebSettings))
        wait_until(lambda number=number: len(names()) == number)
    first, second, third = workers
    assert names() == [("pi-3", True), ("pi-3~2", True), ("pi-3~3", True)]
    third.kill()
    wait_until(lambda: names() == [("pi-3", True), ("pi-3~2", True)])
    start_worker(WebSettings)
    wait_until(lambda: ("pi-3~3", True) in names())
    first.stop()
    wait_until(lambda: [is_online for _, is_online in names()] == [True, True])  # One soon takes the first name.
    assert operator.push("web", {"volume": 6}).offline == ()
    second.stop()
    wait_until(lambda: [is_online for _, is_online in names()] == [True])


def test_only_the_first_process_of_a_service_stays_in_the_list_if_all_are_killed(
    operator: Fleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    """`multiprocessing` kills the processes of a pool, however they were started."""
    workers = [start_worker(WebSettings) for _ in range(3)]
    wait_until(lambda: len(operator.workers("web")) == 3)
    for worker in workers:
        worker.kill()
    wait_until(lambda: [(w.process, w.status.problems) for w in operator.workers("web")] == [("pi-3", (LOST,))])


def test_a_second_machine_with_the_same_name_is_reported_until_it_ends(
    operator: Fleet, start_worker: Callable[..., WorkerProcess], tmp_path: Path
) -> None:
    first = start_worker(WebSettings)
    wait_until(operator.workers)
    second = start_worker(WebSettings, TARS_SETTINGS_STATE_DIR=str(tmp_path / "copy"))
    for worker in first, second:
        wait_until(lambda worker=worker: "another host is also named pi-3" in str(worker.state.status.problems))
    second.kill()
    wait_until(lambda: first.state.status.problems == ())
    wait_until(lambda: [worker.status.state for worker in operator.workers()] == ["ready"])


def test_a_worker_replaces_an_old_status_of_its_own_that_a_bridge_returns(
    fleet: BrokerFleet, operator: Fleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    worker = start_worker(WebSettings)
    wait_until(operator.workers)
    topic = "system/config/web/_status/pi-3"
    old_status = fleet.broker.retained(topic)[topic]
    operator.push("web", {"volume": 6})
    fleet.broker.publish(topic, old_status)
    wait_until(
        lambda: operator.is_up_to_date(operator.workers()[0]) and fleet.broker.retained(topic)[topic] != old_status
    )
    assert worker.state.status.problems == ()


def test_a_process_gets_another_name_if_its_state_directory_was_deleted_and_a_second_one_starts(
    fleet: BrokerFleet, operator: Fleet, start_worker: Callable[..., WorkerProcess], tmp_path: Path
) -> None:
    start_worker(WebSettings)
    wait_until(operator.workers)
    fleet.state_dir().rename(tmp_path / "deleted")  # at once: the worker can write to it at any moment
    shutil.rmtree(tmp_path / "deleted")
    start_worker(WebSettings)
    wait_until(lambda: [w.process for w in operator.workers() if w.is_online] == ["pi-3", "pi-3~2"])


def test_a_service_that_has_ended_leaves_one_status(
    operator: Fleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    workers = [start_worker(WebSettings) for _ in range(3)]
    wait_until(lambda: len(operator.workers("web")) == 3)
    for worker in workers:
        worker.stop()
    wait_until(lambda: [(worker.process, worker.is_online) for worker in operator.workers("web")] == [("pi-3", False)])


RECORD_IMPORTS = """
import sys, threading
from tars_settings import Settings, join

class WebSettings(Settings, service="web"):
    volume: int = 5

class Recorder:
    def find_spec(self, name, path=None, target=None):
        if threading.current_thread().name == "tars-settings":
            print(name)

sys.meta_path.insert(0, Recorder())
with join(WebSettings) as live:
    assert live.wait_until_ready(30)
assert WebSettings().volume == 6, "the thread has saved the value"
"""


@pytest.mark.new_interpreter
def test_the_thread_of_a_worker_imports_nothing(operator: Fleet) -> None:
    """On a memory card, an import takes seconds. A process that forks meanwhile waits for it."""
    operator.push("web", {"volume": 6}, force=True)
    program = subprocess.run([sys.executable, "-c", RECORD_IMPORTS], capture_output=True, text=True, check=True)
    assert program.stdout == ""


SLOW_IMPORT = """
import os, sys, threading, time
from pydantic import field_validator
from tars_settings import Settings, join
from tars_settings.connection import fork

class WebSettings(Settings, service="web"):
    volume: int = 5

    @field_validator("volume")
    @classmethod
    def check(cls, volume):
        if volume == 6:
            import colorsys
        return volume

fork.TIMEOUT_S, fork.MAX_WORK_S, is_importing = 0.1, float(sys.argv[1]), threading.Event()

class MemoryCard:
    def find_spec(self, name, path=None, target=None):
        if name == "colorsys":
            is_importing.set()
            time.sleep(1)

sys.meta_path.insert(0, MemoryCard())
live = join(WebSettings).start()
is_importing.wait()
if child := os.fork():
    sys.stdin.read()  # The child can exit before this process has sent its response, which `os._exit` would discard.
    os._exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
assert live.wait_until_ready(30)
if not fork.MAX_WORK_S:
    time.sleep(60)
import colorsys
assert colorsys.rgb_to_hsv
os._exit(0)
"""


@pytest.mark.new_interpreter
def test_a_process_forks_when_a_validator_has_imported_all_of_a_module(operator: Fleet) -> None:
    operator.push("web", {"volume": 6}, force=True)
    subprocess.run([sys.executable, "-c", SLOW_IMPORT, "30"], stdin=subprocess.DEVNULL, check=True)


@pytest.mark.new_interpreter
def test_a_process_forks_when_a_question_is_answered(operator: Fleet) -> None:
    with subprocess.Popen([sys.executable, "-c", SLOW_IMPORT, "30"], stdin=subprocess.PIPE) as process:
        wait_for_worker(operator, "web")
        assert operator.check("web", {"volume": 6}) == (), "the worker has responded"
        process.communicate(timeout=30)
    assert process.returncode == 0


def test_a_child_answers_questions_although_its_parent_has_not_answered_one(operator: Fleet) -> None:
    command = [sys.executable, "-c", SLOW_IMPORT, "0"]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            wait_for_worker(operator, "web")
            operator.check("web", {"volume": 6})
            wait_until(lambda: "web@pi-3~2" in operator.ask(operator.workers("web")))
        finally:
            os.killpg(process.pid, signal.SIGKILL)


BLOCKED_VALIDATOR = """
import os, sys, threading
from pydantic import field_validator
from tars_settings import Settings, join
from tars_settings.connection import fork
from tars_settings.live.reports.query_responder import Responder
from tests.support.waiting import wait_until
from tests.support.worker_internals import reconnect

is_validating, has_validated = threading.Event(), threading.Event()
awaited_threads, join_thread = set(), threading.Thread.join

def record_join(thread, timeout=None):
    awaited_threads.add(thread)
    join_thread(thread, timeout)

def block_until_awaited():
    wait_until(lambda: threading.current_thread() in awaited_threads)

class WebSettings(Settings, service="web"):
    volume: int = 5

    @field_validator("volume")
    @classmethod
    def check(cls, volume):
        if volume == 6:
            is_validating.set()
            block_until_awaited()
            has_validated.set()
        return volume

def fork_and_report():
    if os.fork() == 0:
        print("validated" if has_validated.is_set() else "forked inside the validator", flush=True)
        os._exit(0)
    os.wait()
    sys.stdin.read()

threading.Thread.join = record_join
"""
QUERY_IN_LAST_STEP = """
has_query, answer = threading.Event(), Responder.answer

def answer_once_the_fork_waits(responder, *arguments):
    if responder.pending:
        has_query.set()
        block_until_awaited()
    answer(responder, *arguments)

Responder.answer = answer_once_the_fork_waits
with join(WebSettings):
    assert has_query.wait(30)
    fork_and_report()
"""
RECONNECTING = """
fork.TIMEOUT_S = 0
with join(WebSettings) as live:
    assert is_validating.wait(30)
    print("validating", flush=True)
    input()
    reconnect(live)
    fork_and_report()
"""


def start_with_blocked_validator(program: str) -> subprocess.Popen[str]:
    """Start a worker whose validator accepts a volume of 6 only once another thread waits for it."""
    command = [sys.executable, "-c", BLOCKED_VALIDATOR + program]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=ROOT)


def test_a_fork_waits_for_a_query_that_arrives_just_before_it(operator: Fleet) -> None:
    with start_with_blocked_validator(QUERY_IN_LAST_STEP) as process:
        wait_for_worker(operator, "web")
        unvalidated = operator.check("web", {"volume": 6})
        assert process.communicate(timeout=30)[0] == "validated\n"
    assert unvalidated == ()


def test_a_fork_waits_for_a_query_although_the_worker_is_reconnecting(fleet: BrokerFleet, operator: Fleet) -> None:
    with start_with_blocked_validator(RECONNECTING) as process:
        wait_for_worker(operator, "web")
        change_runtime(operator, query_timeout_s=0.0, preflight_timeout_s=0.0)  # No response comes before the fork.
        operator.check("web", {"volume": 6})
        assert process.stdout.readline() == "validating\n"
        fleet.broker.pause()
        output, _ = process.communicate("the broker hangs\n", timeout=30)
        fleet.broker.resume()
    assert output == "validated\n"


SCRIPT = """
import multiprocessing, tars_settings

class WebSettings(tars_settings.Settings, service="web"):
    volume: int = 5

live = tars_settings.join(WebSettings).start()
assert live.wait_until_ready(30)
child = multiprocessing.get_context("fork").Process(target=live.wait_until_ready)
child.start()
child.join()
print(live.current.volume)
"""


def test_a_script_that_never_leaves_the_fleet_ends_in_order(operator: Fleet) -> None:
    operator.push("web", {"volume": 6}, force=True)
    script = subprocess.run([sys.executable, "-W", "error", "-c", SCRIPT], capture_output=True, text=True, check=True)
    assert (script.stdout, script.stderr) == ("6\n", "")
    wait_until(
        lambda: [(w.process, w.is_online, w.status.problems) for w in operator.workers()] == [("pi-3", False, ())]
    )
    assert WebSettings().volume == 6, "the value is on the disk"

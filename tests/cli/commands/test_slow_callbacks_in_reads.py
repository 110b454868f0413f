"""`status`, `get` and `explain` name a callback that is running or has failed."""

import os
from collections.abc import Callable, Iterator
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from tars_settings import Fleet, Settings
from tars_settings.fleet.modes import without_callback_wait
from tars_settings.protocol.status import Refusal, Status
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, invent_worker
from tests.support.invented_reports import report_as
from tests.support.runtimes import SetRuntime
from tests.support.speech_worker import Loader, Speech
from tests.support.waiting import wait_until

CALLBACK = "callback Loader.swap_model"
RUNNING = f"An older value may be in use on stt@board: {CALLBACK} is still running.\n"
FAILED = f"An older value may be in use on stt@board: {CALLBACK} raised OSError.\n"
READS = [(command, scope, "model") for command in ("get", "explain") for scope in ("stt", "stt@board")]

Join = Callable[..., Any]


class Board:
    """The worker `stt@board` in the group `lab`, and an operator whose pushes do not wait for its loads."""

    def __init__(self, loader: Loader, fleet: Fleet) -> None:
        self.loader = loader
        self.fleet = fleet

    def wait_for(self, state: str, scope: str, epoch: int) -> None:
        """Wait until the worker lists a push as `running` or `failed`."""

        def is_listed() -> bool:
            (worker,) = self.fleet.workers("stt@board")
            return any((call.scope, call.epoch) == (scope, epoch) for call in getattr(worker.status, state))

        wait_until(is_listed)

    def begin_load(self, scope: str, values: dict[str, Any], **options: Any) -> int:
        epoch = self.fleet.push(scope, values, **options).epoch
        self.wait_for("running", scope, epoch)
        return epoch

    def fail_load(self, scope: str, values: dict[str, Any], **options: Any) -> None:
        epoch = self.begin_load(scope, values, **options)
        self.loader.fail()
        self.wait_for("failed", scope, epoch)

    def finish_load(self) -> None:
        self.loader.succeed()
        wait_until(lambda: not any(it.status.running or it.status.problems for it in self.fleet.workers("stt")))


@pytest.fixture
def board(ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime) -> Iterator[Board]:
    set_runtime(broker.url, callback_wait_s=0.05)
    loader = Loader(join("board", Speech, TARS_SETTINGS_GROUPS="lab"))
    with patch.dict(os.environ, ann.environment):
        fleet = Fleet()
    with fleet:
        yield Board(loader, without_callback_wait(fleet))
    loader.stop_holding()


def warnings_of(ann: Person, *words: str) -> str:
    result = ann.run(*words)
    assert result.exit_code == 0, result.output
    return "".join(line for line in result.stderr.splitlines(keepends=True) if "callback" in line)


def test_a_load_is_named_until_it_has_succeeded(ann: Person, board: Board) -> None:
    board.begin_load("stt", {"model": "base"})
    assert board.loader.model == "tiny"
    assert f"is still running {CALLBACK}" in ann.type("status")
    assert [warnings_of(ann, *words) for words in READS] == [RUNNING] * 4
    assert warnings_of(ann, "explain", "stt@board") == RUNNING
    assert ann.run("get", "stt", "model").stdout == "base\n"
    assert warnings_of(ann, "get", "stt", "beam") == ""

    board.finish_load()
    assert board.loader.model == "base"
    assert all("callback" not in ann.type(*words) for words in [("status",), *READS])


def test_a_failure_is_named_until_its_value_is_replaced(ann: Person, board: Board) -> None:
    board.fail_load("stt", {"model": "cut"})
    assert board.loader.model == "tiny"
    assert [warnings_of(ann, *words) for words in READS] == [FAILED] * 4
    assert warnings_of(ann, "get", "stt", "beam") == ""

    board.begin_load("stt", {"model": "base"})
    assert warnings_of(ann, "get", "stt", "model") == RUNNING
    board.finish_load()
    assert warnings_of(ann, "get", "stt", "model") == ""


def test_a_script_sees_what_a_person_sees(ann: Person, board: Board) -> None:
    epoch = board.begin_load("stt", {"model": "cut"})
    (worker,) = ann.read("status")["workers"]
    assert (worker["running"], worker["is_ok"]) == ([CALLBACK], True)
    for scope in ("stt", "stt@board"):
        running = ann.read("explain", scope, "model")["running"]
        assert running == [{"worker": "stt@board", "key": "model", "message": CALLBACK}]
    assert ann.read("get", "stt", "model") == "cut"
    assert warnings_of(ann, "get", "stt", "model", "--json") == RUNNING

    board.loader.fail()
    board.wait_for("failed", "stt", epoch)
    assert "running" not in ann.read("status", exit_code=1)["workers"][0]
    explained = ann.read("explain", "stt", "model")
    assert "running" not in explained
    assert explained["workers"] == [
        {"worker": "stt@board", "note": f"failed during the push: {CALLBACK} raised OSError"}
    ]


@pytest.mark.parametrize("scope", ["_all", "stt@lab", "stt@board"])
def test_a_push_to_any_scope_of_a_worker_counts_for_that_worker(
    ann: Person, join: Join, board: Board, scope: str
) -> None:
    join("desk", Speech)
    board.fleet.refresh()
    board.fail_load(scope, {"model": "cut"})
    for asked in ("_all", "stt", "stt@lab", "stt@board"):
        assert warnings_of(ann, "get", asked, "model") == FAILED
    assert warnings_of(ann, "get", "stt@desk", "model") == ""


def test_a_worker_is_not_named_for_a_setting_of_another_service(ann: Person, join: Join, board: Board) -> None:
    class Speaker(Settings, service="tts"):
        volume: int = 1

    join("hall", Speaker)
    board.fleet.refresh()
    board.begin_load("_all", {"model": "base", "volume": 2})
    assert warnings_of(ann, "get", "_all", "model") == RUNNING
    assert warnings_of(ann, "get", "_all", "volume") == ""


@pytest.mark.parametrize(
    ("values", "concerned", "other"),
    [
        ({"decoder.size": 2}, ["decoder", "decoder.size"], "decoder.language"),
        ({"decoder": {"size": 2}}, ["decoder", "decoder.size"], "decoder.language"),
        ({"voices.de": "cut"}, ["voices", "voices.de"], "voices.en"),
        ({"checkpoint": "cut"}, ["model", "checkpoint"], "beam"),
    ],
    ids=["field", "model", "entry", "old name"],
)
def test_only_the_pushed_part_is_concerned(
    ann: Person, board: Board, values: dict[str, Any], concerned: list[str], other: str
) -> None:
    board.begin_load("stt", {"voices.en": "amy"})
    board.finish_load()
    epoch = board.begin_load("stt", values, force=True)
    assert [warnings_of(ann, "get", "stt", key) for key in (*concerned, other)] == [RUNNING, RUNNING, ""]
    board.loader.fail()
    board.wait_for("failed", "stt", epoch)
    assert [warnings_of(ann, "get", "stt", key) for key in concerned] == [FAILED, FAILED]
    assert warnings_of(ann, "get", "stt", other) == ""


@pytest.mark.parametrize("scope", ["stt", "stt@lab"])
def test_a_failure_is_not_blamed_on_a_later_value(ann: Person, board: Board, scope: str) -> None:
    board.fail_load("stt", {"model": "cut", "beam": 2})
    board.fleet.push(scope, {"beam": 3})  # The callback does not watch it, so the worker still reports the failure.
    assert warnings_of(ann, "get", "stt@board", "beam") == ""
    assert warnings_of(ann, "get", "stt@board", "model") == FAILED


def test_a_failure_outlasts_a_new_revision_of_the_same_value(ann: Person, board: Board) -> None:
    board.fail_load("stt", {"model": "cut"})
    board.fleet.push("stt", {"model": "cut"}, for_s=3600)
    assert board.loader.model == "tiny"
    assert warnings_of(ann, "get", "stt", "model") == FAILED


def test_an_older_worker_reports_only_the_first_revision_of_a_value_that_has_failed(ann: Person, board: Board) -> None:
    epoch = board.begin_load("stt", {"model": "base"})
    board.finish_load()
    board.fleet.push("stt", {"model": "base"}, for_s=3600)
    (worker,) = board.fleet.workers("stt")
    failure = Refusal("stt", epoch, message="callback load raised OSError")
    report_as(board.fleet, "stt", "old", replace(worker.status, failed=(failure,), run="old"))
    board.fleet.refresh()
    assert warnings_of(ann, "get", "stt", "model") == f"An older value may be in use on stt@old: {failure.message}.\n"


@pytest.mark.parametrize("for_s", [0, 3600], ids=["unset", "cancellation"])
def test_a_rollback_can_fail_too(ann: Person, board: Board, for_s: int) -> None:
    pushed = board.begin_load("stt", {"model": "base"}, for_s=for_s)
    board.finish_load()
    epoch = board.fleet.roll_back("stt", pushed).epoch
    board.wait_for("running", "stt", epoch)
    assert warnings_of(ann, "get", "stt", "model") == RUNNING
    board.loader.fail()
    board.wait_for("failed", "stt", epoch)
    assert board.loader.model == "base"
    assert warnings_of(ann, "get", "stt", "model") == FAILED


def test_a_failure_is_not_named_while_the_callback_runs_again_for_the_setting(ann: Person, board: Board) -> None:
    board.fail_load("stt", {"model": "cut"})
    board.begin_load("stt", {"model": "cut", "decoder.size": 2})
    assert warnings_of(ann, "get", "stt", "model") == RUNNING


def test_a_large_fleet_has_one_line_for_a_callback_of_online_workers(ann: Person, broker: Mosquitto) -> None:
    running = (Refusal("stt-worker", 1, message="callback load"),)
    for number in range(25):
        invent_worker(ann.fleet, broker, f"g{number}", Status("ready", running=running if number < 2 else ()))
    invent_worker(ann.fleet, broker, "gone", Status("offline", at=1, running=running))
    lines = [line for line in ann.run("status").stdout.splitlines() if "callback" in line]
    assert lines == ["An older value may be in use on stt-worker@g0, stt-worker@g1: callback load is still running."]

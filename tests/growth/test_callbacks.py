"""Naming the callbacks of a setting takes work in proportion to the workers that report them."""

from collections.abc import Callable
from contextlib import ExitStack

from msgspec.structs import replace

from tars_settings.cli.views.settings import callback_warnings, running_warnings
from tars_settings.fleet.snapshot import find_callbacks
from tars_settings.protocol.status import Refusal
from tars_settings.testing import InMemoryFleet
from tests.growth.lines import assert_linear
from tests.support.invented_reports import report_as
from tests.support.speech_worker import Speech


def test_workers_with_an_override_and_a_failure_each() -> None:
    def prepare(workers: int) -> Callable[[], object]:
        stack.close()
        fleet = stack.enter_context(InMemoryFleet())
        fleet.join(Speech, instance="board")
        epoch = fleet.push("stt", {"model": "cut"}).epoch
        (board,) = fleet.workers("stt")
        for number in range(workers):
            own_epoch = fleet.push(f"stt@g{number}", {"beam": 2}, force=True).epoch
            failed = Refusal("stt", epoch, "callback load", f"callback load raised Error{number}")
            running = Refusal(f"stt@g{number}", own_epoch, message="callback tune")
            report_as(fleet, "stt", f"g{number}", replace(board.status, failed=(failed,), running=(running,)))
        snapshot = fleet.snapshot()

        def warn() -> None:
            callbacks = find_callbacks(snapshot, "stt", ["model", "beam"])
            assert len(list(callback_warnings(snapshot, "stt", callbacks))) == workers + 1
            assert len(list(running_warnings(snapshot, "stt"))) == 1

        return warn

    with ExitStack() as stack:
        assert_linear(prepare, 6)

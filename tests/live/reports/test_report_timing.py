"""How soon workers acknowledge a push, and how much work the acknowledgements cause."""

import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from types import SimpleNamespace

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.connection.runtime import Runtime
from tars_settings.fleet.push import pending
from tars_settings.fleet.push.result import PushResult
from tests.support.invented_reports import acknowledge_as
from tests.support.runtimes import change_runtime
from tests.support.waiting import wait_until


class Api(Settings, service="api"):
    rate: int = 100


def test_the_first_process_on_a_host_does_not_delay_its_report(operator: Fleet) -> None:
    with join(Api) as live:
        wait_until(lambda: [worker.status.state for worker in operator.workers("api")] == ["ready"])
        change_runtime(live, report_delay_s=3600)
        assert operator.push("api", {"rate": 2}, timeout_s=60).applied == ("api@pi-3",)
        assert live.current.rate == 2


def test_further_processes_report_in_turn() -> None:
    first, second, third = (Runtime().delay_of_report_s(turn, 1.0) for turn in range(3))
    assert first == 0 < second < third


def test_reports_do_not_each_cause_a_result(operator: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    names = [f"pi-{number}" for number in range(30)]
    results: list[PushResult] = []
    compute = pending.PendingPush.result

    def report_one_by_one() -> None:
        for name in names:
            acknowledge_as(operator, "api", name)

    report_one_by_one()
    monkeypatch.setattr(pending.PendingPush, "result", lambda push: results.append(compute(push)) or results[-1])
    # Each result appears to take 100 s, as if the fleet were huge.
    monkeypatch.setattr(pending, "time", SimpleNamespace(monotonic=time.monotonic, thread_time=count(0, 100).__next__))
    monkeypatch.setattr(pending, "REPUBLISH_AFTER_S", 60.0)
    with ThreadPoolExecutor(1) as executor:
        push = executor.submit(operator.push, "api", {"rate": 2}, force=True, timeout_s=60)
        wait_until(lambda: results)
        report_one_by_one()
        assert len(push.result().applied) == len(names)
    assert len(results) <= 3

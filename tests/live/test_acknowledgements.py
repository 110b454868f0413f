"""How soon workers acknowledge a push, and how much work the acknowledgements cause."""

from tars_settings import Fleet, Settings, join
from tars_settings.connection.runtime import Runtime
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

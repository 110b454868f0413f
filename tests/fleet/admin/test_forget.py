"""Which workers count as gone, and what forgetting them removes."""

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import ApiSettings, get_worker, other_host, report
from tests.support.virtual_time import VirtualTime


class OlderSettings(Settings, service="api"):
    obsolete: int = 1


class WebSettings(Settings, service="web"):
    port: int = 1


def test_an_online_worker_is_gone_only_if_it_has_missed_a_push_and_ignores_queries() -> None:
    with InMemoryFleet(manual_clock=True) as fleet:
        for instance in ("kitchen", "slow"):
            fleet.join(ApiSettings, instance=instance)
        before = get_worker(fleet, "slow").status
        fleet.push("api", {"rate": 2})
        report(fleet, "current", get_worker(fleet, "kitchen").status)
        report(fleet, "dead", before)
        report(fleet, "old", before, answers=False)
        report(fleet, "stopped", before, state="offline")
        report(fleet, "silent", before, at=before.at - 3600)
        report(fleet, "silent-old", before, at=before.at - 3600, answers=False)
        fleet.advance(11)
        report(fleet, "slow", before)
        virtual_time = VirtualTime(fleet.broker)
        virtual_time.skip_timeouts_of(fleet)
        with virtual_time.installed():
            verdicts = fleet.session.find_gone_workers("api")
        assert {worker.process: (it.name, it.is_removed) for worker, it in verdicts.items()} == {
            "dead": ("UNRESPONSIVE", True),
            "old": ("UNKNOWN", False),
            "slow": ("RESPONSIVE", False),
            **dict.fromkeys(("stopped", "silent", "silent-old"), ("OFFLINE", True)),
        }
        with other_host(fleet, "reader", writer_key=None) as reader:
            assert reader.session.find_gone_workers("api")[get_worker(reader, "dead")].name == "UNKNOWN"


def test_forgetting_removes_unused_schemas_unless_their_whole_service_is_offline(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(OlderSettings, instance="cellar").close()
    tars_fleet.join(WebSettings, instance="attic").close()
    live = tars_fleet.join(ApiSettings, instance="kitchen")
    tars_fleet.forget([get_worker(tars_fleet, "cellar")])
    assert [worker.name for worker in tars_fleet.workers()] == ["api@kitchen", "web@attic"]
    live.close()
    tars_fleet.settle()
    assert {it.info.key for it in tars_fleet.settings("_all")} == {"rate", "burst", "label", "port"}


def test_a_stopped_process_is_omitted_while_its_host_runs_another(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(ApiSettings, instance="kitchen")
    status = get_worker(tars_fleet, "kitchen").status
    report(tars_fleet, "kitchen~2", status, state="offline", problems=("crashed",))
    report(tars_fleet, "kitchen~3", status, at=status.at - 3600)
    report(tars_fleet, "hall", status, state="offline")
    report(tars_fleet, "hall~2", status)
    assert [worker.process for worker in tars_fleet.workers()] == ["hall~2", "kitchen", "kitchen~2", "kitchen~3"]

"""Two bridged mosquitto instances reconverge after a power loss at one site."""

from pathlib import Path

import pytest

from tars_settings import Settings, join
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.runtimes import SetRuntime, SkippingClock
from tests.support.waiting import wait_until

pytestmark = pytest.mark.usefixtures("short_waits")

JOURNALS = "system/config/robot/+"


class RobotSettings(Settings, service="robot"):
    speed: int = 0


def test_the_office_recovers_from_a_power_loss_at_a_bridged_site(
    broker: Mosquitto, fleet: BrokerFleet, set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    office, clock = broker, SkippingClock()
    bridge = ["connection office", f"address 127.0.0.1:{office.port}", "topic system/config/# both 1"]
    with Mosquitto(options=bridge) as site:

        def push(speed: int) -> dict[str, bytes]:
            with fleet.operator() as operator:
                operator.push("robot", {"speed": speed}, force=True)
            wait_until(lambda: site.retained(JOURNALS) == office.retained(JOURNALS))
            return office.retained(JOURNALS)

        monkeypatch.setenv("TARS_SETTINGS_BROKER", site.url)
        set_runtime(site.url, clock=clock)
        old = push(1)
        site.save()
        new = push(2)
        with join(RobotSettings) as live:
            wait_until(lambda: live.current.speed == 2)
            site.kill()
        site.start()
        wait_until(lambda: (office.retained(JOURNALS), site.retained(JOURNALS)) == (old, new))

        with join(RobotSettings) as live:
            wait_until(lambda: live.status.state == "ready")
            clock.skipped_s = 100
            live.set_problem("test", "wakes the worker, which then reads the clock")
            wait_until(lambda: office.retained(JOURNALS) != old)

    monkeypatch.setenv("TARS_SETTINGS_BROKER", office.url)
    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", str(tmp_path / "new-host"))
    with join(RobotSettings) as live:
        assert live.wait_until_ready(30)
        assert live.current.speed == 2

"""Commands say so when one status stands for several hosts, or one service for the whole fleet."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, TtsSettings, Workers, read_status
from tests.support.waiting import wait_until
from tests.support.worker_mishaps import stop_completely

CLASH = "another host is also named pi"


def test_a_push_to_hosts_that_share_a_name_fails_until_one_is_gone(
    ann: Person, workers: Workers, broker: Mosquitto, tmp_path: Path
) -> None:
    first = workers.join("pi")
    clone = workers.start("pi", TARS_SETTINGS_STATE_DIR=str(tmp_path / "clone"))
    wait_until(lambda: all(CLASH in str(live.status.problems) for live in (first, clone)))
    result = ann.run("push", "stt-worker", "silence_s=2")
    assert result.exit_code == 1
    assert "0 of 1" in result.output
    assert CLASH in result.output
    assert "roll" not in result.output

    broker.kill()
    stop_completely(clone)
    broker.start()
    wait_until(lambda: read_status(ann.fleet, broker, "stt-worker", "pi").state == "ready")
    assert ann.read("push", "stt-worker", "silence_s=3")["applied"] == ["stt-worker@pi"]


def test_status_with_a_per_service_key_says_that_it_is_partial(
    ann: Person, join: Callable[..., Any], tmp_path: Path
) -> None:
    join("kitchen")
    join("hall", TtsSettings)
    ben = Person("ben", tmp_path, ann.read("keys", "worker", "stt-worker")["environment"])
    assert "other services are not shown" in ben.type("status")
    assert "tars_settings_view_is_partial{} 1" in ben.type("status", "--prometheus")
    assert ben.read("status")["is_partial"] is True
    assert ben.read("status", "stt-worker")["is_partial"] is ann.read("status")["is_partial"] is False

"""The Home Assistant example announces ranges that hold their values, and says when a push was not applied."""

import json
import subprocess
import sys

import pytest
from pydantic import Field

from tars_settings import Settings, join
from tests.docs.reader import DOCS
from tests.support.waiting import wait_for_worker, wait_until

DEVICE = "tars-settings/stt-worker"


class Stt(Settings, service="stt-worker"):
    vad_threshold: float = 4_000_000
    log_level: int = Field(400_000_000, ge=300_000_000)


@pytest.fixture
def live(operator):
    with join(Stt) as live:
        wait_for_worker(operator, "stt-worker")
        yield live


@pytest.fixture
def example(fleet, broker, live, monkeypatch):
    monkeypatch.setenv("TARS_SETTINGS_WRITER_KEY", str(fleet.writers[0]))
    source = (DOCS / "examples/home_assistant.py").read_text().replace("mqtt://localhost:1883", broker.url)
    with subprocess.Popen([sys.executable, "-u", "-c", source], stdout=subprocess.PIPE, text=True) as process:
        try:
            wait_until(lambda: broker.retained(DEVICE) == {DEVICE: b"online"})
            yield process
        finally:
            process.kill()


def test_the_range_of_a_control_holds_a_large_value(broker, live, example):
    controls = [json.loads(message) for message in broker.retained("homeassistant/#").values()]
    assert len(controls) == 2
    for control in controls:
        assert control["min"] <= getattr(live.current, control["name"]) <= control["max"]


def test_a_push_that_no_worker_has_applied_is_printed(broker, live, example):
    live.on_change(lambda change: 1 / change.new.vad_threshold)
    broker.publish(f"{DEVICE}/vad_threshold/set", b"0", retain=False)
    assert example.stdout.readline().startswith("0 of 1 worker applied it")

"""The example of the specification that follows a live fleet, in another language."""

import json
import os
import signal
import subprocess
from pathlib import Path

from tars_settings import Fleet
from tests.support.fleets import BrokerFleet
from tests.support.programs import find_program

SCRIPT = Path(__file__).parents[2] / "docs" / "javascript" / "follow.mjs"
CLOCK = """
const now = Date.now
process.on('SIGUSR2', () => { Date.now = () => now() + 3600 * 1000 })
"""
"""Lets a signal advance the program's clock by an hour."""


def test_a_program_in_javascript_follows_the_fleet(fleet: BrokerFleet, operator: Fleet, tmp_path: Path) -> None:
    (tmp_path / "clock.cjs").write_text(CLOCK)
    variables = os.environ | fleet.environment() | {"TARS_SETTINGS_GROUPS": "berlin"}
    command = [find_program("node"), "--require", tmp_path / "clock.cjs", SCRIPT, "stt-worker"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=variables) as program:
        try:
            assert program.stdout
            for scope, values, settings in (
                ("_all", {"volume": 1}, {"volume": 1}),
                ("stt-worker", {"audio.gain": 2}, {"volume": 1, "audio": {"gain": 2}}),
                ("stt-worker@berlin", {"volume": 3}, {"volume": 3, "audio": {"gain": 2}}),
            ):
                operator.push(scope, values, force=True)
                while (seen := json.loads(next(program.stdout))) == {}:  # before the first push
                    pass
                assert seen == settings
            (topic,) = (topic for topic in fleet.broker.retained() if "@berlin" in topic)
            for damage in (b"damage", b""):
                fleet.broker.publish(topic, damage)
            operator.push("stt-worker", {"silence_s": 4}, force=True)
            assert json.loads(next(program.stdout)) == {"volume": 3, "audio": {"gain": 2}, "silence_s": 4}
            operator.push("stt-worker", {"silence_s": 5}, force=True, for_s=1800)
            assert json.loads(next(program.stdout))["silence_s"] == 5
            program.send_signal(signal.SIGUSR2)
            assert json.loads(next(program.stdout))["silence_s"] == 4
        finally:
            program.kill()

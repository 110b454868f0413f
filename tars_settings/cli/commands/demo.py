"""`demo`: a scripted scenario with five workers, an attacker and an in-memory broker."""

import os
import shutil
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import msgspec
from msgspec.structs import replace
from pydantic import Field

from tars_settings.cli.command import command
from tars_settings.cli.output import Result, is_interactive
from tars_settings.cli.pushing import report
from tars_settings.live.live import Live, join
from tars_settings.protocol.crypto import Cipher, Signer
from tars_settings.protocol.events import Publish
from tars_settings.protocol.lines import sign_line
from tars_settings.protocol.names import Topics
from tars_settings.settings.model import Settings
from tars_settings.testing.fleet import InMemoryFleet

TIMEOUT_S = 20.0
SERVICE = "stt-worker"


class SttSettings(Settings, service=SERVICE, env_prefix="DEMO_"):
    """Speech to text."""

    vad_threshold: float = Field(default=0.5, ge=0, le=1, description="Speech probability that opens the gate")


class OldSttSettings(SttSettings, service=SERVICE):
    """An older version of the same service, with a tighter constraint."""

    vad_threshold: float = Field(default=0.5, ge=0, le=0.8, description="Speech probability that opens the gate")


@command("demo", example="tars-settings demo")
def demo() -> Iterator[Result]:
    """Play the demo scenario, pausing between steps on a terminal."""
    for result in play():
        yield result
        if is_interactive():
            time.sleep(1)  # Give the viewer time to read.


def play() -> Iterator[Result]:
    """Run the scenario, and yield each step's output."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="tars-settings-demo-")))
        fleet = stack.enter_context(InMemoryFleet())
        workers: dict[str, Live[SttSettings]] = {}

        def start_worker(name: str, model: type[SttSettings] = SttSettings) -> None:
            """Start a worker with its own name and state directory, as if on a separate host."""
            own = {"TARS_SETTINGS_INSTANCE": name, "TARS_SETTINGS_STATE_DIR": str(directory / name)}
            with patch.dict(os.environ, own):
                workers[name] = stack.enter_context(join(model))
            workers[name].wait_until_ready(TIMEOUT_S)

        yield _say("Five workers join a new fleet. They recognise speech in five rooms.")
        for name in ("kitchen", "hall", "office", "garage"):
            start_worker(name)
        start_worker("attic", OldSttSettings)
        yield _show(workers, 0.5)

        yield _say("You change a setting. All workers follow at once.", "push stt-worker vad_threshold=0.6")
        yield report(fleet.push(SERVICE, {"vad_threshold": 0.6}))
        yield _show(workers, 0.6)

        yield _say("The worker in the attic has an older release.", "push stt-worker vad_threshold=0.9 --force")
        yield replace(report(fleet.push(SERVICE, {"vad_threshold": 0.9}, force=True)), exit_code=0)
        yield _say("So you take the push back.", "rollback stt-worker")
        yield report(fleet.roll_back(SERVICE))
        yield _show(workers, 0.6)

        yield _say("A worker is hacked. It can read the settings, and sends 0.1 in your name.")
        _forge(fleet, 0.1)
        yield _show(workers, 0.6)
        yield _say("Nothing changes, because your signature is missing.")

        yield _say("The broker crashes and forgets everything. Then a sixth worker joins.")
        fleet.broker.crash()
        start_worker("cellar")
        yield _show(workers, 0.6)
        yield _say("The others gave the broker its messages back.")
        yield _say("Now create your own fleet. It needs an MQTT broker:", "init mqtt://localhost:1883")


def _say(text: str, command: str = "") -> Result:
    typed = [f"$ {_program()} {command}"] if command else []
    return Result({"text": text, "command": command}, ["", text, *typed])


def _program() -> str:
    """Return the program name to show in commands, or its path if it is not on PATH."""
    name, path = "tars-settings", sys.argv[0]
    return path if path.endswith(name) and not shutil.which(name) else name


def _show(workers: Mapping[str, Live[SttSettings]], expected: float) -> Result:
    """Wait for all workers to reach the expected value, and report their values. Exits with 1 on a timeout."""
    is_expected = _wait_until(lambda: {worker.current.vad_threshold for worker in workers.values()} == {expected})
    values = {name: worker.current.vad_threshold for name, worker in workers.items()}
    text = "   ".join(f"{name} {value}" for name, value in values.items())
    return Result(values, [text], exit_code=0 if is_expected else 1)


def _forge(fleet: InMemoryFleet, value: float) -> None:
    """Publish a journal signed with an unauthorised key, and wait until the workers have repaired it."""
    config = fleet.config
    assert config.fleet_key
    assert config.writer_key
    topics, delta = Topics(config.prefix), {"epoch": 99, "at": int(time.time()), "set": {"vad_threshold": value}}
    body = msgspec.json.encode({"scope": SERVICE, "trust": 1, "complete_since": 0, "deltas": [delta]})
    line = sign_line("journal", config.fleet_key.fleet_id, body, [Signer(os.urandom(32))])
    topic = topics.journal(SERVICE, config.writer_key.key_id)
    forgery = Cipher(config.fleet_key, topics).encrypt(topic, line.text)
    fleet.broker.publish(Publish(topic, forgery))
    _wait_until(lambda: fleet.broker.retained[topic] != forgery)


def _wait_until(condition: Callable[[], bool]) -> bool:
    end_s = time.monotonic() + TIMEOUT_S
    while not condition() and time.monotonic() < end_s:
        time.sleep(0.01)
    return condition()

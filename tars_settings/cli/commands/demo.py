"""`demo`: runs the example voice assistant on an in-memory fleet, as a scripted scenario or with the web UI."""

import os
import shutil
import sys
import time
from collections.abc import Callable, Iterator

import msgspec
from msgspec.structs import replace
from pydantic import Field

from tars_settings.cli.command import command, option
from tars_settings.cli.pushing import report
from tars_settings.cli.terminal.output import Result, is_interactive
from tars_settings.cli.usage import UsageError
from tars_settings.live.live import Live
from tars_settings.protocol.crypto import Cipher, Signer
from tars_settings.protocol.events import Publish
from tars_settings.protocol.lines import sign_line
from tars_settings.protocol.names import Topics
from tars_settings.testing.fleet import InMemoryFleet
from tars_settings.testing.voice_assistant import SERVICES, SttSettings

TIMEOUT_S = 20.0
SERVICE = "stt-worker"
ROOMS = ("kitchen", "hall", "office", "garage")

Workers = dict[str, Live[SttSettings]]
"""The speech-to-text workers by host."""


class OldSttSettings(SttSettings, service=SERVICE):
    """An older version of the same service, with a tighter constraint."""

    vad_threshold: float = Field(
        default=0.5, ge=0, le=0.8, description=SttSettings.model_fields["vad_threshold"].description
    )


@command("demo", example="tars-settings demo --ui")
@option("--ui", is_flag=True, help="Serve the web UI on the demo fleet instead of playing the scenario.")
@option("--browser/--no-browser", default=True, help="With --ui, open the web UI in a browser. [default: --browser]")
def demo(ui: bool, browser: bool) -> Iterator[Result]:
    """Serve the web UI until interrupted, or play the scenario, pausing between steps on a terminal."""
    if ui:
        from tars_settings.ui.server import serve  # Requires the `ui` extra.

        with InMemoryFleet() as fleet:
            start_assistant(fleet)
            push_sample_changes(fleet)
            serve(fleet, open_browser=browser)
        return
    if not browser:
        raise UsageError("'--no-browser' requires '--ui'")
    for result in play():
        yield result
        if is_interactive():
            time.sleep(1)  # Give the viewer time to read.


def start_assistant(fleet: InMemoryFleet) -> Workers:
    """Start a speech-to-text worker in each of five rooms, and the other services on the host `server`."""
    for model in SERVICES:
        if model is not SttSettings:
            fleet.join(model, instance="server")
    workers = {room: fleet.join(SttSettings, instance=room) for room in ROOMS}
    workers["attic"] = fleet.join(OldSttSettings, instance="attic")
    return workers


def push_sample_changes(fleet: InMemoryFleet) -> None:
    """Give the web UI a change history, a secret and two overrides to show."""
    fleet.push("wake-word", {"phrases": ["hey tars", "computer"]}, reason="Guests forget the first phrase")
    fleet.push("llm-worker", {"api_key": "not-a-real-key"}, reason="The endpoint now requires authentication")
    fleet.push(SERVICE, {"silence": "PT2S", "microphone.gain": 1.4}, reason="Quiet speakers were cut off")
    fleet.push(f"{SERVICE}@garage", {"microphone.gain": 2.5}, reason="Distant microphone")
    fleet.push(f"{SERVICE}@kitchen", {"vad_threshold": 0.7}, reason="Loud dishwasher")


def play() -> Iterator[Result]:
    """Run the scenario, and yield each step's output."""
    with InMemoryFleet() as fleet:
        yield _say("A voice assistant starts its six services on an in-memory broker.")
        workers = start_assistant(fleet)
        services = sorted(fleet.services())
        yield Result(services, ["   ".join(services)])
        yield _say("Speech-to-text runs in five rooms. Each worker starts with the default vad_threshold.")
        yield _show(workers, 0.5)

        yield _say("Push a new value. The workers apply it without a restart.", "push stt-worker vad_threshold=0.6")
        yield report(fleet.push(SERVICE, {"vad_threshold": 0.6}))
        yield _show(workers, 0.6)

        yield _say(
            "The attic runs an older version that allows at most 0.8. Force 0.9, and that worker rejects it.",
            "push stt-worker vad_threshold=0.9 --force",
        )
        yield replace(report(fleet.push(SERVICE, {"vad_threshold": 0.9}, force=True)), exit_code=0)
        yield _say("Roll back the change.", "rollback stt-worker")
        yield report(fleet.roll_back(SERVICE))
        yield _show(workers, 0.6)

        yield _say("An attacker compromises a worker and uses its fleet key to publish 0.1 in your name.")
        _forge(fleet, 0.1)
        yield _show(workers, 0.6)
        yield _say("The workers ignore the change, because it is not signed by an authorised operator.")

        yield _say("The broker crashes and loses all its data. Then a new worker starts in the cellar.")
        fleet.broker.crash()
        workers["cellar"] = fleet.join(SttSettings, instance="cellar")
        yield _show(workers, 0.6)
        yield _say("It receives the current value, because the running workers republished the lost messages.")
        yield _say("To explore this fleet in the web UI:", "demo --ui")
        yield _say("To create your own fleet, start an MQTT broker and run:", "init mqtt://localhost:1883")


def _say(text: str, command: str = "") -> Result:
    typed = [f"$ {_program()} {command}"] if command else []
    return Result({"text": text, "command": command}, ["", text, *typed])


def _program() -> str:
    """Return the program name to show in commands, or its path if it is not on PATH."""
    name, path = "tars-settings", sys.argv[0]
    return path if path.endswith(name) and not shutil.which(name) else name


def _show(workers: Workers, expected: float) -> Result:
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

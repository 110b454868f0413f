"""`demo`: runs the example voice assistant on an in-memory fleet, as a scripted scenario or with the web UI."""

import dataclasses
import os
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from unittest.mock import patch

import msgspec
from msgspec.structs import replace
from pydantic import Field

from tars_settings.cli.command import command, option
from tars_settings.cli.pushing import plan_changes, report
from tars_settings.cli.rollout import run_rollout
from tars_settings.cli.terminal.output import Result, is_interactive
from tars_settings.cli.usage import UsageError
from tars_settings.config import PREFIX
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.push import Changes
from tars_settings.live.live import Live
from tars_settings.protocol.crypto import Cipher, Signer
from tars_settings.protocol.events import Publish
from tars_settings.protocol.names import Topics
from tars_settings.protocol.signed_lines import sign_line
from tars_settings.testing.fleet import InMemoryFleet
from tars_settings.testing.voice_assistant import MIN_USABLE_VAD_THRESHOLD, SERVICES, SttSettings

TIMEOUT_S = 20
BAKE_S = 3
UTTERANCE_INTERVAL_S = 0.1
SERVICE = "stt-worker"
GROUPS_BY_ROOM = {
    "kitchen": ["downstairs"],
    "hall": ["downstairs"],
    "garage": ["downstairs"],
    "office": ["upstairs", "canary"],
    "attic": ["upstairs"],
}

Workers = dict[str, Live[SttSettings]]
"""The speech-to-text workers by host."""


class OldSttSettings(SttSettings, service=SERVICE):
    """An older version of the same service, with a tighter constraint."""

    vad_threshold: float = Field(
        default=0.5, ge=0, le=0.8, description=SttSettings.model_fields["vad_threshold"].description
    )


class DemoFleet(InMemoryFleet):
    """An in-memory fleet that can have several operators."""

    def add_operator(self, name: str) -> Fleet:
        """Authorise a new writer key, and return an unopened connection that pushes with it."""
        key = Signer(os.urandom(32))
        with patch.dict(os.environ, {PREFIX + "ROOT_KEY": str(self._keys.root)}):
            self.keys.add(name, key.public_key)
        self.settle()
        return Fleet(dataclasses.replace(self.config, writer_key=key, state_dir=self.config.state_dir.with_name(name)))


@command("demo", example="tars-settings demo --ui")
@option("--ui", is_flag=True, help="Serve the web UI on the demo fleet instead of playing the scenario.")
@option("--browser/--no-browser", default=True, help="With --ui, open the web UI in a browser. [default: --browser]")
def demo(ui: bool, browser: bool) -> Iterator[Result]:
    """Serve the web UI until interrupted, or play the scenario, pausing between steps on a terminal."""
    if ui:
        # Imported here, so that the demo without --ui works without the optional `ui` dependencies.
        from tars_settings.ui.local_server import serve

        with DemoFleet() as fleet:
            workers = start_assistant(fleet)
            push_sample_changes(fleet)
            with fleet.add_operator("operator") as visitor, _listening(workers):
                serve(visitor, open_browser=browser)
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
    return {room: _start_stt_worker(fleet, room) for room in GROUPS_BY_ROOM}


def _start_stt_worker(fleet: InMemoryFleet, room: str) -> Live[SttSettings]:
    """Start a worker. The attic runs an older version, and the hall has an environment override."""
    model = OldSttSettings if room == "attic" else SttSettings
    environment = {"STT_LANGUAGE": "de"} if room == "hall" else {}
    with patch.dict(os.environ, environment):
        return fleet.join(model, instance=room, groups=GROUPS_BY_ROOM[room])


@contextmanager
def _listening(workers: Workers) -> Iterator[None]:
    """Make each worker transcribe regularly during the block, so that a rollout has work to count."""
    is_done = threading.Event()

    def listen() -> None:
        while not is_done.wait(UTTERANCE_INTERVAL_S):
            for worker in workers.values():
                _transcribe(worker)

    thread = threading.Thread(target=listen, daemon=True)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()


def _transcribe(worker: Live[SttSettings]) -> None:
    """Do one unit of work, which fails under a value that is valid but harmful."""
    with suppress(ValueError), worker.track("transcripts"):
        if worker.current.vad_threshold < MIN_USABLE_VAD_THRESHOLD:
            raise ValueError("this is background noise")


def push_sample_changes(fleet: DemoFleet) -> None:
    """Give the web UI a history by two operators, with a secret, overrides and a value that the attic rejects."""
    with fleet.add_operator("ann") as ann, fleet.add_operator("bob") as bob:
        ann.push("wake-word", {"phrases": ["hey tars", "computer"]}, reason="Easier for guests", by="ann")
        bob.push("llm-worker", {"api_key": "not-a-real-key"}, reason="New endpoint", by="bob")
        ann.push(SERVICE, {"language": "en"}, reason="Detection is slow", by="ann")
        ann.push(f"{SERVICE}@garage", {"microphone.gain": 2.5}, reason="Distant microphone", by="ann")
        bob.push(SERVICE, {"vad_threshold": 0.9}, reason="Building work next door", by="bob", force=True)
    fleet.settle()


def play() -> Iterator[Result]:
    """Run the scenario, and yield each step's output."""
    with InMemoryFleet() as fleet:
        yield _say("A voice assistant starts its six services on an in-memory broker.")
        workers = start_assistant(fleet)
        services = sorted(fleet.services())
        yield Result(services, ["   ".join(services)])
        yield _say("Speech-to-text runs in five rooms. Each starts with the default vad_threshold.")
        yield _show(workers, 0.5)

        yield _say("Push a new value. The workers apply it without a restart.", "push stt-worker vad_threshold=0.6")
        yield report(fleet.push(SERVICE, {"vad_threshold": 0.6}), snapshot=fleet.snapshot())
        yield _show(workers, 0.6)

        yield _say(
            "Force 0.9. The attic rejects it, because its older version allows at most 0.8.",
            "push stt-worker vad_threshold=0.9 --force",
        )
        rejected = fleet.push(SERVICE, {"vad_threshold": 0.9}, force=True)
        yield replace(report(rejected, snapshot=fleet.snapshot()), exit_code=0)
        yield _say("Roll back the change.", "rollback stt-worker")
        yield report(fleet.roll_back(SERVICE), snapshot=fleet.snapshot())
        yield _show(workers, 0.6)

        yield _say(
            "0.1 is valid but harmful. Try it on the canary group, which holds the office.",
            f"push stt-worker vad_threshold=0.1 --canary canary --bake {BAKE_S}s",
        )
        with _listening(workers):
            yield from _roll_out_harmful_value(fleet, 0.1)
        yield _show(workers, 0.6)

        yield _say("An attacker forges a push of 0.3 with a worker's key. The workers ignore it.")
        _forge(fleet, 0.3)
        yield _show(workers, 0.6)

        yield _say("The broker loses its data. The workers restore it, so a new worker gets 0.6 too.")
        fleet.broker.crash()
        workers["cellar"] = fleet.join(SttSettings, instance="cellar")
        yield _show(workers, 0.6)
        yield _say("To explore this fleet and start a rollout in the web UI:", "demo --ui")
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


def _roll_out_harmful_value(fleet: InMemoryFleet, value: float) -> Iterator[Result]:
    """Run a rollout as `push --canary` does, and yield its output. Exits with 1 unless the rollout is aborted."""
    changes = Changes({"vad_threshold": value})
    plan = plan_changes(fleet, SERVICE, changes, ask=False)
    for result in run_rollout(fleet, changes, plan, TIMEOUT_S, canary=["canary"], bake_s=BAKE_S):
        is_aborted = any(rollout.state == "aborted" for rollout in fleet.snapshot().rollouts(SERVICE))
        yield replace(result, exit_code=0 if is_aborted else 1)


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

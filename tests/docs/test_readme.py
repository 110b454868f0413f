"""The README's first screen is what five real workers and the CLI do."""

import os
import shlex
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tars_settings import Settings
from tars_settings.fleet.rollout.canaries import Canaries
from tars_settings.testing import InMemoryFleet
from tests.docs.reader import DOCS, read_blocks
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers

HOSTS = ("attic", "garage", "hall", "kitchen", "office")
RUN = """
def run():
    input()
    print(settings.vad_threshold)
"""
"""The part of the program that readers write themselves."""


def test_the_push_prints_what_the_readme_shows(broker: Mosquitto, tmp_path: Path) -> None:
    program, transcript, *_ = read_blocks(DOCS.parent / "README.rst")
    command, *expected = transcript.text.splitlines()
    ann = Person("ann", tmp_path)
    workers = Workers(ann.read("init", broker.url)["environment"], broker, tmp_path)
    with ExitStack() as stack:
        processes = []
        for host in HOSTS:
            variables = os.environ | workers.environment(host)
            if host == "attic":
                variables["VAD_THRESHOLD"] = "0.4"
            arguments = [sys.executable, "-c", RUN + program.text]
            process = subprocess.Popen(
                arguments, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
            )
            processes.append(stack.enter_context(process))
        for host in HOSTS:
            workers.wait_for(host)
        shown = ann.run(*shlex.split(command.removeprefix("$ tars-settings "))).output
        values = [process.communicate("\n")[0].strip() for process in processes]
    assert shown.splitlines() == expected
    assert values == ["0.4", "0.6", "0.6", "0.6", "0.6"]


def test_the_rollout_prints_what_the_readme_shows(
    tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class SttSettings(Settings, service="stt-worker"):
        vad_threshold: float = 0.5

    canary = tars_fleet.join(SttSettings, instance=HOSTS[0], groups=["canary"])
    for host in HOSTS[1:]:
        tars_fleet.join(SttSettings, instance=host)

    def serve_instead_of_waiting(canaries, _bake_s, on_progress, watch=Canaries.watch):
        assert canary.current.vad_threshold == 0.9
        for number in range(41):
            with suppress(ValueError), canary.track("requests"):
                if number < 13:
                    raise ValueError
        return watch(canaries, 0, on_progress)

    monkeypatch.setattr(Canaries, "watch", serve_instead_of_waiting)
    (transcript,) = [block for block in read_blocks(DOCS.parent / "README.rst") if "--canary" in block.text]
    command, *expected = transcript.text.splitlines()
    shown = Person("ann", tmp_path).type(*shlex.split(command.removeprefix("$ tars-settings ")), exit_code=1)
    assert [line for line in expected if line not in shown.splitlines()] == [], shown
    assert canary.current.vad_threshold == 0.5


def test_the_front_page_of_the_manual_shows_the_same_worker() -> None:
    assert next(read_blocks(DOCS / "index.rst")) == next(read_blocks(DOCS.parent / "README.rst"))

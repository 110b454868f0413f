"""The README's first screen is what five real workers and the CLI do."""

import os
import shlex
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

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


def test_the_front_page_of_the_manual_shows_the_same_worker() -> None:
    assert next(read_blocks(DOCS / "index.rst")) == next(read_blocks(DOCS.parent / "README.rst"))

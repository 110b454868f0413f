"""The guide's section "Swap a model", and the script that waits for its load, do what their pages say."""

import contextlib
import os
import pty
import re
import shlex
import subprocess
import sys
import termios
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from tests.docs.reader import DOCS, read_blocks, read_file
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers, read_status
from tests.support.waiting import wait_until

SUCCESS, FAILURE = (
    block.text.splitlines()
    for block in read_blocks(DOCS / "library/settings.rst", "Swap a model")
    if block.language == "text"
)
"""Each is a command, followed by its output."""
WAITING = SUCCESS[1]


class Application:
    """The guide's program, with a stand-in for faster-whisper whose loads end when the test allows it."""

    def __init__(self) -> None:
        self.may_load = threading.Event()
        self.is_serving = threading.Event()
        self.may_stop = threading.Event()
        self.damaged = {"/models/truncated"}
        self._variables: dict[str, Any] = {"run": self._serve}

    @property
    def model(self) -> str:
        """The name of the model that the program would use for the next utterance."""
        return str(self._variables["model"])

    def run(self) -> None:
        """Run the program until `may_stop` is set."""
        exec(compile(read_file("library/settings.rst", "with_model.py"), "with_model.py", "exec"), self._variables)

    def load(self, name: str) -> str:
        """Stand in for `WhisperModel`. The default model loads at once."""
        if name != "tiny":
            self.may_load.wait()
        if name in self.damaged:
            raise RuntimeError("the file is incomplete")
        return name

    def _serve(self) -> None:
        self.is_serving.set()
        self.may_stop.wait()


@pytest.fixture
def ann(broker: Mosquitto, tmp_path: Path) -> Person:
    person = Person("ann", tmp_path)
    person.fleet = person.read("init", broker.url)["environment"]
    return person


@pytest.fixture
def application(
    ann: Person, broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Application]:
    application = Application()
    monkeypatch.setitem(sys.modules, "faster_whisper", SimpleNamespace(WhisperModel=application.load))
    workers = Workers(ann.fleet, broker, tmp_path)
    thread = threading.Thread(target=application.run)
    try:
        with patch.dict(os.environ, workers.environment("kitchen")):
            thread.start()
            wait_until(application.is_serving.is_set)
        workers.wait_for("kitchen", "stt")
        yield application
    finally:
        application.may_load.set()
        application.may_stop.set()
        thread.join()


def push_during_a_load(ann: Person, application: Application, command: str) -> tuple[int, str]:
    """Type a command, and end the load once the command says that it waits. Return its exit code and output."""
    terminal, end = pty.openpty()
    termios.tcsetwinsize(end, (40, 120))
    arguments = shlex.split(command.removeprefix("$ tars-settings "))
    with ann.start(*arguments, stdin=subprocess.DEVNULL, stdout=end, stderr=end) as process:
        os.close(end)
        shown = b""
        with contextlib.suppress(OSError):  # raised when the process has ended
            while data := os.read(terminal, 65536):
                shown += data
                if WAITING.encode() in shown:
                    application.may_load.set()
        os.close(terminal)
    return process.returncode, normalise(shown.decode())


def normalise(text: str) -> str:
    """Return a text without colours and revisions."""
    text = re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]", "", text)
    return re.sub(r"(Revision|rollback stt) \d+", r"\1 N", text)


def test_a_push_waits_until_the_new_model_has_loaded(ann: Person, application: Application) -> None:
    command, *lines = SUCCESS
    assert application.model == "tiny"
    exit_code, output = push_during_a_load(ann, application, command)
    assert (exit_code, application.model) == (0, "small")
    for line in lines:
        assert normalise(line) in output


def test_a_failed_load_fails_the_push_and_keeps_the_old_model(ann: Person, application: Application) -> None:
    command, *lines = FAILURE
    exit_code, output = push_during_a_load(ann, application, command)
    assert (exit_code, application.model) == (1, "tiny")
    for line in (WAITING, *lines):
        assert normalise(line) in output


@pytest.mark.parametrize(("damaged", "exit_code", "model"), [(set(), 0, "small"), ({"small"}, 1, "tiny")])
def test_a_script_learns_how_the_load_has_ended(
    ann: Person, broker: Mosquitto, application: Application, damaged: set[str], exit_code: int, model: str
) -> None:
    application.damaged = damaged
    program = [sys.executable, "-c", read_file("change/scripting.rst", "swap.py")]
    with subprocess.Popen(program, env={**os.environ, **ann.environment}, stderr=subprocess.PIPE, text=True) as script:
        wait_until(lambda: read_status(ann.fleet, broker, "stt", "kitchen").running)
        application.may_load.set()
        _, errors = script.communicate()
    assert (script.returncode, errors, application.model) == (exit_code, "", model)


def test_a_script_fails_if_the_worker_exits_during_the_load(
    ann: Person, broker: Mosquitto, application: Application
) -> None:
    program = [sys.executable, "-c", read_file("change/scripting.rst", "swap.py")]
    with subprocess.Popen(program, env={**os.environ, **ann.environment}, stderr=subprocess.PIPE, text=True) as script:
        wait_until(lambda: read_status(ann.fleet, broker, "stt", "kitchen").running)
        application.may_stop.set()
        _, errors = script.communicate()
    assert (script.returncode, errors, application.model) == (1, "", "tiny")

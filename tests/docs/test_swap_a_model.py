"""The guide's section "Swap a model", and the script that waits for its load, do what their pages say."""

import contextlib
import os
import pty
import re
import shlex
import subprocess
import sys
import termios
import textwrap
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from tests.docs.reader import DOCS, read_blocks, read_file
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers
from tests.support.waiting import wait_until

SUCCESS, FAILURE = (
    block.text.splitlines()
    for block in read_blocks(DOCS / "library/settings.rst", "Swap a model")
    if block.language == "text"
)
"""Each is a command, followed by its output."""
WAITING = SUCCESS[1]
PROGRAM = read_file("library/settings.rst", "with_model.py")
*_, FALLBACK = read_blocks(DOCS / "library/settings.rst", "Swap a model")
WITH_FALLBACK = PROGRAM.partition("def load_model")[0] + FALLBACK.text


class Application:
    """The guide's program, with a stand-in for faster-whisper whose loads end when the test allows it."""

    def __init__(self) -> None:
        self.is_loading = threading.Event()
        self.may_load = threading.Event()
        self.is_serving = threading.Event()
        self.may_stop = threading.Event()
        self.damaged = {"/models/truncated"}
        self._variables: dict[str, Any] = {"run": self._serve}

    @property
    def model(self) -> str:
        """The name of the model that the program would use for the next utterance."""
        return str(self._variables["model"])

    def run(self, program: str) -> None:
        """Run a program until `may_stop` is set."""
        exec(compile(program, "with_model.py", "exec"), self._variables)

    def load(self, name: str) -> str:
        """Stand in for `WhisperModel`. The default model loads at once."""
        self.is_loading.set()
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
def stopped(monkeypatch: pytest.MonkeyPatch) -> Application:
    application = Application()
    monkeypatch.setitem(sys.modules, "faster_whisper", SimpleNamespace(WhisperModel=application.load))
    return application


@pytest.fixture
def workers(ann: Person, broker: Mosquitto, tmp_path: Path) -> Workers:
    return Workers(ann.fleet, broker, tmp_path)


@contextlib.contextmanager
def running(application: Application, program: str, workers: Workers, until: threading.Event) -> Iterator[None]:
    thread = threading.Thread(target=application.run, args=[program])
    try:
        with patch.dict(os.environ, workers.environment("kitchen")):
            thread.start()
            wait_until(until.is_set)
        workers.wait_for("kitchen", "stt")
        yield
    finally:
        application.may_load.set()
        application.may_stop.set()
        thread.join()


@pytest.fixture
def application(stopped: Application, workers: Workers) -> Iterator[Application]:
    with running(stopped, PROGRAM, workers, until=stopped.is_serving):
        yield stopped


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


def test_the_fallback_answers_after_a_restart_on_a_bad_model_and_reports_it(
    ann: Person, stopped: Application, workers: Workers
) -> None:
    ann.type("push", "stt", "model=base", "--force")
    ann.type("push", "stt", "model=/models/truncated", "--force")
    stopped.may_load.set()
    with running(stopped, WITH_FALLBACK, workers, until=stopped.is_serving):
        assert stopped.model == "tiny"
        wait_until(lambda: "tars-settings rollback stt 2" in " ".join(ann.run("status").output.split()))
        ann.type("rollback", "stt", "2")
        assert stopped.model == "base"
        ann.type("push", "stt", "model=/models/truncated", exit_code=1)
        assert stopped.model == "base"


def test_the_fallback_does_not_hide_a_misspelt_key(stopped: Application, workers: Workers) -> None:
    with patch.dict(os.environ, workers.environment("kitchen")), pytest.raises(KeyError, match="modle"):
        stopped.run(WITH_FALLBACK.replace('"model", immediate', '"modle", immediate'))


def test_under_asyncio_a_plain_callback_ends_on_a_model_that_is_pushed_during_the_first_load(
    ann: Person, stopped: Application, workers: Workers
) -> None:
    head, block = PROGRAM.split("with join")
    block = f"with join{block}".replace("run()", "await asyncio.to_thread(run)")
    program = f"import asyncio\n{head}async def main():\n{textwrap.indent(block, '    ')}\nasyncio.run(main())"
    ann.type("push", "stt", "model=base", "--force")
    with running(stopped, program, workers, until=stopped.is_loading):
        ann.run("push", "stt", "model=small", "--timeout", "2s")
        stopped.may_load.set()
        wait_until(lambda: stopped.is_serving.is_set() and stopped.model == "small")

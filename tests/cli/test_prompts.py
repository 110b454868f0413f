"""Ctrl-D or Enter at a prompt changes nothing."""

import pty
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tars_settings import Live
from tars_settings.protocol.status import Status
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, invent_worker
from tests.support.waiting import wait_until

CTRL_D = "\x04"
ENTER = ""  # `type_on_terminal` ends each answer with Enter.


class Office(NamedTuple):
    ann: Person
    kitchen: Live[Any]
    broker: Mosquitto
    directory: Path

    def observe(self) -> object:
        """Return everything that a command could have changed."""
        pushes = [push["values"] for push in self.ann.read("history", "stt-worker")]
        key_files = {path: path.read_bytes() for path in self.ann.state_dir.glob("*.*") if path.is_file()}
        return self.kitchen.current.model_dump(), pushes, self.ann.read("keys", "list"), key_files

    def add_bob(self) -> Person:
        bob = Person("bob", self.directory, self.ann.fleet)
        self.ann.type("keys", "add", "bob", bob.read("keys", "new")["public_key"])
        return bob


def push_values(office: Office) -> None:
    office.ann.type("push", "stt-worker", "api_key=made-up", "silence_s=2")


def let_bob_push_a_number(office: Office) -> None:
    office.add_bob().type("push", "stt-worker", "silence_s=2")


def let_bob_push_a_secret(office: Office) -> None:
    office.add_bob().type("push", "stt-worker", "api_key=made-up")


def lose_a_worker(office: Office) -> None:
    let_bob_push_a_number(office)
    office.kitchen.close()
    office.ann.type("list")
    office.broker.restart(empty=True)


def start_a_rotation(office: Office) -> None:
    push_values(office)
    office.ann.type("keys", "rotate", "read")


def start_a_rollout(office: Office) -> None:
    with office.ann.start("push", "stt-worker", "silence_s=2", "--canary", "canary") as process:
        try:
            wait_until(lambda: office.kitchen.current.silence_s == 2)
        finally:
            process.kill()


def use_an_editor_that_errs(office: Office) -> None:
    push_values(office)
    editor = office.directory / "editor"
    editor.write_text('#!/bin/sh\necho "vad_threshold = 7" > "$1"\n')
    editor.chmod(0o755)
    office.ann.environment |= {"VISUAL": str(editor), "EDITOR": str(editor)}


class Prompt(NamedTuple):
    prepare: Callable[[Office], None]
    command: str
    question: str
    is_repeated_after_enter: bool = False


PROMPTS = [
    Prompt(push_values, "push stt-worker silence_s=3 api_key", "(hidden):"),
    Prompt(push_values, "unset stt-worker --all", "Remove these values?"),
    Prompt(push_values, "rollback stt-worker", "Push these values?"),
    Prompt(start_a_rollout, "rollback stt-worker@canary", "Abort the rollout"),
    Prompt(use_an_editor_that_errs, "edit stt-worker", "Edit the file again?", is_repeated_after_enter=True),
    Prompt(lose_a_worker, "keys remove bob", "lose any such values?"),
    Prompt(let_bob_push_a_number, "keys revoke bob", "Keep all of them", is_repeated_after_enter=True),
    Prompt(let_bob_push_a_secret, "keys revoke bob", "Remove the key and these values?"),
    Prompt(start_a_rotation, "keys rotate read --finish", "Do all workers have it?"),
]


@pytest.fixture
def office(ann: Person, join: Callable[..., Live[Any]], broker: Mosquitto, tmp_path: Path) -> Office:
    return Office(ann, join("kitchen", TARS_SETTINGS_GROUPS="canary"), broker, tmp_path)


@pytest.mark.parametrize("prompt", PROMPTS, ids=lambda prompt: prompt.question)
def test_neither_ctrl_d_nor_enter_changes_anything(office: Office, prompt: Prompt) -> None:
    prompt.prepare(office)
    before = office.observe()
    for keys in ([CTRL_D], [ENTER, CTRL_D] if prompt.is_repeated_after_enter else [ENTER]):
        shown = office.ann.type_on_terminal(*prompt.command.split(), answers={prompt.question: "\n".join(keys)})
        assert shown.count(prompt.question) == len(keys), shown
        assert office.observe() == before, shown


@pytest.mark.parametrize("key", [CTRL_D, ENTER], ids=["Ctrl-D", "Enter"])
def test_an_offer_to_roll_back_needs_a_yes(office: Office, key: str) -> None:
    invent_worker(office.ann.fleet, office.broker, "hall", Status("ready"))

    def crash_hall() -> None:
        wait_until(lambda: office.kitchen.current.silence_s == 2)
        crashed = Status("offline", at=int(time.time()), problems=("exited with ValueError",))
        invent_worker(office.ann.fleet, office.broker, "hall", crashed)

    with ThreadPoolExecutor() as pool:
        pool.submit(crash_hall)
        shown = office.ann.type_on_terminal("push", "stt-worker", "silence_s=2", answers={"revision 1?": key})
    assert "Roll back revision 1?" in shown
    assert office.kitchen.current.silence_s == 2
    assert len(office.ann.read("history", "stt-worker")) == 1


def test_an_empty_secret_is_pushed_as_the_hint_says(office: Office) -> None:
    push_values(office)
    assert "use api_key=" in office.ann.type_on_terminal("push", "stt-worker", "api_key", answers={"(hidden)": ENTER})
    office.ann.type("push", "stt-worker", "api_key=", "--no-strict")
    assert not office.kitchen.current.api_key


def test_ctrl_d_erases_no_secret_that_is_read_from_the_terminal(office: Office) -> None:
    push_values(office)
    terminal, end = pty.openpty()
    with open(terminal, "wb", buffering=0) as keyboard, open(end, "wb") as device:
        keyboard.write(CTRL_D.encode())  # The command shows no prompt to wait for.
        assert office.ann.start("push", "stt-worker", "api_key@-", stdin=device).wait(60) == 2
    assert office.kitchen.current.api_key.get_secret_value() == "made-up"

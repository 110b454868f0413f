"""A new operator's first CLI session, compared with the transcript in session.txt.

`tox -e pictures` regenerates the transcript.
"""

import os
import re
import shlex
from pathlib import Path

from pydantic import field_validator

from tests.support.brokers import Mosquitto
from tests.support.clocks import fixed_clock
from tests.support.command_line import Person, SttSettings, TtsSettings, Workers, read_status
from tests.support.waiting import wait_until

FILE = Path(__file__).with_name("session.txt")
CHANGING_TEXT = {
    r"mqtt://127\.0\.0\.1:\d+": "mqtt://localhost:1883",
    r"/\S+/(ann|bob)/": "/home/\\1/.local/state/tars-settings/",
    r"_all:[\w-]+": "_all:mXK9tW0vPq...",
    r"\b[0-9a-f]{64}\b": "5ac19e07" * 8,
    r"\d{4}-\d\d-\d\d \d\d:\d\d": "2026-01-31 19:30",
    r"  (10m  |9m\d\ds)  ": "  9m59s  ",
}


class AtticSettings(SttSettings, service="stt-worker"):
    @field_validator("vad_threshold")
    @classmethod
    def fits_the_microphone(cls, value: float) -> float:
        if value > 0.8:
            raise ValueError("the microphone in the attic needs 0.8 or less")
        return value


class Session:
    """The lines of a terminal."""

    def __init__(self) -> None:
        self.text = ""

    def explain(self, comment: str) -> None:
        self.text += f"\n# {comment}\n"

    def type(self, person: Person, command: str, exit_code: int = 0) -> None:
        output = person.type(*shlex.split(command), exit_code=exit_code)
        self.text += f"{person.name}$ tars-settings {command}\n{output}"


def type_session(broker: Mosquitto, directory: Path) -> str:
    """Type all commands, and return what the terminals show."""
    session, ann = Session(), Person("ann", directory)
    session.explain("Ann creates a fleet, and starts ten workers with the two variables.")
    session.type(ann, f"init {broker.url}")
    fleet = dict(re.findall(r"^(TARS_SETTINGS_\w+)=(.*)$", session.text, re.MULTILINE))
    with Workers(fleet, broker, directory) as workers:
        for room in ("kitchen", "office", "garage", "cellar", "garden"):
            workers.join(room)
        workers.join("hall", STT_SILENCE_S="0.5")
        workers.join("attic", AtticSettings)
        for room in ("kitchen", "office", "hall"):
            workers.join(room, TtsSettings)
        session.type(ann, "status")

        session.explain("The workers interrupt slow speakers. Which setting is that?")
        session.type(ann, "list stt-worker silence")
        session.type(ann, 'push stt-worker silence_s=2 --reason "slow speakers"')
        session.explain("Why does it not help in the hall?")
        session.type(ann, "explain stt-worker@hall silence_s")

        session.explain("She tries another change for ten minutes. Then she keeps it.")
        session.type(ann, 'push stt-worker vad_threshold=0.7 --for 10m --reason "noisy party"')
        session.type(ann, "status stt-worker")
        session.type(ann, 'push stt-worker vad_threshold=0.7 --reason "noisy party"')

        session.explain(
            "One worker would not accept the next change, so nothing is pushed. She takes the last one back."
        )
        session.type(ann, "push stt-worker vad_threshold=0.9", exit_code=1)
        session.type(ann, "rollback stt-worker 3")
        session.type(ann, "history stt-worker")

        session.explain("Bob wants to help. His computer has the same two variables.")
        bob = Person("bob", directory, fleet)
        session.type(bob, "keys new")
        session.type(ann, f"keys add bob {bob.read('keys', 'new')['public_key']} stt-worker")
        session.type(bob, "push stt-worker log_level=DEBUG")

        session.explain("His computer is stolen. Ann revokes his key, and with it what he has set.")
        session.type(ann, "keys revoke bob")
        session.type(ann, "get stt-worker log_level")

        backup = directory / "ann" / "backup"
        session.explain("She makes a backup. Later the broker gets a new, empty disk.")
        session.type(ann, f"export {backup}")
        broker.restart(empty=True)
        session.type(ann, f"import {backup}")
        wait_until(lambda: read_status(fleet, broker, "stt-worker", "kitchen").schemas)
        session.type(ann, "get stt-worker vad_threshold")
    for pattern, replacement in CHANGING_TEXT.items():
        session.text = re.sub(pattern, replacement, session.text)
    return session.text.lstrip()


def test_the_session_in_the_documentation_is_up_to_date(broker: Mosquitto, tmp_path: Path) -> None:
    with fixed_clock():
        session = type_session(broker, tmp_path)
    Path(os.environ.get("SESSION", tmp_path / "session.txt")).write_text(session)
    assert session == FILE.read_text(), "the session has changed. The first lines of this file say how to renew it"

"""An owner whose only board has failed gets the settings back by following the manual."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.reader import DOCS, read_blocks
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers
from tests.support.waiting import wait_until


def generate_fleet_key(owner: Person) -> str:
    """Run the last resort as it is printed."""
    (block,) = read_blocks(DOCS / "reference" / "failure-modes.rst", "The saved fleet key is too old")
    python, *arguments = shlex.split(block.text)
    assert python == "python"
    return subprocess.check_output([sys.executable, *arguments], env=os.environ | owner.environment, text=True).strip()


@pytest.mark.parametrize("has_copied_again", [True, False], ids=["current keys", "keys from before a rotation"])
def test_an_export_and_the_key_files_restore_the_board(
    broker: Mosquitto, tmp_path: Path, short_waits: None, has_copied_again: bool
) -> None:
    ann, export = Person("ann", tmp_path), tmp_path / "fleet.jsonl"

    def copy_key_files() -> dict[str, str]:
        return {name: (ann.state_dir / name).read_text() for name in ("operator.env", "root.key")}

    ann.type("init", broker.url)
    saved = copy_key_files()
    ann.type("push", "stt-worker", "vad_threshold=0.6", "--force")
    ann.type("keys", "rotate", "read")
    assert "Back up operator.env again" in ann.type("keys", "rotate", "read", "--finish")
    if has_copied_again:
        saved = copy_key_files()
    ann.type("export", export)

    broker.restart(empty=True)
    shutil.rmtree(ann.state_dir)
    ann.state_dir.mkdir(mode=0o700)
    for name, text in saved.items():
        (ann.state_dir / name).touch(mode=0o600)
        (ann.state_dir / name).write_text(text)
    if not has_copied_again:
        assert "your fleet key was rotated" in ann.type("import", export, exit_code=3)
        text = re.sub(r"(?<=TARS_SETTINGS_FLEET_KEY=).*", generate_fleet_key(ann), saved["operator.env"])
        (ann.state_dir / "operator.env").write_text(text)
    ann.type("import", export)

    with Workers(ann.read("keys", "worker", "_all")["environment"], broker, tmp_path) as workers:
        live = workers.start("board")
        wait_until(lambda: live.current.vad_threshold == 0.6)
        ann.type("push", "stt-worker", "vad_threshold=0.7")
        wait_until(lambda: live.current.vad_threshold == 0.7)

"""The last-known-good files of every release open, and the last release opens today's."""

import subprocess
import sys
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from tars_settings.storage.last_known_good import LastKnownGood
from tests.support.history import VERSIONS
from tests.support.old_release import OldRelease

KEY = b"k" * 32
CONTENT = Random(1).randbytes(20_000)
OPEN_FILES = f"""
import sys
from pathlib import Path
from tars_settings.storage.last_known_good import LastKnownGood

files = LastKnownGood(Path(sys.argv[1]), [{KEY!r}])
"""


def run(old: OldRelease, directory: Path, statement: str) -> None:
    command = [sys.executable, "-c", OPEN_FILES + statement, str(directory)]
    subprocess.run(command, **old.python_options({"TMPDIR": str(directory.parent)}), check=True, timeout=60)


@pytest.mark.parametrize("old", VERSIONS, indirect=True)
def test_a_file_of_any_release_is_loaded_and_replaced(old: OldRelease, tmp_path: Path) -> None:
    directory = tmp_path / "last-known-good"
    with closing(LastKnownGood(directory, [KEY], "new")) as files:
        files.save("stt", CONTENT)
        run(old, directory, "files.save('stt', b'from the old release')")
        assert files.load("stt") == b"from the old release"
        files.save("stt", CONTENT)
        assert files.load("stt") == CONTENT


def test_the_last_release_loads_a_file_of_this_one(old: OldRelease, tmp_path: Path) -> None:
    directory, loaded = tmp_path / "last-known-good", tmp_path / "loaded"
    with closing(LastKnownGood(directory, [KEY], "new")) as files:
        files.save("stt", CONTENT)
        run(old, directory, f"Path({str(loaded)!r}).write_bytes(files.load('stt'))")
    assert loaded.read_bytes() == CONTENT

"""Old and new versions on one host read each other's last-known-good files."""

import subprocess
import sys
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from tars_settings.storage.last_known_good import LastKnownGood
from tests.compatibility.releases import VERSIONS
from tests.support.old_release import OldRelease

KEY = b"k" * 32
LOAD_AND_SAVE = f"""
import sys
from pathlib import Path
from tars_settings.storage.last_known_good import LastKnownGood

files = LastKnownGood(Path(sys.argv[1]), [{KEY!r}])
assert files.load("stt") == Path(sys.argv[2]).read_bytes()
files.save("stt", b"from the old version")
"""


@pytest.mark.parametrize("old", VERSIONS, indirect=True)
def test_old_and_new_versions_take_turns_saving(old: OldRelease, tmp_path: Path) -> None:
    directory, expected = tmp_path / "last-known-good", tmp_path / "expected"
    expected.write_bytes(content := Random(1).randbytes(20_000))
    with closing(LastKnownGood(directory, [KEY], "new")) as files:
        files.save("stt", content)
        command = [sys.executable, "-c", LOAD_AND_SAVE, str(directory), str(expected)]
        subprocess.run(command, **old.python_options({"TMPDIR": str(tmp_path)}), check=True, timeout=60)
        assert files.load("stt") == b"from the old version"
        files.save("stt", content)
        assert files.load("stt") == content

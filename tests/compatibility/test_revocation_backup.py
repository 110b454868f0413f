"""0.12.0 revoked a key first, and saved the values to keep in a backup."""

import subprocess

import pytest

from tests.compatibility.released_fleet import archive_of
from tests.support.command_line import Person
from tests.support.cut_links import CutLink
from tests.support.servers import serve
from tests.support.waiting import wait_until


@pytest.mark.parametrize(("old", "fleet"), [("0.12.0", archive_of("0.12.0"))], indirect=True, ids=["0.12.0"])
def test_the_backup_of_an_interrupted_revocation_imports(old, fleet):
    link = CutLink(fleet.broker)
    link.writes_left = 1  # The trust document.
    with serve(link.handle) as port:
        ann = Person("ann", fleet.directory, {"TARS_SETTINGS_BROKER": f"mqtt://127.0.0.1:{port}"})
        with old.start(ann, "keys", "revoke", "ben", "--since", "9999-01-01", stderr=subprocess.DEVNULL) as process:
            wait_until(lambda: link.writes_left < 0)
            process.kill()
        wait_until(lambda: link.is_cut)
    carol = Person("carol", fleet.directory, fleet.variables)
    assert carol.read("get", "stt-worker", "language") != "de"
    (backup,) = ann.state_dir.glob("revoked-*.jsonl")
    fleet.ann.type("import", backup)
    assert carol.read("get", "stt-worker", "language") == "de"

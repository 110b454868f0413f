"""Old and new versions on one host read each other's pins of the kill switch, and records of instance names."""

import subprocess
import sys
from collections.abc import Callable

import pytest

from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.releases import on_releases, releases_since
from tests.support.old_release import OldRelease

each_version = on_releases(releases_since("0.17.0"))
before_the_fixes = on_releases(["0.17.0"])

PROGRAM = """
import socket, sys
socket.gethostname = lambda: sys.argv[1]
from tars_settings import Settings, fetch, join

class AppSettings(Settings, service="app"):
    rate: int = 1

with join(fetch(AppSettings)) as live:
    print(live.current.rate)
"""

Run = Callable[..., int]


@pytest.fixture
def run(old: OldRelease, fleet: ReleasedFleet) -> Run:
    """Run a worker of the old or the new version, and return its rate. All runs share a state directory."""

    def run(version: str, hostname: str = "web1.lan", **variables: str) -> int:
        environment = fleet.workers.environment("web1") | {"TARS_SETTINGS_INSTANCE": ""}
        environment |= {f"TARS_SETTINGS_{name}": value for name, value in variables.items()}
        options = old.python_options(environment)
        if version == "new":
            del options["cwd"], options["env"]["PYTHONPATH"]
        return int(subprocess.check_output([sys.executable, "-c", PROGRAM, hostname], **options, timeout=60))

    return run


def push(fleet: ReleasedFleet, name: str, rate: int) -> None:
    fleet.ann.type("push", f"app@{name}", f"rate={rate}", "--force")


@before_the_fixes
@pytest.mark.parametrize(("writer", "reader", "blue_rate"), [("new", "old", 5), ("old", "new", 1)])
def test_a_frozen_worker_keeps_its_pinned_values_under_the_other_version(
    fleet: ReleasedFleet, run: Run, writer: str, reader: str, blue_rate: int
) -> None:
    """The old version pins only the groups of the first frozen process."""
    push(fleet, "blue", 5)
    push(fleet, "green", 6)
    assert run(writer, GROUPS="blue,green") == 6
    assert run(writer, GROUPS="green", FOLLOW="no") == 6
    push(fleet, "green", 7)
    assert run(writer, GROUPS="green", INSTANCE="second") == 7
    assert run(reader, GROUPS="green", FOLLOW="no") == 6
    assert run(reader, GROUPS="blue", FOLLOW="no") == blue_rate
    assert run(reader, FOLLOW="no") == 1


@each_version
def test_the_old_version_adopts_no_name_that_was_chosen_under_the_new_one(fleet: ReleasedFleet, run: Run) -> None:
    push(fleet, "web1-canary", 9)
    assert run("new", INSTANCE="web1-canary") == 9
    assert run("old", INSTANCE="web1-canary") == 9
    assert run("old") == 1


@each_version
@pytest.mark.parametrize(("writer", "reader"), [("new", "old"), ("old", "new")])
def test_a_worker_keeps_its_name_in_another_domain_under_the_other_version(
    fleet: ReleasedFleet, run: Run, writer: str, reader: str
) -> None:
    push(fleet, "web1-lan", 9)
    assert [run(writer, "web1.lan"), run(reader, "web1.home")] == [9, 9]


@before_the_fixes
@pytest.mark.parametrize("has_record", [True, False])
def test_an_upgrade_does_not_rename_a_worker_that_has_adopted_a_chosen_name(
    fleet: ReleasedFleet, run: Run, has_record: bool
) -> None:
    push(fleet, "web1-canary", 9)
    assert [run("old", INSTANCE="web1-canary"), run("old")] == [9, 9]
    if not has_record:  # Early releases wrote none.
        [record] = fleet.directory.rglob("web1-canary.host")
        record.unlink()
    assert [run("new", INSTANCE="web1-canary"), run("new")] == [9, 9]

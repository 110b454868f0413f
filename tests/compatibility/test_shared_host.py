"""The kill switch's pins and the records of instance names survive an upgrade, and a return to the last release."""

import subprocess
import sys
from collections.abc import Callable

import pytest

from tests.compatibility.released_fleet import ReleasedFleet, archive_of, releases_since
from tests.support.old_release import OldRelease


def stored_by(*versions: str) -> pytest.MarkDecorator:
    """Return a mark that runs a test with each of these releases, in the fleet that it left behind."""
    parameters = [pytest.param(version, archive_of(version), id=version) for version in versions]
    return pytest.mark.parametrize(("old", "fleet"), parameters, indirect=True)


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


def test_a_cache_of_the_other_release_without_any_push_is_enough_to_start(fleet: ReleasedFleet, run: Run) -> None:
    assert run("old") == 1
    fleet.broker.kill()
    assert (run("new"), run("new", FOLLOW="no")) == (1, 1)


def pin_and_push(fleet: ReleasedFleet, run: Run, version: str) -> None:
    """Let a frozen worker pin its values, and another worker of its host receive a later push."""
    push(fleet, "blue", 5)
    push(fleet, "green", 6)
    assert run(version, GROUPS="blue,green") == 6
    assert run(version, GROUPS="green", FOLLOW="no") == 6
    push(fleet, "green", 7)
    assert run(version, GROUPS="green", INSTANCE="second") == 7


@pytest.mark.parametrize(("writer", "reader"), [("new", "old"), ("old", "new")])
def test_a_frozen_worker_keeps_its_pinned_values_under_the_other_release(
    fleet: ReleasedFleet, run: Run, writer: str, reader: str
) -> None:
    pin_and_push(fleet, run, writer)
    assert run(reader, GROUPS="green", FOLLOW="no") == 6
    assert run(reader, GROUPS="blue", FOLLOW="no") == 5
    assert run(reader, FOLLOW="no") == 1


@stored_by("0.17.0")
def test_a_pin_with_only_the_groups_of_the_first_frozen_process_is_kept(fleet: ReleasedFleet, run: Run) -> None:
    pin_and_push(fleet, run, "old")
    assert run("new", GROUPS="green", FOLLOW="no") == 6
    assert run("new", GROUPS="blue", FOLLOW="no") == 1
    assert run("new", FOLLOW="no") == 1


def test_the_last_release_adopts_no_name_that_was_chosen_under_this_one(fleet: ReleasedFleet, run: Run) -> None:
    push(fleet, "web1-canary", 9)
    assert run("new", INSTANCE="web1-canary") == 9
    assert run("old", INSTANCE="web1-canary") == 9
    assert run("old") == 1


@stored_by(*releases_since("0.17.0"))
def test_a_worker_keeps_its_name_in_another_domain_after_an_upgrade(fleet: ReleasedFleet, run: Run) -> None:
    push(fleet, "web1-lan", 9)
    assert [run("old", "web1.lan"), run("new", "web1.home")] == [9, 9]


def test_a_worker_keeps_its_name_in_another_domain_after_a_downgrade(fleet: ReleasedFleet, run: Run) -> None:
    push(fleet, "web1-lan", 9)
    assert [run("new", "web1.lan"), run("old", "web1.home")] == [9, 9]


@stored_by("0.17.0")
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

"""The processes on a host write each push to disk once, which spares SD cards."""

import os
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from tars_settings import Fleet, Settings
from tars_settings.connection.client import Client
from tars_settings.protocol.merge import merge
from tars_settings.storage import last_known_good
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.waiting import wait_until

PROCESSES = 10
SYNCS_PER_COMMIT = 5
"""SQLite syncs the rollback journal and the directory twice each, and the database once."""


class RobotSettings(Settings, service="robot"):
    speed: int = 0


def count_commits(database: Path) -> int:
    """Return SQLite's file change counter."""
    return int.from_bytes(database.read_bytes()[24:28])


@pytest.mark.parametrize("scope", ["robot", "robot@berlin"])
def test_a_push_to_ten_processes_on_a_host_takes_seven_syncs(
    fleet: BrokerFleet,
    operator: Fleet,
    start_worker: Callable[..., WorkerProcess],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    scope: str,
) -> None:
    log, fsync, save_now = tmp_path / "log", os.fsync, Client.save_now

    def record(text: str) -> None:
        with log.open("a") as file:
            file.write(f"{text}\n")

    def save_and_record(client: Client, topics: Iterable[str]) -> None:
        save_now(client, topics)  # The last step of a save.
        speed = merge(client.peer.assignments([scope])).get("speed")
        record(f"{os.getpid()} saved {speed}")

    def push(speed: int) -> int:
        """Return the number of syncs on the host so far, once every process has saved the push."""
        operator.push(scope, {"speed": speed}, force=True)
        wait_until(lambda: all(f"{worker.pid} saved {speed}\n" in log.read_text() for worker in workers))
        return log.read_text().count("fsync") + SYNCS_PER_COMMIT * count_commits(fleet.replica())

    log.touch()
    with monkeypatch.context() as patch:  # Only the forked workers keep these patches.
        patch.setattr(os, "fsync", lambda descriptor: (record("fsync"), fsync(descriptor)))
        patch.setattr(Client, "save_now", save_and_record)
        patch.setattr(last_known_good, "LOCK_TIMEOUT_S", 30)  # A busy machine can hold the lock for longer.
        workers = [start_worker(RobotSettings, TARS_SETTINGS_GROUPS="berlin") for _ in range(PROCESSES)]
    wait_until(lambda: len(operator.workers("robot")) == PROCESSES)
    push(9)  # The operator's manifest follows the first push, and is saved at the latest with the second.
    first, second, third = push(1), push(2), push(3)
    assert (second - first, third - second) == (7, 7)

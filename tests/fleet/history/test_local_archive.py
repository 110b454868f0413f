"""The files in which an operator's computer keeps the pushes of a year."""

import os
import shutil
import signal
import time
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from tars_settings import Fleet
from tars_settings.fleet.history import local_archive
from tars_settings.fleet.history.local_archive import JournalArchive
from tars_settings.protocol.journal import Delta
from tars_settings.storage.replica import Replica
from tars_settings.testing import InMemoryFleet
from tests.simulator.fleet import OPS, sign_deltas
from tests.simulator.world import SERVICE, TOPICS
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.journals import new_store
from tests.support.processes import fork


def push(operator: Fleet, numbers: Iterable[int], for_s: int = 0) -> None:
    for number in numbers:
        operator.push("app", {"n": number}, force=True, timeout_s=0, for_s=for_s)


def read_numbers(operator: Fleet) -> list[int]:
    """Return the numbers in the history, the newest first."""
    return [push.values["n"] for push in operator.history("app")]


@pytest.mark.parametrize("damaged", [b"\xff" * 64, b"", b"ab"], ids=["garbage", "empty", "short"])
def test_after_damage_of_its_key_the_log_begins_anew_and_the_old_one_stays_beside_it(
    tars_fleet: InMemoryFleet, tmp_path: Path, damaged: bytes
) -> None:
    config = replace(tars_fleet.config, state_dir=tmp_path)
    with Fleet(config) as operator:
        push(operator, range(1, 25))
    (key,) = tmp_path.rglob("log.key")
    former_key = key.read_bytes()
    key.write_bytes(damaged)
    with Fleet(config) as operator:
        push(operator, range(25, 45))
    with Fleet(config) as operator:
        numbers = read_numbers(operator)
        assert numbers == list(range(44, 44 - len(numbers), -1))
        assert numbers[-1] <= 15, "at the moment of the damage, the broker had the last ten pushes"
        assert len(operator.export()) > 2
    assert key.read_bytes() not in (damaged, former_key)
    assert {path.name for path in key.parent.glob("*.damaged")} == {
        "log.key.damaged",
        f"{time.strftime('%Y-%m')}.db.damaged",
    }


def test_a_log_that_cannot_be_read_now_stays_as_it_is_and_hides_no_push_of_the_broker(
    tars_fleet: InMemoryFleet, tmp_path: Path
) -> None:
    config = replace(tars_fleet.config, state_dir=tmp_path)
    with Fleet(config) as operator:
        push(operator, range(1, 25))
    (key,) = tmp_path.rglob("log.key")
    key.rename(tmp_path / "log.key")
    key.mkdir()  # Reading it fails, as with a disk that does not answer.
    with Fleet(config) as operator:
        assert read_numbers(operator)[:10] == list(range(24, 14, -1))
        assert len(operator.export()) == 2
    key.rmdir()
    (tmp_path / "log.key").rename(key)
    with Fleet(config) as operator:
        assert read_numbers(operator) == list(range(24, 0, -1))


@pytest.mark.posix
def test_the_key_of_a_log_from_a_backup_becomes_private_again(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    config = replace(tars_fleet.config, state_dir=tmp_path)
    with Fleet(config) as operator:
        push(operator, range(1, 25))
    (key,) = tmp_path.rglob("log.key")
    key.chmod(0o644)
    with Fleet(config) as operator:
        assert len(operator.history("app")) == 24
    assert key.stat().st_mode & 0o077 == 0


def save(directory: Path, epochs: Iterable[int]) -> None:
    """Keep a journal for each number."""
    store, log, topic = new_store(), JournalArchive(directory), TOPICS.journal(SERVICE, OPS.key_id)
    for epoch in epochs:
        line = sign_deltas(OPS, Delta(epoch, 1, values={"text": os.urandom(5000).hex()}))
        (journal,) = store.parse_journals(topic, line.text)
        log.add(topic, journal)
    log.save()


def read(directory: Path) -> list[int]:
    """Return the numbers whose journals the next process finds."""
    return sorted(journal.last_epoch for journal in JournalArchive(directory).journals(new_store(), SERVICE))


@pytest.mark.parametrize("at_once", [True, False])
def test_a_month_with_many_pushes_has_several_files_that_0_3_0_does_not_take_for_damaged_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, at_once: bool
) -> None:
    monkeypatch.setattr(local_archive, "MAX_FILE_BYTES", 50_000)
    monkeypatch.setattr(local_archive, "BATCH_SIZE", 2)
    for epochs in [range(1, 31)] if at_once else [[epoch] for epoch in range(1, 31)]:
        save(tmp_path, epochs)
    assert read(tmp_path) == list(range(1, 31))
    assert max(path.stat().st_size for path in tmp_path.glob("*.db")) < 90_000


def test_a_log_at_its_limit_loses_the_oldest_pushes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_archive, "MAX_FILE_BYTES", 0)
    monkeypatch.setattr(local_archive, "MAX_FILES", 5)
    for epoch in range(1, 9):
        save(tmp_path, [epoch])
    assert read(tmp_path) == [4, 5, 6, 7, 8]


def test_the_log_has_the_last_13_months(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_archive, "MAX_FILE_BYTES", 0)
    for number in range(15):
        month = f"{2026 + number // 12}-{number % 12 + 1:02}"
        clock = {"strftime": lambda _, month=month: month, "time_ns": time.time_ns}
        monkeypatch.setattr(local_archive, "time", SimpleNamespace(**clock))
        save(tmp_path, [2 * number])
        save(tmp_path, [2 * number + 1])
    assert read(tmp_path) == list(range(4, 30))


@pytest.mark.parametrize("for_s", [0, 3600], ids=["", "temporary"])
def test_an_operator_who_is_killed_at_any_moment_loses_no_push(broker: Mosquitto, tmp_path: Path, for_s: int) -> None:
    fleet = BrokerFleet(broker, tmp_path)
    with fleet.operator("laptop") as operator:
        push(operator, range(1, 11))
    hosts = [f"laptop-{number}" for number in range(6)]
    for host in hosts:
        shutil.copytree(fleet.state_dir("laptop"), fleet.state_dir(host))
    with fleet.operator("office") as operator:
        push(operator, range(11, 21))
        push(operator, [21], for_s)
    write = Replica.save

    def work(host: str, writes: int) -> None:
        """Open the fleet, and be killed after so many writes."""
        remaining = iter(range(writes))

        def write_or_die(replica: Replica, messages: Mapping[str, bytes]) -> None:
            if next(remaining, None) is None:
                os.kill(os.getpid(), signal.SIGKILL)
            write(replica, messages)

        Replica.save = write_or_die  # type: ignore[method-assign]
        with fleet.operator(host) as operator:
            read_numbers(operator)

    for writes, host in enumerate(hosts):
        os.waitpid(fork(partial(work, host, writes)), 0)
        with fleet.operator(host) as operator:
            assert read_numbers(operator) == list(range(21, 0, -1)), f"{writes} writes"

"""A worker always starts, on the best values it has, and logs once what is wrong (cases W4, W10, C3, C4 and C6)."""

import asyncio
import os
import resource
import signal
import sqlite3
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from tars_settings import Fleet, Settings, fetch, join
from tars_settings.connection import notifier as connection_signal
from tars_settings.connection.mqtt import Connection
from tars_settings.errors import ConfigurationError
from tars_settings.protocol.status import FROZEN_MESSAGE
from tars_settings.storage.last_known_good import LastKnownGood
from tars_settings.storage.replica import Replica
from tests.support.brokers import Mosquitto
from tests.support.expired_waits import record_expired_waits
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.processes import run_as_ordinary_user
from tests.support.runtimes import SetRuntime
from tests.support.waiting import wait_for_worker, wait_until


class SttSettings(Settings, service="stt-worker"):
    vad_threshold: float = 0.5
    silence_s: int = 2


@pytest.fixture
def stored(fleet: BrokerFleet) -> BrokerFleet:
    """Return a fleet after the worker has stored the value 0.6 and the broker was killed."""
    with fleet.operator() as operator, join(SttSettings) as live:
        operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
        wait_until(lambda: live.current.vad_threshold == 0.6)
    fleet.broker.kill()
    return fleet


def damage(path: Path) -> None:
    path.write_bytes(os.urandom(path.stat().st_size))


def test_without_a_broker_a_worker_uses_the_stored_values_and_logs_one_line(
    stored: BrokerFleet, caplog: pytest.LogCaptureFixture, set_runtime: SetRuntime
) -> None:
    transport = Mock(side_effect=Connection)
    set_runtime(stored.broker.url, transport=transport)
    with join(SttSettings) as live:
        assert live.current.vad_threshold == 0.6
        wait_until(lambda: transport.call_count > 3)
        assert not live.wait_until_ready(0)
    assert [("cannot connect" in line, "Start the broker" in line) for line in caplog.messages] == [(True, True)]
    assert SttSettings().vad_threshold == 0.6


def test_a_worker_that_may_not_follow_keeps_the_stored_values_and_says_so(
    operator: Fleet, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def push(threshold: float) -> None:
        operator.push("stt-worker", {"vad_threshold": threshold}, force=True)

    with join(SttSettings) as live:
        push(0.6)
        wait_until(lambda: live.current.vad_threshold == 0.6)
    push(0.7)
    caplog.clear()
    monkeypatch.setenv("TARS_SETTINGS_FOLLOW", "no")
    earlier_threads = set(threading.enumerate())
    with join(SttSettings) as live:
        assert live.wait_until_ready(), "it has nothing to wait for"
        wait_until(lambda: operator.workers()[0].status.problems)
        push(0.8)
        assert [live.current.vad_threshold, SttSettings().vad_threshold, fetch(SttSettings).vad_threshold] == [0.6] * 3
        assert [(w.is_online, w.status.problems) for w in operator.workers()] == [(False, (FROZEN_MESSAGE,))]
        wait_until(lambda: earlier_threads.issuperset(threading.enumerate()))
    assert (
        caplog.messages
        == ["SttSettings is frozen by TARS_SETTINGS_FOLLOW: using cached values, without live updates"] * 2
    )
    monkeypatch.delenv("TARS_SETTINGS_FOLLOW")
    with join(SttSettings) as live:
        wait_until(lambda: live.current.vad_threshold == 0.8 and not operator.workers()[0].status.problems)


def test_a_missing_fleet_is_logged_once_for_fetch_and_join(caplog: pytest.LogCaptureFixture) -> None:
    with join(fetch(SttSettings)):
        (message,) = caplog.messages
    assert "uses local settings only" in message


def test_fetch_explains_that_it_takes_a_class() -> None:
    with pytest.raises(TypeError, match=r"write fetch\(SttSettings\)"):
        fetch(SttSettings())


def test_with_a_damaged_replica_a_worker_uses_the_last_known_good_values(
    stored: BrokerFleet, caplog: pytest.LogCaptureFixture
) -> None:
    damage(stored.replica())
    with join(SttSettings) as live:
        assert live.current.vad_threshold == SttSettings().vad_threshold == 0.6
    assert len([line for line in caplog.messages if "was corrupt" in line]) == 1


@pytest.mark.parametrize("is_worker", [True, False])
def test_last_known_good_values_replace_a_damaged_journal_beside_an_intact_one(
    fleet: BrokerFleet, is_worker: bool
) -> None:
    with fleet.operator() as operator:
        operator.push("_all", {"silence_s": 3}, force=True)
        operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
    fetch(SttSettings, 30)
    replica = Replica(fleet.replica())
    (topic,) = (topic for topic in replica.topics() if "/stt-worker/" in topic)
    replica.save({topic: b"damaged"})
    fleet.broker.forget(topic)
    if is_worker:
        with join(SttSettings) as live:
            wait_until(lambda: live.status.state == "degraded")
            settings = live.current
    else:
        settings = fetch(SttSettings, 30)
    assert (settings.vad_threshold, settings.silence_s) == (0.6, 3)


def test_a_value_that_makes_the_program_fail_can_be_corrected(operator: Fleet) -> None:
    def run_program(silence_s: int) -> None:
        with join(SttSettings) as live:
            wait_until(lambda: live.current.silence_s == silence_s)
            1 / live.current.silence_s

    operator.push("stt-worker", {"silence_s": 0}, force=True)
    with pytest.raises(ZeroDivisionError):
        run_program(0)
    operator.push("stt-worker", {"silence_s": 3}, force=True)
    with join(SttSettings) as live:
        assert live.current.silence_s == 3


def test_after_an_orderly_end_the_next_start_does_not_wait_for_the_broker(stored: BrokerFleet) -> None:
    def start_and_close() -> None:
        live = join(SttSettings).start()
        live.close()

    def start_and_exit() -> None:
        with pytest.raises(SystemExit), join(SttSettings):
            sys.exit()

    async def join_until_cancelled() -> None:
        async with join(SttSettings):
            task = asyncio.current_task()
            assert task
            task.cancel()
            await asyncio.sleep(60)

    def start_and_cancel() -> None:  # Ctrl-C does this.
        with pytest.raises(asyncio.CancelledError):
            asyncio.run(join_until_cancelled())

    def start_in_a_generator() -> None:  # Fixtures and dependencies of FastAPI are generators.
        def generate() -> Iterator[None]:
            with join(SttSettings):
                yield

        generator = generate()
        next(generator)
        del generator

    for run in (start_and_close, start_and_exit, start_and_cancel, start_in_a_generator):
        run()
        with record_expired_waits() as expired_s:
            run()
        assert expired_s == []


def test_changed_last_known_good_values_are_not_used(stored: BrokerFleet, caplog: pytest.LogCaptureFixture) -> None:
    stored.replica().unlink()
    for path in stored.replica().parent.rglob("*"):
        if path.is_file():
            damage(path)
    with join(SttSettings) as live:
        assert live.current.vad_threshold == 0.5
    assert len([line for line in caplog.messages if "last-known-good" in line]) == 1


def test_last_known_good_values_stay_in_use_until_the_broker_has_journals_again(
    stored: BrokerFleet,
) -> None:
    damage(stored.replica())
    stored.broker.restart(empty=True)
    stored.publish_trust()
    with join(SttSettings) as live:
        assert live.wait_until_ready(30)
        assert live.current.vad_threshold == 0.6


def test_without_a_writable_directory_a_worker_follows_the_fleet(
    operator: Fleet, fleet: BrokerFleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    fleet.state_dir().write_text("not a directory")
    worker = start_worker(SttSettings)
    operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
    wait_until(lambda: worker.state.settings["vad_threshold"] == 0.6)
    wait_until(lambda: worker.state.log)
    operator.push("stt-worker", {"silence_s": 3}, force=True)
    assert [str(fleet.state_dir()) in line for line in worker.state.log] == [True]


def test_on_a_full_disk_a_worker_follows_the_fleet_and_saves_later(
    operator: Fleet, fleet: BrokerFleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
    worker = start_worker(SttSettings)
    wait_until(lambda: list(fleet.state_dir().rglob("*.cache")))  # Everything is saved.
    wait_until(lambda: any(it.is_online for it in operator.workers()))  # The worker may report after it has saved.
    _, maximum = resource.prlimit(worker.pid, resource.RLIMIT_FSIZE, (100, resource.RLIM_INFINITY))
    assert operator.push("stt-worker", {"vad_threshold": 0.8}, force=True).applied
    wait_until(lambda: worker.state.status.problems)
    wait_until(lambda: operator.workers()[0].status.problems)
    assert len(worker.state.log) == 1, worker.state.log
    resource.prlimit(worker.pid, resource.RLIMIT_FSIZE, (maximum, maximum))
    operator.push("_all", {"silence_s": 3}, force=True)
    wait_until(lambda: not operator.workers()[0].status.problems)
    wait_until(lambda: SttSettings().model_dump() == {"vad_threshold": 0.8, "silence_s": 3})


def test_a_worker_reads_a_disk_that_it_cannot_write(fleet: BrokerFleet, caplog: pytest.LogCaptureFixture) -> None:
    def start_twice(directory: Path) -> None:
        os.environ["TARS_SETTINGS_STATE_DIR"] = str(directory / "state")
        with join(SttSettings) as live:
            wait_until(lambda: live.current.vad_threshold == 0.6)
        for path in (directory / "state", *(directory / "state").rglob("*")):
            path.chmod(0o500 if path.is_dir() else 0o400)
        with join(SttSettings) as live:
            assert live.current.vad_threshold == 0.6
            assert live.wait_until_ready(30)
            wait_until(lambda: len(caplog.messages) == 1)
        assert "cannot be written" in caplog.text

    with fleet.operator() as operator:
        operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
    run_as_ordinary_user(start_twice)


def test_programs_start_if_they_may_not_look_into_the_home_directory(fleet: BrokerFleet) -> None:
    """Containers can have `HOME=/root` and another user. ProtectHome of systemd has the same effect."""

    def start_programs(home: Path) -> None:
        home.chmod(0)
        os.environ["TARS_SETTINGS_STATE_DIR"] = str(home / "state")
        assert SttSettings().vad_threshold == 0.5
        assert fetch(SttSettings).vad_threshold == 0.6
        with join(SttSettings) as live:
            wait_until(lambda: live.current.vad_threshold == 0.6)

    with fleet.operator() as operator:
        operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
    run_as_ordinary_user(start_programs)


def test_a_locked_replica_does_not_stop_a_worker(
    operator: Fleet, fleet: BrokerFleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    worker = start_worker(SttSettings)
    wait_for_worker(operator, "stt-worker")
    operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
    wait_until(fleet.replica().exists)
    lock = sqlite3.connect(fleet.replica(), isolation_level=None)
    lock.execute("BEGIN EXCLUSIVE")
    assert operator.push("stt-worker", {"vad_threshold": 0.7}, force=True).applied
    lock.close()
    assert worker.state.settings["vad_threshold"] == 0.7


@pytest.mark.posix
def test_an_unreadable_key_file_is_an_error(fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    key_file = fleet.directory / "fleet.key"
    key_file.write_text(str(fleet.key))
    key_file.chmod(0o644)
    monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", str(key_file))
    with pytest.raises(ConfigurationError, match="chmod 600"), join(SttSettings):
        pass


def test_a_fleet_key_for_another_service_is_an_error(fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", str(fleet.key.for_service("tts-worker")))
    with pytest.raises(ConfigurationError, match="tts-worker"), join(SttSettings):
        pass


def test_the_variables_can_stand_in_the_env_file_of_the_class(
    broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fleet = BrokerFleet(broker, tmp_path)
    lines = [f"{name}={value}" for name, value in fleet.environment().items()]
    (tmp_path / ".env").write_text("\n".join([*lines, "SILENCE_S=4"]))

    class DotenvSettings(SttSettings, env_file=tmp_path / ".env"):
        pass

    with fleet.operator() as operator, join(DotenvSettings) as live:
        operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
        wait_until(lambda: (live.current.vad_threshold, live.current.silence_s) == (0.6, 4))


def test_a_worker_starts_without_a_thread_and_follows_as_soon_as_the_system_allows_one(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Containers and users have limits for threads. A program can wait for changes when there is room again."""
    monkeypatch.setattr(connection_signal, "RETRY_S", 0.01)
    with fleet.operator() as operator:
        operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
    _, maximum = resource.getrlimit(resource.RLIMIT_NPROC)

    def start(directory: Path) -> None:
        os.environ["TARS_SETTINGS_STATE_DIR"] = str(directory / "state")
        resource.setrlimit(resource.RLIMIT_NPROC, (1, maximum))
        with join(SttSettings) as live:
            assert live.current.vad_threshold == 0.5
            assert "pids_limit" in live.status.problems[0]
            signal.signal(signal.SIGALRM, lambda *_: resource.setrlimit(resource.RLIMIT_NPROC, (maximum, maximum)))
            signal.setitimer(signal.ITIMER_REAL, 0.2)
            assert next(live.watch()).new.vad_threshold == 0.6
        assert len(caplog.messages) == 1

    run_as_ordinary_user(start)


def test_a_worker_follows_after_a_fork_that_used_up_the_last_thread(fleet: BrokerFleet) -> None:
    _, maximum = resource.getrlimit(resource.RLIMIT_NPROC)

    def fork_at_the_limit(directory: Path) -> None:
        os.environ["TARS_SETTINGS_STATE_DIR"] = str(directory / "state")
        with join(SttSettings) as live:
            assert live.wait_until_ready(30)
            resource.setrlimit(resource.RLIMIT_NPROC, (1, maximum))
            with pytest.raises(BlockingIOError):
                os.fork()
            assert live.status.state == "offline"
            resource.setrlimit(resource.RLIMIT_NPROC, (maximum, maximum))
            assert live.wait_until_ready(30)

    run_as_ordinary_user(fork_at_the_limit)


def test_a_worker_that_cannot_save_stays_connected(operator: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without free file descriptors, the system refuses everything that a save needs."""
    monkeypatch.setattr(LastKnownGood, "save", Mock(side_effect=OSError("too many open files")))
    with join(SttSettings) as live:
        wait_until(lambda: "settings cannot be saved" in str(live.status.problems))
        operator.push("stt-worker", {"vad_threshold": 0.6}, force=True)
        assert (live.current.vad_threshold, live.status.state) == (0.6, "ready")

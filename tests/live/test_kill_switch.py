"""The kill switch holds while other processes with the same state directory receive live updates."""

import json
import os
import subprocess
import sys
from collections.abc import Callable

import pytest

from tars_settings import Fleet, Settings, fetch, join
from tars_settings.errors import StorageError
from tars_settings.protocol.status import is_frozen
from tars_settings.storage.last_known_good import LastKnownGood
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.waiting import wait_until

Start = Callable[..., WorkerProcess]


class AppSettings(Settings, service="app"):
    level: int = 0
    zone: int = 0
    own: int = 0


class WebSettings(AppSettings, service="web"):
    pass


PROGRAM = """
import sys
from tars_settings import Settings, fetch, join

class AppSettings(Settings, service="app"):
    level: int = 0
    zone: int = 0
    own: int = 0

print(AppSettings().model_dump_json(), fetch(AppSettings).model_dump_json())
if "join" in sys.argv:
    with join(AppSettings) as live:
        print(live.current.model_dump_json())
"""

LATE_GROUP_PROGRAM = """
import os
from tars_settings import Settings, fetch, join

class Placement(Settings, service="app"):
    site: str = "north"

class AppSettings(Placement):
    zone: int

del os.environ["TARS_SETTINGS_GROUPS"]
os.environ["TARS_SETTINGS_GROUPS"] = fetch(Placement).site
with join(fetch(AppSettings)) as live:
    print(live.current.zone)
"""


@pytest.fixture(autouse=True)
def _group(fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TARS_SETTINGS_GROUPS", "north")


def run_frozen(*arguments: str) -> set[tuple[int, ...]]:
    """Return the distinct values that a new, frozen process gets from `Settings()`, `fetch` and perhaps `join`."""
    command, environment = [sys.executable, "-c", PROGRAM, *arguments], os.environ | {"TARS_SETTINGS_FOLLOW": "no"}
    output = subprocess.check_output(command, env=environment, timeout=60)
    return {tuple(json.loads(text).values()) for text in output.split()}


def push_and_store(operator: Fleet, value: int, model: type[AppSettings], start_worker: Start, **env: str) -> None:
    """Push to `_all` and a group, and let a worker on the shared host store the values."""
    operator.push("_all", {"level": value}, force=True)
    operator.push(f"{model.model_config['service']}@north", {"zone": value}, force=True)
    worker = start_worker(model, **env)
    wait_until(lambda: (worker.state.settings["level"], worker.state.settings["zone"]) == (value, value))
    worker.stop()


def test_a_frozen_worker_keeps_its_values_until_it_runs_without_the_switch(
    operator: Fleet, start_worker: Start
) -> None:
    operator.push("app@pi-3", {"own": 7}, force=True)
    push_and_store(operator, 1, AppSettings, start_worker)
    push_and_store(operator, 1, AppSettings, start_worker, TARS_SETTINGS_INSTANCE="second")
    push_and_store(operator, 2, WebSettings, start_worker)
    assert run_frozen("join") == {(1, 1, 7)}

    push_and_store(operator, 3, AppSettings, start_worker, TARS_SETTINGS_INSTANCE="second")
    assert fetch(AppSettings).level == AppSettings().level == 3, "a script without the switch"
    assert run_frozen("join") == {(1, 1, 7)}
    frozen = start_worker(AppSettings, TARS_SETTINGS_FOLLOW="no")
    wait_until(lambda: [w.name for w in operator.workers() if is_frozen(w.status)] == ["app@pi-3"])
    assert frozen.state.settings == {"level": 1, "zone": 1, "own": 7}
    frozen.stop()

    push_and_store(operator, 4, AppSettings, start_worker)
    wait_until(lambda: not any(is_frozen(w.status) for w in operator.workers()))
    push_and_store(operator, 5, WebSettings, start_worker)
    assert run_frozen("join") == {(4, 4, 7)}


def test_a_frozen_worker_keeps_the_values_of_a_group_that_it_sets_after_a_first_fetch(
    operator: Fleet, start_worker: Start
) -> None:
    command, environment = [sys.executable, "-c", LATE_GROUP_PROGRAM], os.environ | {"TARS_SETTINGS_FOLLOW": "no"}
    push_and_store(operator, 1, AppSettings, start_worker)
    assert int(subprocess.check_output(command, env=environment, timeout=60)) == 1
    push_and_store(operator, 2, AppSettings, start_worker, TARS_SETTINGS_INSTANCE="second")
    assert int(subprocess.check_output(command, env=environment, timeout=60)) == 1


def test_frozen_processes_of_one_instance_each_keep_the_values_of_their_own_group(
    operator: Fleet, start_worker: Start
) -> None:
    blue = {"level": 5, "zone": 0, "own": 0}
    green = {"level": 6, "zone": 6, "own": 0}
    operator.push("app@blue", {"level": 5}, force=True)
    operator.push("app@green", {"level": 6, "zone": 6}, force=True)
    operator.push("app@second", {"own": 7}, force=True)

    def run_until(expected: dict[str, int], **environment: str) -> None:
        worker = start_worker(AppSettings, **environment)
        wait_until(lambda: worker.state.settings == expected)
        worker.stop()

    run_until(blue, TARS_SETTINGS_GROUPS="blue")
    run_until(green, TARS_SETTINGS_GROUPS="green")
    run_until(green | {"own": 7}, TARS_SETTINGS_GROUPS="green", TARS_SETTINGS_INSTANCE="second")
    assert start_worker(AppSettings, TARS_SETTINGS_GROUPS="green", TARS_SETTINGS_FOLLOW="no").state.settings == green

    operator.push("app@blue", {"level": 8}, force=True)
    run_until({"level": 8, "zone": 0, "own": 7}, TARS_SETTINGS_GROUPS="blue", TARS_SETTINGS_INSTANCE="second")
    assert start_worker(AppSettings, TARS_SETTINGS_GROUPS="blue", TARS_SETTINGS_FOLLOW="no").state.settings == blue


def test_a_script_that_never_joins_is_frozen_too(operator: Fleet, start_worker: Start) -> None:
    operator.push("_all", {"level": 1}, force=True)
    fetch(AppSettings, 60)
    assert run_frozen() == {(1, 0, 0)}
    push_and_store(operator, 2, WebSettings, start_worker)
    assert run_frozen() == {(1, 0, 0)}
    assert fetch(AppSettings).level == 2
    assert run_frozen() == {(2, 0, 0)}


def test_a_worker_does_not_revert_to_the_values_of_a_script_that_was_frozen_earlier(
    operator: Fleet, start_worker: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    worker = start_worker(AppSettings)
    wait_until(lambda: worker.state.status.state == "ready")
    fetch(AppSettings, 60)  # The worker may not have saved its values yet.
    assert run_frozen() == {(0, 0, 0)}
    operator.push("app", {"level": 1}, force=True)
    wait_until(lambda: worker.state.settings["level"] == 1)
    worker.stop()
    monkeypatch.setenv("TARS_SETTINGS_FOLLOW", "no")
    with join(settings := AppSettings()):
        assert settings.level == 1


def test_a_process_that_cannot_write_keeps_its_values_and_warns(
    operator: Fleet, start_worker: Start, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(*_: object) -> None:
        raise StorageError("Read-only file system")

    push_and_store(operator, 1, AppSettings, start_worker)
    monkeypatch.setenv("TARS_SETTINGS_FOLLOW", "no")
    with monkeypatch.context() as patch:
        patch.setattr(LastKnownGood, "save", fail)
        settings = AppSettings()
    assert "so a restart may change them: Read-only file system" in caplog.text
    push_and_store(operator, 2, AppSettings, start_worker, TARS_SETTINGS_FOLLOW="yes", TARS_SETTINGS_INSTANCE="second")
    with join(settings):
        assert [settings.level, AppSettings().level, fetch(AppSettings).level] == [1, 1, 1]

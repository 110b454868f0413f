"""`join(settings)`: an object that the modules of a program have imported follows the fleet."""

import copy
import pickle
import threading
from functools import cached_property
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, ConfigDict, Field, FilePath, PrivateAttr

from tars_settings import Settings, explain, join
from tars_settings.testing import InMemoryFleet, override
from tests.support.processes import run_in_child
from tests.support.waiting import wait_until
from tests.support.worker_internals import reload_and_wait


class Database(BaseModel):
    host: str = "localhost"
    port: int = 5432


class Audio(BaseModel):
    model_config = ConfigDict(frozen=True)
    gain: float = 1.0


class AppSettings(Settings, service="app", extra="allow"):
    a: int = 1
    b: int = 1
    port: int = 80
    words: list[str] = ["tars"]
    db: Database = Database()
    spare: Database | None = None
    audio: Audio = Audio()
    _lock: Any = PrivateAttr(default_factory=threading.Lock)

    @cached_property
    def total(self) -> int:
        return self.a + self.b


def test_every_module_that_has_the_object_sees_a_push(tars_fleet: InMemoryFleet) -> None:
    settings = AppSettings()
    db, audio, words = settings.db, settings.audio, settings.words
    assert settings.total == 2
    with join(settings) as live:
        tars_fleet.push("app", {"a": 5, "db.port": 1, "audio.gain": 3, "more": 7}, force=True)
        assert (settings.a, settings.total, db.port, db.host) == (5, 6, 1, "localhost")
        assert (settings.audio.gain, audio.gain) == (3, 1), "the program could not assign a field of a frozen model"
        assert settings.words is words
        assert settings.model_extra == {"more": 7}
        assert str(explain(settings, "a")).startswith("a = 5\n  from fleet, revision 1 of app")
        assert pickle.loads(pickle.dumps(copy_without_lock(settings))).a == copy.copy(settings).a == 5
        tars_fleet.push("app", unset=["a", "more"])
        assert (settings.a, settings.total, settings.model_extra) == (1, 2, {})
        assert settings.model_fields_set == live.current.model_fields_set
    tars_fleet.push("app", {"a": 6})
    assert settings.a == 1, "it has left the fleet"


def copy_without_lock(settings: AppSettings) -> AppSettings:
    result = settings.model_copy()
    result._lock = None
    return result


def test_what_the_program_has_set_stays_until_somebody_pushes_the_same_setting(tars_fleet: InMemoryFleet) -> None:
    settings = AppSettings(port=8000)
    lock = settings._lock
    settings.b = 7
    settings.db.host = "db"
    settings.words.append("computer")
    with join(settings) as live:
        settings.a = 3
        tars_fleet.push("app", {"port": 1, "db.port": 2})
        assert (settings.a, settings.b, settings.port, live.current.port) == (3, 7, 8000, 8000)
        assert (settings.db.host, settings.db.port, settings.words) == ("db", 2, ["tars", "computer"])
        assert settings._lock is lock
        tars_fleet.push("app", {"b": 2, "db.host": "new"})
        assert (settings.b, settings.db.host) == (2, "new")
        reload_and_wait(live)
        tars_fleet.push("app", {"b": 3})
        assert settings.port == 8000


def test_a_change_has_the_former_values_also_of_nested_models(tars_fleet: InMemoryFleet) -> None:
    settings = AppSettings()
    with join(settings) as live:
        changes = live.watch("spare")
        for port in (1, 2):
            tars_fleet.push("app", {"spare.port": port})
            change = next(changes)
            assert (change.old.spare and change.old.spare.port, change.new.spare.port) == (port - 1 or None, port)
            assert settings.spare.port == port


def test_other_threads_never_see_half_of_an_assignment(tars_fleet: InMemoryFleet) -> None:
    settings, is_over = AppSettings(), threading.Event()
    mixed = []

    def read() -> None:
        while not is_over.is_set():
            values = settings.model_dump()
            mixed.extend([values] if values["a"] != values["b"] else [])

    thread = threading.Thread(target=read)
    with join(settings):
        thread.start()
        for number in range(2, 30):
            tars_fleet.push("app", {"a": number, "b": number})
        is_over.set()
        thread.join()
    assert settings.a == 29
    assert not mixed


class FrozenSettings(Settings, service="app", frozen=True):
    a: int = 1


class PartlyFrozenSettings(Settings, service="app"):
    a: int = Field(default=1, frozen=True)


@pytest.mark.parametrize("model", [FrozenSettings, PartlyFrozenSettings])
def test_a_frozen_object_is_refused(model: type[Settings]) -> None:
    with pytest.raises(TypeError, match=rf"{model.__name__} is frozen, .*: join\({model.__name__}\), and read live"):
        join(model())


def test_another_object_is_refused() -> None:
    with pytest.raises(TypeError, match=r"needs a tars_settings.Settings class or instance, not int$"):
        join(3)


class FileSettings(Settings, service="app"):
    file: FilePath
    a: int = 1


def test_copies_and_objects_whose_values_are_not_valid_any_more_follow(
    tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("old", "new"):
        (tmp_path / name).touch()
    monkeypatch.setenv("FILE", str(tmp_path / "old"))
    settings = FileSettings()
    (tmp_path / "old").unlink()
    monkeypatch.setenv("FILE", str(tmp_path / "new"))
    copied = AppSettings(a=2).model_copy()
    with join(settings), join(copied):
        assert settings.file.name == "new"
        tars_fleet.push("app", {"a": 5})
        assert (settings.a, copied.a) == (5, 5)


def test_overrides_of_a_test_apply_and_end(tars_fleet: InMemoryFleet) -> None:
    settings = AppSettings()
    with join(settings) as live:
        tars_fleet.push("app", {"a": 2})
        with override(AppSettings, a=9, b=3):
            assert (settings.a, settings.b, live.current.a) == (9, 3, 9)
            tars_fleet.push("app", {"b": 5, "port": 3})
            assert (settings.a, settings.b, settings.port) == (9, 3, 3)
        assert (settings.a, settings.b, settings.port) == (2, 5, 3)
    with override(AppSettings, a=9):
        assert settings.a == 9
    assert settings.a == 2


def test_several_objects_and_their_class_follow_side_by_side(tars_fleet: InMemoryFleet) -> None:
    one, two, alone = AppSettings(), AppSettings(b=4), AppSettings()
    with join(one), join(two), join(AppSettings) as live:
        tars_fleet.push("app", {"a": 2, "b": 2})
        assert (one.a, one.b, two.a, two.b, live.current.b, alone.a) == (2, 2, 2, 4, 2, 1)


def test_a_forked_child_follows_too(tars_fleet: InMemoryFleet) -> None:
    settings = AppSettings()
    with join(settings):
        tars_fleet.push("app", {"a": 2})
        run_in_child(lambda: wait_until(lambda: settings.a == 2))

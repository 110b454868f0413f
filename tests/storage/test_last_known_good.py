import os
import resource
import shutil
import signal
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import diskcache
import pytest

from tars_settings.errors import StorageError
from tars_settings.storage import last_known_good
from tars_settings.storage.last_known_good import BytesDisk, LastKnownGood
from tars_settings.storage.locks import exclusive
from tests.support.processes import fork, run_in_child

KEY, OLD_KEY = b"k" * 32, b"o" * 32
SETTINGS = b'{"api_key": "hunter2 hunter2 hunter2"}'


class Bomb:
    """Creates a directory when it is unpickled."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def __reduce__(self) -> tuple[Callable[[str], None], tuple[str]]:
        return os.mkdir, (str(self.path),)


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return tmp_path / "state" / "last-known-good"


@pytest.fixture
def store(directory: Path) -> Iterator[LastKnownGood]:
    store = LastKnownGood(directory, [KEY])
    yield store
    store.close()


def test_saved_settings_are_there_for_the_next_process(directory: Path, store: LastKnownGood) -> None:
    assert store.load("stt") is None
    assert not directory.exists()
    store.save("stt", b"old")
    store.save("tts", b"other")
    store.save("stt", SETTINGS)
    assert LastKnownGood(directory, [KEY]).load("stt") == SETTINGS
    assert LastKnownGood(directory, [KEY]).load("tts") == b"other"


def test_saving_recreates_a_deleted_state_directory(directory: Path, store: LastKnownGood) -> None:
    store.save("stt", b"old")
    shutil.rmtree(directory.parent)
    store.save("stt", SETTINGS)
    assert LastKnownGood(directory, [KEY]).load("stt") == SETTINGS


def test_the_next_process_does_not_write_equal_settings_again(directory: Path, store: LastKnownGood) -> None:
    store.save("stt", SETTINGS)
    (file,) = directory.iterdir()
    before = file.stat()
    LastKnownGood(directory, [KEY]).save("stt", SETTINGS)
    assert (file.stat().st_ino, file.stat().st_mtime_ns) == (before.st_ino, before.st_mtime_ns)


def test_equal_content_is_written_again_only_if_the_file_has_changed(directory: Path, store: LastKnownGood) -> None:
    store.save("stt", SETTINGS)
    (file,) = directory.iterdir()
    before = file.read_bytes(), file.stat().st_ino
    store.save("stt", SETTINGS)
    assert (file.read_bytes(), file.stat().st_ino) == before
    file.write_bytes(b"corrupt")
    store.save("stt", SETTINGS)
    assert store.load("stt") == SETTINGS


def test_content_that_another_process_has_replaced_is_saved_again(directory: Path, store: LastKnownGood) -> None:
    with closing(LastKnownGood(directory, [KEY], "other")) as other:
        store.save("stt", SETTINGS)
        other.save("stt", b"other")
        store.save("stt", SETTINGS)
        assert other.load("stt") == SETTINGS


def test_a_process_that_hangs_with_the_lock_does_not_prevent_saving(
    directory: Path, store: LastKnownGood, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(last_known_good, "LOCK_TIMEOUT_S", 0.05)
    with exclusive(directory.with_suffix(".lock"), 0):
        store.save("stt", SETTINGS)
    assert store.load("stt") == SETTINGS


def test_no_plain_text_is_on_the_disk(directory: Path, store: LastKnownGood, monkeypatch: pytest.MonkeyPatch) -> None:
    written: list[bytes] = []
    remove = shutil.rmtree

    def look_before_removal(temporary: str, **options: bool) -> None:
        written.extend(file.read_bytes() for file in Path(temporary).glob("*"))
        remove(temporary, **options)

    monkeypatch.setattr(shutil, "rmtree", look_before_removal)
    store.save("stt", SETTINGS)
    store.load("stt")
    store.close()
    written.extend(file.read_bytes() for file in directory.iterdir())
    assert len(written) == 3
    assert not any(b"hunter2" in content for content in written)


def test_nothing_remains_in_the_temporary_directory(
    tmp_path: Path, store: LastKnownGood, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    killed = fork(lambda: [store.save("stt", b"old"), os.kill(os.getpid(), signal.SIGKILL)])
    os.waitpid(killed, 0)
    (left,) = (tmp_path / "temporary").iterdir()
    assert left.stat().st_mode & 0o077 == 0
    store.save("stt", SETTINGS)
    assert list((tmp_path / "temporary").iterdir()) == [left]
    assert store.load("stt") == SETTINGS
    store.close()
    assert list((tmp_path / "temporary").iterdir()) == []


@pytest.mark.posix
def test_the_system_can_delete_temporary_files(
    tmp_path: Path, store: LastKnownGood, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    store.save("stt", b"old")
    for file in (tmp_path / "temporary").glob("*/*"):
        file.unlink()
    store.save("stt", SETTINGS)
    assert store.load("stt") == SETTINGS


def test_a_temporary_directory_is_not_required(
    tmp_path: Path, directory: Path, store: LastKnownGood, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    store.save("stt", SETTINGS)
    assert store.load("stt") == SETTINGS
    store.close()
    assert len(list(directory.iterdir())) == 1


def flip(content: bytes, position: int) -> bytes:
    changed = bytearray(content)
    changed[position] ^= 1
    return bytes(changed)


def planted_cache(_: bytes) -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        with diskcache.Cache(directory) as cache:
            cache["settings"] = Bomb(Path("/nonexistent/fired"))
        return Path(directory, "cache.db").read_bytes()


DAMAGE: dict[str, Callable[[bytes], bytes]] = {
    "first byte": lambda content: flip(content, 0),
    "a byte in the middle": lambda content: flip(content, len(content) // 2),
    "last byte": lambda content: flip(content, -1),
    "truncated": lambda content: content[:-4096],
    "longer": lambda content: content + bytes(4096),
    "empty": lambda content: b"",
    "garbage": lambda content: b"garbage, " * 1000,
    "huge": lambda content: content + bytes(50_000_000),
    "cache without a seal": planted_cache,
    "cache with a wrong seal": lambda content: content[:32] + planted_cache(content),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_a_changed_file_is_not_used(
    directory: Path, store: LastKnownGood, damage: str, caplog: pytest.LogCaptureFixture
) -> None:
    store.save("stt", SETTINGS)
    (file,) = directory.iterdir()
    file.write_bytes(DAMAGE[damage](file.read_bytes()))
    assert store.load("stt") is None
    assert len(caplog.records) == 1
    assert "cannot be used" in caplog.text
    store.save("stt", SETTINGS)
    assert store.load("stt") == SETTINGS


def test_settings_of_another_service_are_not_used(directory: Path, store: LastKnownGood) -> None:
    store.save("stt", SETTINGS)
    (file,) = directory.iterdir()
    file.rename(file.with_name(file.name.replace("stt", "tts")))
    assert store.load("tts") is None


def test_the_old_key_can_read_until_settings_are_saved_with_the_new_key(directory: Path) -> None:
    with closing(LastKnownGood(directory, [OLD_KEY])) as before_rotation:
        before_rotation.save("stt", SETTINGS)
    during_rotation = LastKnownGood(directory, [KEY, OLD_KEY])
    assert during_rotation.load("stt") == SETTINGS
    assert LastKnownGood(directory, [KEY]).load("stt") is None
    during_rotation.save("stt", SETTINGS)
    during_rotation.close()
    assert LastKnownGood(directory, [KEY]).load("stt") == SETTINGS


def test_a_planted_pickle_is_never_unpickled(tmp_path: Path) -> None:
    fired = tmp_path / "fired"
    with diskcache.Cache(str(tmp_path / "cache")) as cache:
        cache["settings"] = cache[(Bomb(fired),)] = Bomb(fired)
    with diskcache.Cache(str(tmp_path / "cache"), disk=BytesDisk) as cache:
        assert isinstance(cache["settings"], bytes)
        assert len(list(cache)) == 2
    assert not fired.exists()
    with diskcache.Cache(str(tmp_path / "cache")) as cache:
        cache.get("settings")
    assert fired.exists(), "the test is wrong: even diskcache itself does not unpickle this value"


def test_a_full_disk_keeps_the_saved_settings(directory: Path, store: LastKnownGood) -> None:
    store.save("stt", SETTINGS)

    def save_on_a_full_disk() -> None:
        resource.setrlimit(resource.RLIMIT_FSIZE, (10_000, 10_000))
        with pytest.raises(StorageError, match="cannot be"):
            LastKnownGood(directory, [KEY], "child").save("stt", b"new")

    run_in_child(save_on_a_full_disk)
    assert store.load("stt") == SETTINGS
    assert len(list(directory.iterdir())) == 1


def test_settings_that_cannot_be_saved_raise_a_storage_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(StorageError, match="cannot be used"):
        LastKnownGood(tmp_path / "file", [KEY]).save("stt", SETTINGS)


def test_several_processes_can_write_at_once(directory: Path) -> None:
    contents = [letter * 1000 for letter in (b"a", b"b", b"c")]

    def save_often(content: bytes) -> None:
        store = LastKnownGood(directory, [KEY], content.decode())
        for count in range(5):
            store.save("stt", content + b"%d" % count)
            saved = store.load("stt")
            assert saved is not None
            assert saved[:-1] in contents
        store.close()

    children = [fork(partial(save_often, content)) for content in contents]
    assert [os.waitpid(child, 0)[1] for child in children] == [0, 0, 0]
    assert len(list(directory.iterdir())) == 1


def test_content_may_have_exactly_the_maximum_size(store: LastKnownGood, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(last_known_good, "MAX_SAVED_BYTES", 4)
    store.save("stt", b"1234")
    with pytest.raises(StorageError, match="5 bytes exceed the size limit"):
        store.save("stt", b"12345")
    assert store.load("stt") == b"1234"


def test_only_bytes_are_fetched_from_the_database(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="not bytes"):
        BytesDisk(tmp_path).fetch(1, None, "text", _read=False)


def test_equal_content_of_a_version_without_fingerprints_is_not_written_again(
    directory: Path, store: LastKnownGood, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as old_version:
        old_version.setattr(last_known_good, "_fingerprint", lambda *_: b"")
        store.save("stt", SETTINGS)
    store.close()
    saved = (directory / "stt.cache").read_bytes()
    store.save("stt", SETTINGS)
    assert (directory / "stt.cache").read_bytes() == saved

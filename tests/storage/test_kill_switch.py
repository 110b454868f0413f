"""The values that the kill switch pins."""

import tempfile

from tars_settings.storage.kill_switch import Pin

KEYS = [b"k" * 32]


def test_pinned_values_last_until_they_are_deleted_and_leave_no_temporary_files(tmp_path, monkeypatch, caplog):
    (temporary := tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    pin = Pin(tmp_path / "pins", "stt", KEYS)
    assert pin.load() is None
    pin.save(b"values")
    assert Pin(tmp_path / "pins", "stt", KEYS).load() == b"values"
    assert Pin(tmp_path / "pins", "tts", KEYS).load() is None
    pin.delete()
    pin.delete()
    assert pin.load() is None
    assert not list(temporary.iterdir())
    assert not caplog.messages


def test_an_unusable_directory_causes_one_warning(tmp_path, caplog):
    (tmp_path / "file").touch()
    pin = Pin(tmp_path / "file" / "pins", "stt", KEYS)
    assert pin.load() is None
    pin.save(b"values")
    [warning] = caplog.messages
    assert warning.startswith("the frozen values cannot be saved")

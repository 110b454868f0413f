"""Replacing a file: what is synced, and what happens while Windows keeps it open."""

import os
from unittest.mock import Mock, patch

import pytest

from tars_settings.storage import private_files
from tars_settings.storage.corrupt_files import quarantine
from tars_settings.storage.private_files import replace_file, write_private_file


def test_an_unsynced_write_replaces_the_content_without_a_sync(tmp_path):
    with patch("os.fsync") as fsync:
        for content in (b"old", b"new"):
            write_private_file(tmp_path / "file", content, sync=False)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"new"]
    assert not fsync.called


def test_all_content_is_synced_while_the_old_file_is_still_in_place(tmp_path):
    (path := tmp_path / "file").write_bytes(b"old")
    seen = []
    with patch("os.fsync", lambda descriptor: seen.append((os.fstat(descriptor).st_size, path.read_bytes()))):
        write_private_file(path, b"12345")
    assert seen[0] == (5, b"old")


def test_a_rename_is_retried_for_a_second(tmp_path, monkeypatch):
    monkeypatch.setattr(private_files, "time", clock := Mock())
    assert replace_file(Mock(replace=Mock(side_effect=[PermissionError, tmp_path])), tmp_path) == tmp_path
    clock.reset_mock()
    with pytest.raises(PermissionError):
        replace_file(Mock(replace=Mock(side_effect=PermissionError)), tmp_path)
    assert sum(it.args[0] for it in clock.sleep.mock_calls) == pytest.approx(1)


def test_only_the_first_process_to_quarantine_a_file_logs_that(tmp_path, caplog):
    (path := tmp_path / "file").write_bytes(b"corrupt")
    quarantine(path)
    quarantine(path)
    assert (tmp_path / "file.damaged").read_bytes() == b"corrupt"
    assert len(caplog.messages) == 1

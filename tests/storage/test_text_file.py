"""Reading the text files that users supply."""

import io
import sys

import pytest

from tars_settings.errors import StorageError
from tars_settings.storage.text_file import HEAD_BYTES, decode_text, read_text_file


@pytest.fixture
def path(tmp_path):
    return tmp_path / "values.txt"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
def test_unicode_encodings_are_detected(path, encoding):
    path.write_bytes("name=Zoë".encode(encoding))
    assert read_text_file(path) == "name=Zoë"


def test_another_encoding_must_be_named(path):
    path.write_bytes("Zoë".encode("latin-1"))
    assert read_text_file(path, "latin-1") == "Zoë"
    assert read_text_file(path, errors="replace") == "Zo\ufffd"
    with pytest.raises(StorageError, match=r"values\.txt cannot be read: it is not encoded in UTF-8"):
        read_text_file(path)
    with pytest.raises(StorageError, match="not encoded in KLINGON"):
        read_text_file(path, "klingon")


def test_nul_bytes_after_a_power_loss_are_not_taken_for_utf_32():
    assert decode_text(bytes(7)) == "\0" * 7


def test_a_dash_reads_standard_input_and_leaves_it_open(monkeypatch):
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"piped")))
    assert read_text_file("-") == "piped"
    assert not sys.stdin.closed


def test_a_tilde_is_the_home_directory(path, monkeypatch):
    for name in ("HOME", "USERPROFILE"):
        monkeypatch.setenv(name, str(path.parent))
    with pytest.raises(StorageError, match=r"^~/values\.txt cannot be read: No such file or directory$"):
        read_text_file("~/values.txt")
    path.write_text("home")
    assert read_text_file("~/values.txt") == "home"


def test_a_file_may_reach_the_limit_but_not_exceed_it(path):
    path.write_text("12345")
    assert read_text_file(path, max_bytes=5) == "12345"
    with pytest.raises(StorageError, match=r"more than 4 bytes\. Shorten it$"):
        read_text_file(path, max_bytes=4, remedy="Shorten it")


def test_the_start_of_a_file_can_exempt_it_from_the_limit(path):
    text, heads = "x" + "ë" * HEAD_BYTES, []
    path.write_bytes(text.encode())
    assert read_text_file(path, max_bytes=HEAD_BYTES + 9, is_exempt=lambda head: not heads.append(head)) == text
    assert heads == [text[: HEAD_BYTES // 2] + "\ufffd"]

"""Reading the text files that users supply."""

import io
import sys

import pytest

from tars_settings.errors import StorageError
from tars_settings.storage.text_file import HEAD_BYTES, read_file, read_text_file


@pytest.fixture
def path(tmp_path):
    return tmp_path / "values.txt"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_utf_8_is_read_with_or_without_a_byte_order_mark(path, encoding):
    path.write_bytes("name=Zoë".encode(encoding))
    assert read_text_file(path) == "name=Zoë"


@pytest.mark.parametrize("text", ["name=Zoë", "name=Zoe"])
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le"])
def test_other_unicode_encodings_are_refused(path, encoding, text):
    path.write_bytes(text.encode(encoding))
    with pytest.raises(StorageError, match=r"values\.txt cannot be read: .*encoded in .*Save it as UTF-8$"):
        read_text_file(path)
    assert read_text_file(path, encoding) == text


def test_another_encoding_must_be_named(path):
    path.write_bytes("Zoë".encode("latin-1"))
    assert read_text_file(path, "latin-1") == "Zoë"
    with pytest.raises(StorageError, match=r"values\.txt cannot be read: it is not encoded in UTF-8"):
        read_text_file(path)
    with pytest.raises(StorageError, match="not encoded in KLINGON"):
        read_text_file(path, "klingon")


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
    content, heads = b"xy" * HEAD_BYTES, []
    path.write_bytes(content)
    assert read_file(path, max_bytes=HEAD_BYTES + 9, is_exempt=lambda head: not heads.append(head)) == content
    assert heads == [content[:HEAD_BYTES]]

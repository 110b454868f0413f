"""Reads a file that `export` has written."""

import re
from codecs import BOM_UTF8

from tars_settings.cli.formats.size_limit import Budget
from tars_settings.errors import StorageError
from tars_settings.limits import MAX_EXPANDED_BYTES
from tars_settings.storage.text_file import read_file

_REMEDY = "It does not look like a backup: pass a file that `tars-settings export` wrote, encoded in UTF-8"
_BACKUP_START = re.compile(rb'\s*+\[?\s*+\{\s*"(topic|line)"\s*:')
"""Matches the start of a backup. With `*` instead of the possessive `*+`, a run of blanks would take quadratic time."""


def read_backup(file: str) -> list[bytes]:
    """Return the lines of a backup of any size, or none if the file is blank.

    Raises StorageError if the file is unreadable, or if it is something else and exceeds the input limit.
    """
    # Do not decode the file as a whole, so that the intact lines of a damaged backup can still be restored.
    content = read_file(file, max_bytes=MAX_EXPANDED_BYTES, remedy=_REMEDY, is_exempt=_is_backup)
    if not _is_backup(content):
        line_count = max(content.count(b"\n"), content.count(b"\r"))
        try:
            Budget("its lines expand to", _REMEDY).spend(len(content), values=line_count)
        except ValueError as error:
            raise StorageError(f"{file} cannot be read: {error}") from None
    content = content.removeprefix(BOM_UTF8)
    return content.splitlines() if content.strip() else []


def _is_backup(content: bytes) -> bool:
    return _BACKUP_START.match(content.removeprefix(BOM_UTF8)) is not None

"""`export` and `import`: backup and restore."""

import json
import re
from pathlib import Path

import tars_settings
from tars_settings.cli.command import argument, command
from tars_settings.cli.formats.budget import Budget
from tars_settings.cli.terminal.output import Result, is_standard_output
from tars_settings.errors import StorageError
from tars_settings.limits import MAX_EXPANDED_BYTES
from tars_settings.storage.private_files import write_private_file
from tars_settings.storage.text_file import read_text_file

_REMEDY = "It does not look like a backup: pass a file that `tars-settings export` wrote"
_BACKUP_START = re.compile(r'\s*\[?\s*\{\s*"(topic|line)"\s*:')

_file_argument = argument("file", metavar="FILE", help="The backup file, or - for stdout or stdin.")


@command("export", example="tars-settings export fleet.jsonl")
@_file_argument
def export(file: str) -> Result:
    """Write a backup to a file or to stdout."""
    with tars_settings.Fleet() as fleet:
        lines = fleet.export()
    if is_standard_output(file):
        return Result([json.loads(line) for line in lines], lines, is_verbatim=True)
    write_private_file(Path(file), b"".join(line + b"\n" for line in lines))
    text = f"{file} contains all settings, including secrets in plain text: store it securely."
    return Result({"file": file, "lines": len(lines)}, [text])


@command(
    "import",
    details="Changes pushed after the export are kept.",
    example="tars-settings import fleet.jsonl",
)
@_file_argument
def import_(file: str) -> Result:
    """Restore a backup to the broker."""
    content = _read_backup(file)
    if not content.strip():
        raise StorageError(f"{file} is empty, so nothing was imported: use another backup")
    with tars_settings.Fleet(backup=content.splitlines()) as fleet:
        scopes, problems = fleet.scopes(), fleet.problems
    names = ", ".join(scopes) or "no service"
    text = f"Restored the settings of {names}. Any changes pushed after the export stay in effect."
    return Result({"scopes": scopes, "problems": problems}, [text], problems, exit_code=3 if problems else 0)


def _read_backup(file: str) -> bytes:
    """Read a backup of any size. Raises StorageError if the file is something else and exceeds the input limit."""
    # Some lines may survive a wrong encoding.
    text = read_text_file(file, max_bytes=MAX_EXPANDED_BYTES, errors="replace", remedy=_REMEDY, is_exempt=_is_backup)
    if not _is_backup(text):
        try:
            Budget("its lines expand to", _REMEDY).spend(len(text), values=max(text.count("\n"), text.count("\r")))
        except ValueError as error:
            raise StorageError(f"{file} cannot be read: {error}") from None
    return text.encode()


def _is_backup(text: str) -> bool:
    return _BACKUP_START.match(text) is not None

"""`export` and `import`: backup and restore."""

import json
from pathlib import Path

import tars_settings
from tars_settings.cli.command import argument, command
from tars_settings.cli.formats.budget import Budget
from tars_settings.cli.output import Result, is_standard_output, warn
from tars_settings.errors import StorageError
from tars_settings.limits import MAX_EXPANDED_BYTES
from tars_settings.storage.private_files import write_private_file
from tars_settings.storage.text_file import read_text_file

_REMEDY = "If it is a backup, import only its first lines: current values come first, and history last"

_file_argument = argument("file", metavar="FILE", help="The backup file, or - for stdout or stdin.")


@command("export", example="tars-settings export fleet.jsonl")
@_file_argument
def export(file: str) -> Result:
    """Write a backup to a file or to stdout."""
    with tars_settings.Fleet() as fleet:
        lines = fleet.export()
    try:
        _check_size(sum(len(line) + 1 for line in lines), len(lines))
    except ValueError:
        warn("This backup is too large for `import`: restore only its first lines, or use Fleet(backup=...) in Python")
    if is_standard_output(file):
        return Result([json.loads(line) for line in lines], lines)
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
    # Some lines may survive a wrong encoding.
    content = read_text_file(file, max_bytes=MAX_EXPANDED_BYTES, errors="replace", remedy=_REMEDY).encode()
    try:
        _check_size(len(content), max(content.count(b"\n"), content.count(b"\r")))
    except ValueError as error:
        raise StorageError(f"{file} cannot be read: {error}") from None
    if not content.strip():
        raise StorageError(f"{file} is empty, so nothing was imported: use another backup")
    with tars_settings.Fleet(backup=content.splitlines()) as fleet:
        scopes, problems = fleet.scopes(), fleet.problems
    text = f"Restored the settings of {', '.join(scopes) or 'no service'}."
    return Result({"scopes": scopes, "problems": problems}, [text], problems, exit_code=3 if problems else 0)


def _check_size(size_bytes: int, lines: int) -> None:
    Budget("its lines expand to", _REMEDY).spend(size_bytes, values=lines)

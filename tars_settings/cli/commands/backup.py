"""`export` and `import`: backup and restore."""

import json
from pathlib import Path

import tars_settings
from tars_settings.cli.command import argument, command
from tars_settings.cli.output import Result, is_standard_output
from tars_settings.errors import StorageError
from tars_settings.storage.private_files import write_private_file
from tars_settings.storage.text_file import read_text_file

_file_argument = argument("file", metavar="FILE", help="The backup file, or - for stdout or stdin.")


@command("export", example="tars-settings export fleet.jsonl")
@_file_argument
def export(file: str) -> Result:
    """Write a backup to a file or to stdout."""
    with tars_settings.Fleet() as fleet:
        lines = fleet.export()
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
    content = read_text_file(file, errors="replace").encode()  # Some lines may survive a wrong encoding.
    if not content.strip():
        raise StorageError(f"{file} is empty, so nothing was imported: use another backup")
    with tars_settings.Fleet(backup=content.splitlines()) as fleet:
        scopes, problems = fleet.scopes(), fleet.problems
    text = f"Restored the settings of {', '.join(scopes) or 'no service'}."
    return Result({"scopes": scopes, "problems": problems}, [text], problems, exit_code=3 if problems else 0)

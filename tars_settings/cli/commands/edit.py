"""`edit`: the settings of a service in an editor."""

import json
import os
import re
import shlex
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from shutil import rmtree, which
from tempfile import mkdtemp
from typing import Any

import tars_settings
from tars_settings.cli.command import command
from tars_settings.cli.display import describe_type
from tars_settings.cli.options import (
    reason_option,
    service_argument,
)
from tars_settings.cli.output import UNCHANGED, Result, confirm, warn
from tars_settings.cli.pushing import check, push_and_wait
from tars_settings.errors import PushError, TarsSettingsError
from tars_settings.fleet.fleet import require_snapshot
from tars_settings.fleet.history.log import Changes
from tars_settings.fleet.in_use import ask_worker
from tars_settings.fleet.snapshot.diff import parse_edits
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.protocol.names import keys_above
from tars_settings.storage.text_file import decode_text
from tars_settings.text import printable

EDITORS = ("vi", "nano", "notepad")
"""The first one that exists is used if no variable names another one."""
HELP = """\
# Settings of {}. Save the file and close the editor: what you changed is pushed.
# To set a value, remove the # before it. To return to the default, write a # before it.
"""


@command("edit", example="tars-settings edit stt-worker")
@service_argument()
@reason_option
def edit(service: str, reason: str) -> Iterator[Result]:
    """Open the settings in an editor and push the diff. A rejected edit can be retried."""
    with tars_settings.Fleet() as fleet:
        snapshot = require_snapshot(fleet, service)
        seen_epoch = snapshot.last_epoch(service)
        settings = masked_settings(snapshot, service, in_use=ask_worker(fleet, service))
        shown = {setting.info.key: setting.value for setting in settings}
        quoted = {key: _quote(value) for key, value in shown.items()}
        text = _write_text(settings, service)
        before = dict(_read_lines(text))
        with _make_file(text) as file:
            while True:
                text = _run_editor(file)
                try:
                    lines = _read_lines(text) if text.strip() else [*before.items()]  # An empty file changes nothing.
                    keys = fleet.find_keys(service, [name for name, _ in lines])
                    unset = [key for key in before if key not in keys.values()]
                    changed = _diff_lines(before, [(keys[name], value) for name, value in lines])
                    # A person can remove the # and keep the value. It is one already, so it needs no interpretation.
                    kept = {key: shown[key] for key, value in changed.items() if value == quoted.get(key)}
                    typed = {key: _unquote(key, value) for key, value in changed.items() if key not in kept}
                    values, removed = parse_edits(fleet.snapshot(), service, typed, shown)
                    changes = Changes(kept | values, [*unset, *removed], reason)
                    if not changes.keys:
                        yield Result(None, [UNCHANGED])
                        return
                    check(fleet, service, changes)
                    results = push_and_wait(fleet, service, changes, seen_epoch=seen_epoch)
                    first = next(results)  # If a colleague has changed the same settings, nothing was pushed.
                    break
                except PushError as error:
                    warn(f"Error: {error}")
                    if not confirm("Edit the file again?", default=True):
                        raise PushError(UNCHANGED) from None
                    seen_epoch = fleet.last_epoch(service)  # The error has named the changes of colleagues.
        yield first
        yield from results


@contextmanager
def _make_file(text: str) -> Iterator[Path]:
    """Make a file for the editor. If something goes wrong, say where the changed text is."""
    file = Path(mkdtemp(prefix="tars-settings-"), "settings.conf")
    file.write_text(text, encoding="utf-8")
    try:
        yield file
    except (TarsSettingsError, KeyboardInterrupt) as error:
        if file.exists() and file.read_text("utf-8", "replace") != text:
            error.add_note(f"Your text is in {file}")
        else:
            rmtree(file.parent)
        raise
    rmtree(file.parent)


def _write_text(settings: Iterable[Setting], scope: str) -> str:
    """Return the text for the editor: one line for each setting, below its description."""
    lines = [HELP.format(scope)]
    for setting in settings:
        info, assignment = setting.info, setting.assignment
        is_set = assignment is not None and assignment.scope == scope
        comment = ": ".join(filter(None, (info.description, describe_type(info))))
        lines.append(f"\n# {printable(comment)}\n")  # A line break in it would begin a setting.
        lines.append(f"{'' if is_set else '# '}{info.key} = {_quote(setting.value)}\n")
    return "".join(lines)


def _read_lines(text: str) -> list[tuple[str, str]]:
    """Return the name and the value of each line that is not a comment. Raises PushError if a line has no value."""
    values = []
    for line in text.splitlines():
        if line.strip() and not line.lstrip().startswith("#"):
            key, has_value, value = line.partition("=")
            if not has_value:
                raise PushError(f"the line `{line.strip()}` has no equals sign: write KEY = VALUE")
            values.append((key.strip(), value.strip()))
    return values


def _diff_lines(before: Mapping[str, str], lines: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the new values by key. A new line overrides an unchanged one for the same key, wherever it is.

    Raises PushError if a key has two new values, or if both a dict and one of its entries have one.
    """
    new = [(key, value) for key, value in lines if before.get(key) != value]
    changed = dict(new)
    for key, value in new:
        if changed[key] != value or any(parent in changed for parent in keys_above(key)[1:]):
            raise PushError(f"'{key}' is set on more than one line: keep only one")
    return changed


def _run_editor(file: Path) -> str:
    """Let a person change a file, and return its text. Raises PushError."""
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or next(filter(which, EDITORS), "vi")
    try:
        # On Windows, paths have backslashes, and only a shell can start editors such as code.cmd.
        is_windows = os.name == "nt"
        command = f'{editor} "{file}"' if is_windows else [*shlex.split(editor), str(file)]
        exit_code = subprocess.run(command, shell=is_windows, check=False).returncode
        problem = f"exit code {exit_code}" if exit_code else ""
    except (OSError, ValueError) as error:
        problem = getattr(error, "strerror", str(error))
    if problem:
        raise PushError(f"nothing was pushed, because `{editor}` failed: {problem}. Set VISUAL to another editor")
    try:
        return decode_text(file.read_bytes())
    except ValueError as error:
        raise PushError(f"nothing was pushed, because the saved text cannot be read: {error}") from None


def _quote(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False)
    return text if text.isprintable() else json.dumps(value)


def _unquote(key: str, text: str) -> str | None:
    """Return the text between quotation marks, nothing for the word null, or any other text as it is."""
    if text == "null":
        return None
    if re.search(r"^'|\s#", re.sub(r'"(\\.|[^"\\])*"', "", text)):
        raise PushError(f"{key} is not clear: write a comment above its line, and a text with ' or # as \"it's #1\"")
    try:
        return str(json.loads(text)) if text.startswith('"') else text
    except ValueError:
        raise PushError(f"{key} does not end with a quotation mark") from None

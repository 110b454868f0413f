"""Changes as people type them: `KEY=TEXT`, `KEY:=JSON`, `KEY@FILE`, or `KEY` for a secret."""

import json
import math
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from tars_settings.cli.output import is_interactive, read_hidden, warn
from tars_settings.cli.usage import UsageError
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.limits import MAX_FILE_BYTES
from tars_settings.protocol.names import is_at_or_above
from tars_settings.schema.parsing import parse_duration
from tars_settings.storage.text_file import read_text_file
from tars_settings.text import to_text

_CHANGE = re.compile(r"([^=]*?)(:=|=|@)(.*)", re.DOTALL)

_VALUE = re.compile(r"([^=]*?)(:=|=)(.*)", re.DOTALL)


def split_change(change: str) -> tuple[str, str, str]:
    """Return the name, the sign and the rest of a change. The sign is empty if the change is only a name.

    A name can have an `@`, as in `limits.ann@example.com=5`. So a file whose name has a `=` must exist.
    """
    match = _CHANGE.fullmatch(change)
    if match and match[2] == "@" and "=" in match[3] and not Path(match[3]).exists():
        match = _VALUE.fullmatch(change)
    return (match[1], match[2], match[3]) if match else (change, "", "")


def check_order(service: str, changes: Iterable[str]) -> None:
    """Raise UsageError if a person has typed a change before the service, or no service."""
    name, sign, _ = split_change(service)
    if "=" in sign:
        services = [other for other, other_sign, _ in map(split_change, changes) if not other_sign]
        place = next(iter(services), "SERVICE")
        raise UsageError(f"the service comes first. Type: tars-settings push {place} {name}=VALUE", hint="")


def check_names(service: str, keys: Iterable[str]) -> None:
    """Raise UsageError if one of the keys for `unset` has a value, as in `push`."""
    for name, sign, _ in map(split_change, keys):
        if sign.endswith("="):
            message = f"{name} needs no value here. Write only the name: tars-settings unset {service} {name}"
            raise UsageError(message, hint="")


def read_changes(snapshot: FleetSnapshot, scope: str, changes: Iterable[tuple[str, str, str]]) -> dict[str, Any]:
    """Return the values to push by key, from results of `split_change`. Raises UsageError or StorageError."""
    texts: dict[str, str] = {}
    values: dict[str, Any] = {}
    changes = list(changes)
    keys = snapshot.find_keys(scope, [name for name, _, _ in changes])
    for name, sign, rest in changes:
        key = keys[name]
        if earlier := next((other for other in (*texts, *values) if is_at_or_above(key, other)), None):
            raise UsageError(f"{earlier} has two values: write only one of them")
        match sign:
            case "=":
                texts[key] = rest
            case ":=":
                values[key] = _read_json(name, rest)
            case "@":  # Editors add a line break to the end.
                texts[key] = read_text_file(rest, max_bytes=MAX_FILE_BYTES).rstrip("\r\n")
            case _:
                texts[key] = _ask_for_secret(snapshot, scope, name)
    read = snapshot.parse(scope, texts)
    for key, value in snapshot.mask(scope, read).items():
        if type(value) in (int, float) and to_text(value) != texts[key]:  # 16.000 is 16, and not 16000.
            warn(f"{key} becomes {to_text(value)}")
    return read | values


def read_duration(option: str, text: str) -> int:
    """Return the seconds of a duration such as `10m`."""
    try:
        if seconds := math.ceil(parse_duration(text)):
            return seconds
        raise ValueError("the time must be longer than 0 s")
    except ValueError as error:
        raise UsageError(f"{option}: {error}") from None


def _read_json(name: str, text: str) -> Any:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        raise UsageError(
            f"{name}:={text} is not JSON. Write for example {name}:=null, or {name}=TEXT for a text"
        ) from None


def _ask_for_secret(snapshot: FleetSnapshot, scope: str, name: str) -> str:
    """Read a value without showing it. On the command line, other users and the shell's history could see it."""
    if not is_interactive():
        key = name.rstrip(":")
        is_known = any(snapshot.schema(scope).find(key))
        hint = f"Write {key}=VALUE, or {key}@FILE for a text in a file." if is_known else None
        raise UsageError(f"{name} has no value", hint=hint, positional=name)
    return read_hidden(f"Value of {name} for {scope} (hidden): ")

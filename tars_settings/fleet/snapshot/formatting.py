"""One value of a setting as people see it: first masked, then written as text.

A duration is written as it is typed, such as `1m30s`. Form fields use `write_text`, and `--json` keeps ISO 8601.
"""

from typing import Any

from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import mask_value
from tars_settings.protocol.names import service_of
from tars_settings.schema.parsing import write_text
from tars_settings.text import to_text

MAX_LINE_LENGTH = 200


def mask_secrets(snapshot: FleetSnapshot, scope: str, key: str, value: Any, *, is_secret: bool = False) -> Any:
    """Return the value of a key with its secrets masked.

    *is_secret* is the mark of the push that carried the value. The snapshot knows only what is secret today, so pass
    the mark for every pushed value.
    """
    return mask_value(snapshot.mask(scope, {key: value})[key], is_secret)


def format_value(snapshot: FleetSnapshot, scope: str, key: str, value: object) -> str:
    """Format an already masked value in full: a string verbatim, a duration as `1m30s`, anything else as JSON."""
    # A duration is stored in ISO 8601, as in `PT90S`. Any other value can be formatted without the schema.
    if not (isinstance(value, str) and value.startswith("P")):
        return to_text(value)
    schema = snapshot.schema(service_of(scope))
    if not schema.find(key):
        return value
    return write_text(schema, key, value) or value


def format_line(
    snapshot: FleetSnapshot, scope: str, key: str, value: object, *, max_length: int = MAX_LINE_LENGTH
) -> str:
    """Format an already masked value as one line of at most *max_length* characters. The line is never empty."""
    line = " ".join(format_value(snapshot, scope, key, value).splitlines())
    if not line:
        return '""'
    if len(line) > max_length:
        return f"{line[: max_length - 1]}…"
    return line

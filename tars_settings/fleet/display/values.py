"""Formats values for people to read."""

import re

from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import service_of
from tars_settings.schema.parsing import write_text
from tars_settings.text import to_text


def format_value(snapshot: FleetSnapshot, scope: str, key: str, value: object) -> str:
    """Format a value for people to read. A duration is shown as `90s` or `8m20s` instead of in ISO 8601."""
    if not (isinstance(value, str) and value.startswith("P")):  # Only a possible duration needs the schema.
        return to_text(value)
    text = write_text(snapshot.schema(service_of(scope)), key, value) or value
    match = re.fullmatch(r"1m(\d+)s", text)
    return f"{60 + int(match[1])}s" if match else text

"""The phrases at the start of a reason that identify rollbacks and canaries (PROTOCOL rule W7).

They are wire format, and stored pushes may have nothing else. No other module interprets a reason.
"""

import re
from typing import NamedTuple

from tars_settings.limits import MAX_REASON_LENGTH

_TEXT_MARKER = re.compile(
    r"(?:take back push (?P<undo>[0-9]{1,20})|return to push (?P<to>[0-9]{1,20})"
    r"|first try for (?P<service>[a-z0-9_-]+))(?:: |\Z)"
)


class TextMarker(NamedTuple):
    """A reason that starts with a marker."""

    kind: str
    """`undo` or `to` for a rollback, and `service` for a canary."""
    argument: str
    """The revision or the service."""
    note: str
    """The free text that follows."""


def parse_text_marker(reason: str) -> TextMarker | None:
    """Return the parts of a reason, or None if it has no marker."""
    match = _TEXT_MARKER.match(reason)
    if match is None or match.lastgroup is None:
        return None
    return TextMarker(kind=match.lastgroup, argument=match[match.lastgroup], note=reason[match.end() :])


def with_note(marker: str, note: str) -> str:
    """Return a marker followed by free text, unless it already ends with that text."""
    return f"{marker}: {note}"[:MAX_REASON_LENGTH] if note and not marker.endswith(f": {note}") else marker


def undo_text_marker(epoch: int) -> str:
    """Return the reason for the rollback of one push."""
    return f"take back push {epoch}"


def restore_text_marker(epoch: int) -> str:
    """Return the reason for a rollback to the state after a push."""
    return f"return to push {epoch}"


def canary_text_marker(service: str) -> str:
    """Return the reason for a canary stage of a rollout to a service."""
    return f"first try for {service}"


def promotion_note(service: str) -> str:
    """Return the note for a rollback that removes a canary's values because the whole service now has them."""
    return f"pushed to {service}"


def as_free_text(reason: str) -> str:
    """Return a user's reason as it is signed.

    A reason such as `take back push 3` gets a leading space, or readers would take the push for a rollback.
    """
    return f" {reason}" if _TEXT_MARKER.match(reason) else reason


def without_text_marker(reason: str) -> str:
    """Return the free text of a reason."""
    marker = parse_text_marker(reason)
    return marker.note if marker else reason

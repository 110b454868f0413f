"""The markers that identify rollbacks and canary stages in the `reason` of a delta (PROTOCOL rule W7).

The three phrases are wire format: every released version writes and parses them. No other module interprets a reason.
"""

import re

from tars_settings.limits import MAX_REASON_LENGTH
from tars_settings.protocol.names import service_of

_MARKER = re.compile(
    r"(?:take back push (?P<undo>[0-9]{1,20})|return to push (?P<to>[0-9]{1,20})"
    r"|first try for (?P<service>[a-z0-9_-]+))(?:: |\Z)"
)


class Marker(str):
    """A reason that the library generated. Any other string is free text, whatever it says."""

    __slots__ = ()

    def with_note(self, note: str) -> "Marker":
        """Return the marker followed by free text, unless it already ends with that text."""
        return Marker(f"{self}: {note}"[:MAX_REASON_LENGTH]) if note and not self.endswith(f": {note}") else self


def undo_marker(epoch: int) -> Marker:
    """Return the reason for the rollback of one push."""
    return Marker(f"take back push {epoch}")


def restore_marker(epoch: int) -> Marker:
    """Return the reason for a rollback to the state after a push."""
    return Marker(f"return to push {epoch}")


def canary_marker(service: str) -> Marker:
    """Return the reason for a canary stage of a rollout to a service."""
    return Marker(f"first try for {service}")


def encode_reason(reason: str) -> str:
    """Return a reason as it is signed. Free text that reads like a marker gets a leading space, so it is not one."""
    return f" {reason}" if not isinstance(reason, Marker) and _MARKER.match(reason) else str(reason)


def undone_epoch(reason: str) -> int | None:
    """Return the push that a single-push rollback undoes, or None for any other reason."""
    match = _MARKER.match(reason)
    return int(match["undo"]) if match and match["undo"] else None


def rolled_back_since(reason: str) -> int | None:
    """Return the lowest epoch that a rollback undoes, or None if the reason is not that of a rollback."""
    match = _MARKER.match(reason)
    return int(match["to"]) + 1 if match and match["to"] else undone_epoch(reason)


def is_canary(reason: str, scope: str) -> bool:
    """Return whether a push to a scope is a canary stage of a rollout to the scope's service."""
    match = _MARKER.match(reason)
    return match is not None and match["service"] == service_of(scope) != scope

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


def with_note(marker: str, note: str) -> str:
    """Return a marker followed by free text, unless it already ends with that text."""
    return f"{marker}: {note}"[:MAX_REASON_LENGTH] if note and not marker.endswith(f": {note}") else marker


def undo_marker(epoch: int) -> str:
    """Return the reason for the rollback of one push."""
    return f"take back push {epoch}"


def restore_marker(epoch: int) -> str:
    """Return the reason for a rollback to the state after a push."""
    return f"return to push {epoch}"


def canary_marker(service: str) -> str:
    """Return the reason for a canary stage of a rollout to a service."""
    return f"first try for {service}"


def as_free_text(reason: str) -> str:
    """Return a user's reason as it is signed. One that reads like a marker gets a leading space, so it is not one."""
    return f" {reason}" if _MARKER.match(reason) else reason


def format_reason(reason: str) -> str:
    """Return a reason for display, with its marker replaced by a description."""
    match = _MARKER.match(reason)
    if match is None:
        return reason
    labels = {"undo": "Rollback of revision", "to": "Rollback to revision", "service": "Canary for"}
    label = next(f"{text} {match[name]}" for name, text in labels.items() if match[name])
    note = reason[match.end() :]
    return f"{label}: {note}" if note else label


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

"""Why a push was made: the fields and markers that identify rollbacks and rollouts (PROTOCOL rule W7).

A delta states its purpose twice: in the fields `rollback` and `rollout`, and in a marker at the start of its `reason`.
The marker phrases are wire format, because versions up to 0.4.0 write and parse only those. A field takes precedence
over the marker. No other module interprets a reason.
"""

import re
from typing import Annotated, Literal, Protocol

import msgspec
from msgspec import Meta, Raw, Struct

from tars_settings.limits import MAX_INTEGER, MAX_REASON_LENGTH
from tars_settings.protocol.lines import parse_json, prepare_parsing
from tars_settings.protocol.names import is_name, service_of

ABSENT = Raw()
"""The value of a field that a delta does not contain."""
MAX_OUTCOME_LENGTH = 200

_Count = Annotated[int, Meta(ge=0, le=MAX_INTEGER)]
_ID = re.compile(r"[A-Za-z0-9_-]{1,64}")
_MARKER = re.compile(
    r"(?:take back push (?P<undo>[0-9]{1,20})|return to push (?P<to>[0-9]{1,20})"
    r"|first try for (?P<service>[a-z0-9_-]+))(?:: |\Z)"
)


class Rollback(Struct, frozen=True, omit_defaults=True):
    """What a rollback undoes or restores. Exactly one of the fields is set."""

    undo: _Count | None = None
    """The revision of the push that is undone."""
    to: _Count | None = None
    """The revision whose state is restored, or 0 for the state before the first push."""


class RolloutStep(Struct, frozen=True, omit_defaults=True):
    """The part that a push plays in a canary rollout."""

    id: str
    groups: Annotated[tuple[str, ...], Meta(min_length=1)]
    """All planned canary groups, in order."""
    stage: _Count
    """The index of the group whose stage the push starts or ends, or `len(groups)` for the push to the service."""
    bake_s: _Count
    """The bake time of each group."""
    grace_s: _Count = 0
    """How long after the bake time the next stage may start without being overdue."""
    result: Literal["", "completed", "aborted"] = ""
    """How the rollout ended, in a push that ends a stage."""
    outcome: str = ""
    """Why the rollout ended, in a push that ends a stage."""

    def scope_in(self, service: str) -> str:
        """Return the scope of this step's stage."""
        return f"{service}@{self.groups[self.stage]}" if self.stage < len(self.groups) else service


class Push(Protocol):
    """An assignment, or an entry in the history."""

    @property
    def scope(self) -> str: ...  # noqa: D102
    @property
    def reason(self) -> str: ...  # noqa: D102
    @property
    def rollback(self) -> Rollback | None: ...  # noqa: D102
    @property
    def rollout(self) -> RolloutStep | None: ...  # noqa: D102


# Fields


def encode_field(content: Rollback | RolloutStep | None) -> Raw:
    """Return the value for a delta's `rollback` or `rollout` field."""
    return ABSENT if content is None else Raw(msgspec.json.encode(content))


def parse_rollback(field: Raw) -> Rollback | None:
    """Parse a delta's `rollback` field. Return None if it is absent or malformed."""
    rollback = parse_json(field, Rollback) if field else None
    return rollback if rollback and (rollback.undo is None) != (rollback.to is None) else None


def parse_rollout(field: Raw, scope: str) -> RolloutStep | None:
    """Parse the `rollout` field of a delta in a scope. Return None if it is absent, malformed or for another scope."""
    step = parse_json(field, RolloutStep) if field else None
    if (
        step is None
        or not _ID.fullmatch(step.id)
        or step.stage > len(step.groups)
        or not all(map(is_name, step.groups))
    ):
        return None
    return step if step.scope_in(service_of(scope)) == scope else None


# Markers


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


def promotion_note(service: str) -> str:
    """Return the text after the marker of a rollback that ends a stage of a completed rollout."""
    return f"pushed to {service}"


def as_free_text(reason: str) -> str:
    """Return a user's reason as it is signed. One that reads like a marker gets a leading space, so it is not one."""
    return f" {reason}" if _MARKER.match(reason) else reason


def without_marker(reason: str) -> str:
    """Return the free text of a reason."""
    match = _MARKER.match(reason)
    return reason[match.end() :] if match else reason


def format_reason(reason: str) -> str:
    """Return a reason for display, with its marker replaced by a description."""
    match = _MARKER.match(reason)
    if match is None:
        return reason
    labels = {"undo": "Rollback of revision", "to": "Rollback to revision", "service": "Canary for"}
    label = next(f"{text} {match[name]}" for name, text in labels.items() if match[name])
    note = reason[match.end() :]
    return f"{label}: {note}" if note else label


def marked_rollback(reason: str) -> Rollback | None:
    """Return the rollback that a reason's marker describes, or None for any other reason."""
    match = _MARKER.match(reason)
    if match is None or match["service"]:
        return None
    return Rollback(undo=int(match["undo"])) if match["undo"] else Rollback(to=int(match["to"]))


# The field, or else the marker


def rollback_of(push: Push) -> Rollback | None:
    """Return what a push undoes or restores, or None if it is not a rollback."""
    return push.rollback or marked_rollback(push.reason)


def rolled_back_since(push: Push) -> int | None:
    """Return the lowest epoch that a rollback undoes, or None if the push is not a rollback."""
    rollback = rollback_of(push)
    if rollback is None:
        return None
    return rollback.undo if rollback.to is None else rollback.to + 1


def is_canary(push: Push) -> bool:
    """Return whether a push starts a canary stage of a rollout to its scope's service."""
    if step := push.rollout:
        return step.stage < len(step.groups) and not step.result
    match = _MARKER.match(push.reason)
    return match is not None and match["service"] == service_of(push.scope) != push.scope


prepare_parsing(Rollback, RolloutStep)

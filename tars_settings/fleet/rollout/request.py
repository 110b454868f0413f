"""What a rollout is asked to do, and the checks that need no push."""

import secrets
from collections.abc import Collection, Iterable, Mapping
from math import ceil
from typing import Any, Final

from msgspec import Struct, field
from msgspec.structs import replace

from tars_settings.errors import PushError
from tars_settings.fleet.arguments import as_names
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.history.past_pushes import CANARY_MARGIN_S
from tars_settings.fleet.history.rollouts import GRACE_S
from tars_settings.fleet.push.publisher import TIMEOUT_S
from tars_settings.fleet.push.renames import Renames
from tars_settings.fleet.snapshot.desired_state import has_other_order
from tars_settings.fleet.snapshot.notes import Note
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import look_up, put, whole_keys_of
from tars_settings.protocol.names import ALL, KeySet, keys_above, overlap, quote_name
from tars_settings.protocol.reasons import RolloutStep
from tars_settings.protocol.text_markers import canary_text_marker, with_note
from tars_settings.schema.encoding import encode_value

DEFAULT_BAKE_S = 600
UNUSED_KINDS: Final = ("hidden", "unknown", "restart")
"""The kinds of note and caveat whose worker does not test a value."""


class RolloutRequest(Struct, frozen=True):
    """The arguments of `Fleet.roll_out`. Raises PushError if they do not describe a rollout."""

    service: str
    changes: Changes
    groups: tuple[str, ...]
    bake_s: int = DEFAULT_BAKE_S
    force: bool = False
    by: str = ""
    timeout_s: float = TIMEOUT_S
    requires_work: bool | None = None
    """None requires work only of stages whose workers count it."""
    is_strict: bool = True
    id: str = field(default_factory=lambda: secrets.token_hex(4))

    def __post_init__(self) -> None:
        if "@" in self.service or self.service == ALL:
            raise PushError(f"a rollout changes one whole service, so it cannot target {self.service}")
        if not self.groups or "" in self.groups:
            raise PushError("a rollout needs one or more canary groups", "pass canary=['canary', 'berlin']")
        if not isinstance(self.bake_s, int) or isinstance(self.bake_s, bool) or self.bake_s < 0:
            raise PushError(f"invalid bake time {self.bake_s!r}: expected an integer number of seconds")
        if not self.changes.values:
            raise PushError("there is nothing to change")
        for key, value in self.changes.values.items():
            # Each stage encodes the value again, so an iterator in it would be empty from the second time on. Encoding
            # it twice here detects that.
            if encode_value(key, value) != encode_value(key, value):
                raise PushError(f"the value of {key} can be read only once", "replace the iterator in it with a list")

    @property
    def scopes(self) -> list[str]:
        """The scopes of the canary stages, in order."""
        return [f"{self.service}@{group}" for group in self.groups]

    def step(self, stage: int) -> RolloutStep:
        """Return the record of the rollout that is stored in the push of a stage."""
        grace_s = ceil(min(self.timeout_s + GRACE_S, CANARY_MARGIN_S))
        return RolloutStep(id=self.id, groups=self.groups, stage=stage, bake_s=self.bake_s, grace_s=grace_s)

    def canary_changes(self, stage: int) -> Changes:
        """Return the push for a canary stage. It outlasts the remaining stages, and expires if the operator dies."""
        reason = with_note(canary_text_marker(self.service), self.changes.reason)
        return replace(self.changes, reason=reason, for_s=self.bake_s * (len(self.groups) - stage) + CANARY_MARGIN_S)


def parse_groups(service: str, canary: Iterable[str]) -> tuple[str, ...]:
    """Return unique group names, in order, for names or scopes."""
    return tuple(dict.fromkeys(name.removeprefix(f"{service}@") for name in as_names(canary)))


def would_change(snapshot: FleetSnapshot, service: str, values: Mapping[str, Any]) -> bool:
    """Return whether pushing *values* to a service can change what its workers are given."""
    renames = Renames(snapshot, service)
    if renames.diff(values) or _find_reordered(snapshot, service, values):
        return True
    assignments = snapshot.assignments(service)
    temporary_keys = KeySet(it.key for it in assignments if it.for_s)
    whole_keys = whole_keys_of(assignments)
    for key, value in values.items():
        names = renames.names_of(key)
        # Even an equal value is a change if the key has a temporary value, because the push ends that value.
        if any(map(temporary_keys.overlaps, names)):
            return True
        encoded = encode_value(key, value)
        # If a dict was pushed entry by entry, workers also use the entries of its default. Pushing the dict whole drops
        # those entries, so it is a change even if the pushed entries stay the same.
        if not any(_is_already_whole(name, encoded, whole_keys) for name in names):
            return True
    return False


def _find_reordered(snapshot: FleetSnapshot, service: str, values: Mapping[str, Any]) -> list[str]:
    """Return the dict settings whose pushed entries would change their order."""
    present = snapshot.values(service)
    new: dict[str, Any] = {}
    for key, value in values.items():
        put(new, key, encode_value(key, value))
    # Compare only the settings that are pushed whole, because pushing single entries does not set their order.
    whole = [key for key in snapshot.scope_schema(service).settings if not values.keys().isdisjoint(keys_above(key))]
    return [key for key in whole if has_other_order(look_up(present, key), look_up(new, key))]


def _is_already_whole(key: str, value: Any, whole_keys: Collection[str]) -> bool:
    """Return whether every dict in a value has been pushed as a whole, and not entry by entry."""
    if not isinstance(value, dict):
        return True
    if key not in whole_keys:
        return False
    return all(_is_already_whole(f"{key}.{quote_name(name)}", entry, whole_keys) for name, entry in value.items())


def require_testable(scope: str, keys: Iterable[str], online: set[str], notes: Collection[Note]) -> None:
    """Raise PushError if the *notes* on a stage show that none of its *online* workers can use one of the keys."""
    if not online:
        return
    for key in keys:
        unused = [note for note in notes if note.kind in UNUSED_KINDS and overlap(note.key, key)]
        if online <= {note.worker for note in unused if note.kind == "restart"}:
            raise PushError(
                f"no worker of {scope} can fully apply {key} without a restart, so a canary would not test it. "
                f"Push it to {scope} without a canary, and restart those workers"
            )
        if online <= {note.worker for note in unused}:
            raise PushError(
                f"no worker of {scope} can apply {key}: the setting is unknown, set by the environment, "
                "or needs a restart. Choose another group"
            )


def check_stages(snapshot: FleetSnapshot, request: RolloutRequest) -> None:
    """Raise PushError if the workers' schemas and statuses already show that a stage would fail `require_testable`."""
    # Imported here, so that the many commands that need no preview do not load that package.
    from tars_settings.fleet.preview.preview import preview_push

    for stage, scope in enumerate(request.scopes):
        pending_restarts = {it.name: KeySet(it.status.restart) for it in snapshot.workers(scope) if it.is_online}
        notes = []
        for caveat in preview_push(snapshot, scope, request.canary_changes(stage)).impact.caveats:
            if caveat.kind not in UNUSED_KINDS:
                continue
            for name in caveat.workers:
                if name not in pending_restarts:
                    # `pending_restarts` has every online worker, so this worker is offline and cannot test the value.
                    continue
                # A worker that awaits a restart still runs the value that it started with, which may be the very value
                # to test. Workers do not report that value, so do not refuse the rollout because of this worker.
                if caveat.kind == "restart" and pending_restarts[name].overlaps(caveat.key):
                    continue
                notes.append(Note(name, caveat.kind, caveat.key))
        require_testable(scope, request.changes.values, online=set(pending_restarts), notes=notes)

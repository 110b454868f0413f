"""The keys that a push signs as secret. A value stays secret under another name, and when a rollback restores it."""

from collections.abc import Mapping, Sequence

from tars_settings.fleet.changes import Changes
from tars_settings.fleet.history.log import list_assignments
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import effective
from tars_settings.protocol.names import KeySet, is_at_or_above
from tars_settings.protocol.reasons import Rollback, marked_rollback
from tars_settings.protocol.signed_secrets import SignedSecrets


def find_secret_marks(
    snapshot: FleetSnapshot, scope: str, changes: Changes, other_names: Mapping[str, Sequence[str]]
) -> tuple[str, ...]:
    """Return the value for `Delta.secret`. *other_names* has the other names of renamed keys."""
    schema = snapshot.report(scope)
    present = [assignment.key for assignment in snapshot.assignments(scope)]
    marks = set(schema.secrets_to_sign({*changes.values, *present}))
    rollback = marked_rollback(changes.reason)
    past = _find_past_marks(snapshot, scope, rollback) if rollback and changes.values else ()
    marks.update(KeySet(changes.values).overlapping(past))
    for key in changes.values:
        for name in other_names.get(key, ()):
            for mark in (*schema.secrets_to_sign([name]), *KeySet([name]).overlapping(past)):
                marks.add(key + mark.removeprefix(name) if is_at_or_above(name, mark) else key)
    return tuple(sorted(marks))


def _find_past_marks(snapshot: FleetSnapshot, scope: str, rollback: Rollback) -> tuple[str, ...]:
    """Return the keys that were signed as secret in the state that a rollback restores."""
    last_epoch = rollback.undo - 1 if rollback.undo is not None else rollback.to or 0
    store = snapshot.pushes.store
    past = [it for it in snapshot.pushes.past_journals(scope, store) if it.writer_id in store.trust.writers]
    earlier = [it for it in list_assignments(store, scope, past) if it.epoch <= last_epoch and not it.for_s]
    secret = KeySet(it.key for it in effective(earlier) if it.is_secret and not it.is_unset)
    return secret.overlapping(SignedSecrets(scope, [*store.journals(scope), *past], store.trust.writers).keys)

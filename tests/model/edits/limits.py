"""The edits that do not have the effect of a push of their line. `test_histories.py` checks the reference for each."""

from enum import Enum

from tests.model.edits.application import NUMBER_OR_TEXT
from tests.model.edits.site import SCOPES

MASK = "**********"


class Limit(Enum):
    """Each value is quoted from the limit's line in docs/reference/values.rst."""

    NUMBER_AS_TEXT = 'If the type accepts any string, as ``int | str`` does, ``2`` becomes ``"2"``'
    MASKED_LINE = "Uncommenting a masked line does not copy its secret into the scope"
    BORROWED_ENTRIES = "The exception is a dict with inherited or temporary entries"
    WHOLE_ENTRY = "Changing a part of a dict's default entry pushes the whole entry"


def find_limit(edit, ledger, shape):
    """Return the limit that applies to an edit, or None."""
    push = edit.equivalent
    if edit.is_uncommenting:
        if MASK in edit.new:
            return Limit.MASKED_LINE
        if isinstance(push.value, dict) and _has_borrowed_entries(push, ledger):
            return Limit.BORROWED_ENTRIES
    elif push.key == NUMBER_OR_TEXT and isinstance(push.value, int):
        return Limit.NUMBER_AS_TEXT
    elif _changes_part_of_default_entry(edit, ledger) and _copied_defaults_can_show(edit, ledger, shape):
        return Limit.WHOLE_ENTRY
    return None


def expected_push(edit, limit):
    """Return the push whose effect an edit must have, given its limit. None if it must push nothing.

    An edit with the limit `WHOLE_ENTRY` is not played.
    """
    match limit:
        case None:
            return edit.equivalent
        case Limit.NUMBER_AS_TEXT:
            return edit.equivalent._replace(value=str(edit.equivalent.value))
        case Limit.MASKED_LINE | Limit.BORROWED_ENTRIES:
            return None


def _changes_part_of_default_entry(edit, ledger):
    push = edit.equivalent
    if edit.old is None or push.key == edit.old.key:
        return False
    name, _, part = push.key.removeprefix(f"{edit.old.key}.").partition(".")
    scopes = SCOPES[: SCOPES.index(push.scope) + 1]
    return bool(part) and not ledger.sets(scopes, f"{edit.old.key}.{name}")


def _copied_defaults_can_show(edit, ledger, shape):
    """A copy of a default shows only if a union switches, or if it replaces a value that an override hides."""
    return shape.has_union or ledger.is_overridden_temporarily(edit.equivalent.scope, edit.old.key)


def _has_borrowed_entries(push, ledger):
    wider_scopes = SCOPES[: SCOPES.index(push.scope)]
    return ledger.sets(wider_scopes, push.key) or ledger.sets_temporarily(push.scope, push.key)

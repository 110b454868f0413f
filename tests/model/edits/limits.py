"""The edits that `edit` refuses. Any other edit has the effect of a push of its line.

`test_histories.py` checks the reference for each.
"""

from enum import Enum

from tests.model.edits.site import SCOPES

MASK = "**********"


class Limit(Enum):
    """Each value is quoted from the limit's line in docs/reference/values.rst."""

    MASKED_LINE = "A masked line that you have only uncommented"
    BORROWED_ENTRIES = "A dict with inherited, temporary or unpublished entries that you have only uncommented"


def find_limit(edit, ledger):
    """Return the reason why an edit must be refused, or None."""
    if not edit.is_uncommenting:
        return None
    if MASK in edit.new:
        return Limit.MASKED_LINE
    if isinstance(edit.equivalent.value, dict) and _has_borrowed_entries(edit.equivalent, ledger):
        return Limit.BORROWED_ENTRIES
    return None


def _has_borrowed_entries(push, ledger):
    wider_scopes = SCOPES[: SCOPES.index(push.scope)]
    return ledger.sets(wider_scopes, push.key) or ledger.sets_temporarily(push.scope, push.key)

"""The undos that may differ from the ledger's. `test_limits.py` has the shortest history of each."""

from enum import Enum

from tests.model.reference import UNSET, is_under


class Limit(Enum):
    """Each value is quoted from the limit's line in docs/reference/history.rst."""

    SAME_VALUE = "can treat that value as if it still came from revision 10"
    SPARED_ENTRY = "the entry can end up with the wrong one of its earlier values"
    OVERTAKEN_ROLLBACK = "can then restore too much or too little"


def find_limit(ledger, revision, key, value):
    """Return the limit that lets the undo of a revision leave a key with a wrong value, or None."""
    if revision.is_temporary or not is_under(key, *revision.keys):
        return None
    if _is_set_again(ledger, revision, key) and value in _values_around(ledger, revision, key):
        return Limit.SAME_VALUE
    if _was_spared(ledger, key) and _count_rollbacks(ledger, key) >= 2 and value in _past_values(ledger, key):
        return Limit.SPARED_ENTRY
    if revision.is_rollback and _is_from_further_back(ledger, revision, key) and value == revision.before[key].value:
        return Limit.OVERTAKEN_ROLLBACK
    return None


def _is_set_again(ledger, revision, key):
    """Return whether a later rollback has given a key, or a dict around it, the revision's value from elsewhere."""
    for upper in ledger.keys_under(*revision.keys):
        origin = ledger.origins[upper]
        is_from_rollback = origin.entry is None and revision.number not in origin.revisions
        if is_under(key, upper) and is_from_rollback and origin.value == revision.after[upper].value:
            return True
    return False


def _values_around(ledger, revision, key):
    """Return what a key gets if the revision counts as its origin. The undo of a dict may also just end an override."""
    return [revision.before[key].value, ledger.earlier(key, revision.number).value, ledger.origins[key].value]


def _was_spared(ledger, key):
    """Return whether the rollback of a dict has left an entry alone, because a later push had changed that entry."""
    for revision in ledger.revisions.values():
        is_written = revision.number in revision.after[key].revisions
        if revision.undone and not revision.is_temporary and is_under(key, *revision.keys) and not is_written:
            return True
    return False


def _count_rollbacks(ledger, key):
    """Count the rollbacks of permanent values anywhere in a key's setting."""
    rollbacks = [it for it in ledger.revisions.values() if it.is_rollback and not it.is_temporary]
    return sum(any(is_under(other, key[:1]) for other in rollback.keys) for rollback in rollbacks)


def _past_values(ledger, key):
    return [UNSET, *(revision.after[key].value for revision in ledger.revisions.values())]


def _is_from_further_back(ledger, revision, key):
    """Return whether a key has its value from a later undo of an earlier revision, and has been restored since."""
    sources = [ledger.revisions[number] for number in ledger.origins[key].revisions if number > revision.number]
    return len(sources) > 1 and any(source.undone and source.undone < revision.number for source in sources)

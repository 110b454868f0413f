"""The values of each scope according to the reference model. This module imports nothing from the package."""

import math
from functools import reduce

from tests.model.reference import UNSET, Entry, Scope, Whole, effective, look_up, overlay, to_tree


class Ledger:
    def __init__(self, scopes):
        self.now = 0
        self._scopes = {name: Scope() for name in scopes}

    def record(self, push):
        expires = self.now + push.for_s if push.for_s else math.inf
        self._scopes[push.scope].push(0, [Entry(_to_key(push.key), push.value, expires)])

    def tree(self, scopes):
        """Return the merged values of the scopes, which start with the widest."""
        trees = [self._scopes[name].tree(self.now) for name in scopes if name in self._scopes]
        return reduce(overlay, trees, {})

    def sets(self, scopes, key):
        """Return whether any of the scopes has a value at or below a key."""
        return look_up(self.tree(scopes), _to_key(key)) is not UNSET

    def replaces_default(self, scopes, key):
        """Return whether a permanent push to one of the scopes has set a dict as a whole."""
        for scope in scopes:
            if isinstance(look_up(self.tree([scope]), _to_key(key)), Whole) and not self.sets_temporarily(scope, key):
                return True
        return False

    def sets_temporarily(self, scope, key):
        """Return whether a scope has a temporary value at or below a key."""
        return look_up(to_tree(self._temporary_entries(scope)), _to_key(key)) is not UNSET

    def _temporary_entries(self, scope):
        return [entry for entry in effective(self._scopes[scope].log, self.now) if entry.expires < math.inf]


def _to_key(text):
    return tuple(text.split("."))

"""The secret settings of a scope, as declared in its signed pushes (PROTOCOL section 8)."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

from tars_settings.protocol.journal import Journal
from tars_settings.protocol.names import keys_above
from tars_settings.protocol.trust import Writer


class SignedSecrets:
    """The settings that pushes to one scope mark as secret.

    A push's list covers every value in the scope at that time, so a value is secret if its own push or any later push
    marks it. Once a setting is unset, earlier marks do not apply to its next value.
    """

    def __init__(self, scope: str, journals: Iterable[Journal], writers: Mapping[str, Writer]) -> None:
        self._last = defaultdict[str, int](int)
        """The epoch of the last push that marked each key as secret."""
        self._last_below = defaultdict[str, int](int)
        """The epoch of the last push that marked each key, or a key below it, as secret."""
        for journal in journals:
            for delta in journal.deltas:
                for key in delta.secret:
                    if writers[journal.writer_id].may_set(scope, key):
                        self._last[key] = max(self._last[key], delta.epoch)
        for key, epoch in self._last.items():
            for upper in keys_above(key):
                self._last_below[upper] = max(self._last_below[upper], epoch)

    @property
    def keys(self) -> Collection[str]:
        """All keys that were ever marked as secret."""
        return self._last.keys()

    def cover(self, key: str, epoch: int) -> bool:
        """Return whether the value assigned to *key* at *epoch* is or contains a secret."""
        last = max(self._last.get(upper, 0) for upper in keys_above(key))
        return epoch <= max(last, self._last_below.get(key, 0))

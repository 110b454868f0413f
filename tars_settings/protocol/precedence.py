"""When a later assignment replaces an earlier one (PROTOCOL rule J3)."""

from collections.abc import Callable

from tars_settings.protocol.names import keys_above


class LastWriteIndex:
    """The last time that each key was assigned. Any number that grows can be the time: an epoch, or a position.

    An assignment replaces earlier ones at its key and below. A temporary one does not replace permanent ones.
    *spell* converts keys before they are compared: rules about journals pass `to_journal_key`.
    """

    def __init__(self, spell: Callable[[str], str] = str) -> None:
        self._spell = spell
        self._last: dict[str, int] = {}
        self._last_permanent: dict[str, int] = {}

    def add(self, key: str, time: int, is_temporary: bool) -> None:
        """Note that a key was assigned. Later times come last."""
        key = self._spell(key)
        self._last[key] = time
        if not is_temporary:
            self._last_permanent[key] = time

    def is_replaced(self, key: str, since: int, is_temporary: bool) -> bool:
        """Return whether an assignment from the time *since* or later replaces an older one at this key."""
        key, last = self._spell(key), self._last if is_temporary else self._last_permanent
        if last.get(key, -1) >= since:  # This is fast: a hostile writer can make peers compare millions of keys.
            return True
        return "." in key and any(last.get(upper, -1) >= since for upper in keys_above(key))

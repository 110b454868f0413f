"""The last-writer-wins rule: when a later assignment supersedes an earlier one (PROTOCOL rule J3)."""

from tars_settings.protocol.names import keys_above


class LastWriteIndex:
    """Tracks when each key was last assigned. Time is any increasing number, such as an epoch or a position.

    An assignment supersedes earlier ones at and below its key, but a temporary one never supersedes a permanent one.
    """

    def __init__(self) -> None:
        self._last: dict[str, int] = {}
        self._last_permanent: dict[str, int] = {}

    def add(self, key: str, time: int, is_temporary: bool) -> None:
        """Record an assignment. Calls must be in chronological order."""
        self._last[key] = time
        if not is_temporary:
            self._last_permanent[key] = time

    def is_replaced(self, key: str, since: int, is_temporary: bool) -> bool:
        """Return whether an assignment recorded at or after the time *since* supersedes an older one to *key*.

        *is_temporary* says whether that older assignment has a TTL.
        """
        last = self._last if is_temporary else self._last_permanent
        # Try the key itself before building its ancestors. Speed matters here, because a malicious writer can make
        # peers compare millions of keys.
        if last.get(key, -1) >= since:
            return True
        return "." in key and any(last.get(upper, -1) >= since for upper in keys_above(key))

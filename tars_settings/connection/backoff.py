"""The delay before a reconnect: exponential backoff with jitter."""

import time
from enum import Enum, auto
from random import SystemRandom

from tars_settings.connection.address import BrokerAddress

FIRST_DELAY_S = 1.0
MAX_RECONNECT_DELAY_S = 4.0
"""The cap while the broker is unreachable. Workers reconnect within 10 s of its return, even with one retry."""
MAX_METERED_DELAY_S = 30.0
"""Replaces `MAX_RECONNECT_DELAY_S` on a metered link, where even a refused connection costs data."""
MAX_UNSTABLE_DELAY_S = 60.0
"""The cap while sessions are short-lived, and while a login or a certificate is rejected on an unmetered link."""
COMMAND_DELAY_S = 1.0
"""The cap while a command is waiting for the connection."""
STABLE_SESSION_S = 5.0
"""A session that lasts longer resets the backoff. Keep this below 10 s, after which some proxies close idle ones."""

_random = SystemRandom()


class Failure(Enum):
    """Why a client has to connect again."""

    UNREACHABLE = auto()
    REJECTED = auto()
    """A login or a certificate was rejected. Each attempt costs a handshake, and fails until somebody steps in."""
    SESSION_LOST = auto()


class Backoff:
    """The delays between one client's connection attempts."""

    def __init__(self, address: BrokerAddress) -> None:
        self._address = address
        self._delay_s = FIRST_DELAY_S
        self._has_switched = False
        self.hurry_until_s = 0.0
        """The monotonic time until which a command is waiting."""

    def next_delay_s(self, session_s: float | None, failure: Failure, *, can_switch: bool = False) -> float:
        """Return how long to wait after a failure. *session_s* is how long the session lasted, if there was one.

        *can_switch* means that the broker has another server, so there is no delay. That does not apply twice in a row:
        if all servers drop their sessions, the client would otherwise reconnect in a tight loop.
        """
        if session_s is not None and session_s > STABLE_SESSION_S:
            self._delay_s, self._has_switched = FIRST_DELAY_S, False
        self._has_switched = can_switch and not self._has_switched
        if self._has_switched:
            return 0.0
        cap_s = self._cap_s(failure)
        delay_s = min(self._delay_s, cap_s) * (0.5 + _random.random() / 2)
        self._delay_s = max(self._delay_s, min(2 * self._delay_s, cap_s))
        return min(delay_s, COMMAND_DELAY_S) if time.monotonic() < self.hurry_until_s else delay_s

    def _cap_s(self, failure: Failure) -> float:
        if failure is Failure.UNREACHABLE:
            return MAX_METERED_DELAY_S if self._address.is_metered else MAX_RECONNECT_DELAY_S
        if failure is Failure.REJECTED and self._address.is_metered:
            return self._address.keepalive_s or MAX_UNSTABLE_DELAY_S
        return MAX_UNSTABLE_DELAY_S

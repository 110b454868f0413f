"""When so much work fails that it is a problem in the status. Times are monotonic seconds.

There is a problem in two cases:

- In the last 60 seconds that had traffic, a share of the work has failed, in at least ten different seconds. Five
  failures are forgiven, or else all those of the three worst seconds.
- Units have failed in a row, over at least ten seconds: three for each 10% of that share, and at least three.

It clears a minute after the last such failure, once a success or a push has followed. Silence is no recovery.

A unit that succeeds after its timeout is a failure, but ends a streak: the service is slow rather than down.
A unit that fails after its success, such as a stream, counts towards the share but ends a streak too.
"""

from tars_settings.live.work.shared_counts import WINDOW_S, Window

MIN_FAILING_S = 10
"""How many different seconds must have a failure. Failures in fewer seconds may be chance, or one short outage."""
FORGIVEN_FAILURES_PER_WINDOW = 5
"""The fewest failures to ignore. The window is judged every second, so chance alone would otherwise raise alarms."""
FORGIVEN_S = 3
"""How many of the worst seconds are ignored.

After a rollout has cleared the window, one short outage would otherwise be a large share of it.
"""
MIN_STREAK = 3
MAX_STREAK = 30
"""How many failures in a row are a problem if `max_failure_rate` is 1. Lower rates need proportionally fewer.

A service that tolerates many failures also has short streaks of them by chance.
"""
CLEAR_AFTER_S = 60


class FailureRate:
    """Judges the outcomes in a *window*, which other processes may share."""

    def __init__(self, window: Window) -> None:
        self._window = window
        self._totals = window.totals
        self._failures = window.failures

    def record(self, now_s: float, *, has_failed: bool) -> None:
        """Count an outcome."""
        window, second = self._window, int(now_s)
        slot = window.slot
        if second > window.slot_s:
            slot = (slot + 1) % WINDOW_S
            window.slot, window.slot_s = slot, second
            self._totals[slot] = self._failures[slot] = 0
        self._totals[slot] += 1
        if not has_failed:
            window.streak = 0
            return
        self._failures[slot] += 1
        window.last_failure_s = second
        if not window.streak:
            window.streak_start_s = second
        window.streak += 1

    def record_stall(self, now_s: float) -> None:
        """Count the current second as failing, unless it already has a failure."""
        if self._window.last_failure_s < int(now_s):
            self.record(now_s, has_failed=True)

    def record_late_success(self) -> None:
        """End the streak, because the service is slow but not down. The unit's failure stays counted."""
        self._window.streak = 0

    def record_late_failure(self, now_s: float) -> None:
        """Count the failure of a unit that is already in the totals, as a success."""
        self.record(now_s, has_failed=True)
        self._totals[self._window.slot] -= 1
        # Healthy streams count no further success. So the few that break would otherwise look like failures in a row.
        self._window.streak = 0

    def record_push(self) -> None:
        """Let the problem clear without a success, because new values may have ended the failures."""
        self._window.streak = 0

    def poll(self, now_s: float, max_rate: float) -> bool:
        """Return whether there is a problem. Call this about once a second."""
        window = self._window
        failures = sorted(count for count in self._failures if count)
        forgiven = max(FORGIVEN_FAILURES_PER_WINDOW, sum(failures[-FORGIVEN_S:]))
        share = (sum(failures) - forgiven) / max(1, sum(self._totals))
        is_frequent = len(failures) >= MIN_FAILING_S and share >= max_rate
        min_streak = max(MIN_STREAK, round(MAX_STREAK * max_rate))
        is_down = window.streak >= min_streak and window.last_failure_s - window.streak_start_s >= MIN_FAILING_S
        if is_frequent or is_down:
            window.problem_end_s = window.last_failure_s + CLEAR_AFTER_S
        if 0 < window.problem_end_s <= now_s and not window.streak:
            # Forget the old outcomes too. If they stayed in the window, one more failure would bring the problem back.
            self.clear()
        return bool(window.problem_end_s)

    def clear(self) -> None:
        """Forget the problem and all outcomes."""
        for slot in range(WINDOW_S):
            self._failures[slot] = self._totals[slot] = 0
        self._window.problem_end_s = self._window.streak = 0

"""Counts in memory that forked children share, so that a pool is judged as a whole, however fast it recycles.

There is no lock, because a killed process would never release it. A race can therefore lose a few outcomes.

gunicorn's master imports this module, so it must not import `ssl`, which gevent patches later.
"""

import ctypes
import mmap
import os
import zlib
from collections import Counter
from collections.abc import Sequence
from operator import attrgetter

from tars_settings.limits import MAX_COUNTED_ROLLOUTS, MAX_SUBJECT_BYTES, MAX_SUBJECTS

WINDOW_S = 60
"""The length of the window. Only seconds with traffic count, so a quiet service is judged by its last 60 requests."""
MAX_HANDLES_IN_POOL = 8


class Window(ctypes.Structure):
    """The recent outcomes of a subject, with one slot for each second that had traffic."""

    _fields_ = (
        ("totals", ctypes.c_int64 * WINDOW_S),
        ("failures", ctypes.c_int64 * WINDOW_S),
        ("slot", ctypes.c_int64),
        ("slot_s", ctypes.c_int64),
        ("last_failure_s", ctypes.c_int64),
        ("problem_end_s", ctypes.c_int64),
        ("streak", ctypes.c_int64),
        ("streak_start_s", ctypes.c_int64),
    )


class RolloutCounts(ctypes.Structure):
    """The outcomes of the work that began under one rollout's values."""

    _fields_ = (
        ("id", ctypes.c_char * 64),
        ("position", ctypes.c_int64),
        ("succeeded", ctypes.c_int64),
        ("failed", ctypes.c_int64),
        ("cancelled", ctypes.c_int64),
        ("early_succeeded", ctypes.c_int64),
        ("early_failed", ctypes.c_int64),
    )
    succeeded: int
    early_succeeded: int

    def record(self, *, has_failed: bool, is_early: bool) -> None:
        """Count a success or a failure. Those that began while a callback was loading the values are kept apart."""
        if is_early and has_failed:
            self.early_failed += 1
        elif is_early:
            self.early_succeeded += 1
        elif has_failed:
            self.failed += 1
        else:
            self.succeeded += 1

    def record_late_failure(self, *, is_early: bool) -> None:
        """Count a failure in place of a success."""
        self.record(has_failed=True, is_early=is_early)
        # A race may have lost the success, and a negative count would make the worker's response invalid.
        if is_early:
            self.early_succeeded = max(0, self.early_succeeded - 1)
        else:
            self.succeeded = max(0, self.succeeded - 1)


class SubjectCounts(ctypes.Structure):
    """All that a pool knows about one kind of work. It is in use once `max_failure_rate` is set."""

    _fields_ = (
        ("name", ctypes.c_char * MAX_SUBJECT_BYTES),
        ("max_failure_rate", ctypes.c_double),
        ("rollout_arrived_s", ctypes.c_double),
        ("window", Window),
        ("rollouts", RolloutCounts * MAX_COUNTED_ROLLOUTS),
    )

    def claim_rollout(self, rollout_id: str) -> tuple[RolloutCounts, bool]:
        """Return the counts of a rollout, and whether they are new. New ones replace the oldest."""
        rollouts: list[RolloutCounts] = list(self.rollouts)
        # Choose the slot to reuse before the search below. In the other order, two processes could both miss the
        # rollout in the search, and then claim different slots for it.
        oldest = min(rollouts, key=attrgetter("position"))
        for counts in rollouts:
            if counts.id == rollout_id.encode():
                return counts, False
        oldest.succeeded = oldest.failed = oldest.cancelled = 0
        oldest.early_succeeded = oldest.early_failed = 0
        oldest.id = rollout_id.encode()
        oldest.position = 1 + max(counts.position for counts in rollouts)
        return oldest, True


class Pool(ctypes.Structure):
    """The counts of one handle."""

    _fields_ = (("name", ctypes.c_char * 8), ("id", ctypes.c_char * 16), ("subjects", SubjectCounts * MAX_SUBJECTS))

    def claim_subject(self, name: str) -> SubjectCounts | None:
        """Return the counts of a subject, or None if there are too many."""
        counts: SubjectCounts | None = _claim(self.subjects, name.encode())
        return counts


_reserved: list[Pool] = []
_handles_by_class = Counter[str]()


def reserve_pools() -> None:
    """Let this process's children share the counts that they claim only after the fork."""
    _reserved.extend(_new_pool() for _ in range(MAX_HANDLES_IN_POOL))


def claim_pool(class_name: str) -> Pool:
    """Return the reserved counts for a class's next handle, or else new ones that only future children share."""
    _handles_by_class[class_name] += 1
    name = f"{class_name} {_handles_by_class[class_name]}"
    return _claim(_reserved, b"%08x" % zlib.crc32(name.encode())) or _new_pool()


def _claim[Slot: (Pool, SubjectCounts)](slots: Sequence[Slot], name: bytes) -> Slot | None:
    """Return the slot that has this name, or give the name to a free one. Return None if all are taken.

    The search starts at the name's hash, so that processes pick the same slot in whatever order they meet the names.
    """
    for offset in range(len(slots)):
        slot = slots[(zlib.crc32(name) + offset) % len(slots)]
        if slot.name in (name, b""):
            slot.name = name
            return slot
    return None


def _new_pool() -> Pool:
    pool = Pool.from_buffer(mmap.mmap(-1, ctypes.sizeof(Pool)))
    pool.id = os.urandom(8).hex().encode()
    return pool

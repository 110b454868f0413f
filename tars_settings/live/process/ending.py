"""What a process says and records when it leaves its name (PROTOCOL rules H3 and H6). This module does no I/O.

An exit is unconfirmed until there is evidence that it is clean, or that it is a crash.

===========  =====================  ===========================================  ===================================
Exit         Pushes                 Before it leaves, the process sends          The next start finds
===========  =====================  ===========================================  ===================================
clean        applied or held back   its final status                             closed
clean        one came too late      that status, with no new acknowledgement     closed
clean        unknown                nothing                                      closed
unconfirmed  held back              the status that has waited for a callback    closed, or stopped without `close`
unconfirmed  any other              nothing                                      the same
crashed      any                    a notice, unless it leaves a status behind   crashed
===========  =====================  ===========================================  ===================================

A host's first process then leaves an offline status, which names any crash. Other processes delete their status.
"""

from enum import Enum, auto
from typing import NamedTuple

from tars_settings.storage.process_number import Record

MAX_STARTUP_WAIT_S = 5.0
"""How long startup waits for the broker at most: after a crash, or for a required value."""
WAIT_AFTER_KILL_S = 1.0
"""The shorter wait after a process that left no record of its exit, if the service has no cached journals.

It may have crashed in native code, but many jobs also end that way normally, as by `os._exit`.
"""


class Exit(Enum):
    """The three ways in which a process ends.

    Only a crash is reported as a problem, but a rollout tolerates only a clean exit.
    """

    CLEAN = auto()
    UNCONFIRMED = auto()
    CRASHED = auto()


class Ending(NamedTuple):
    """How a process, or one of its classes, has ended."""

    exit: Exit
    crash_type: str = ""
    """The name of the exception's type."""
    is_closed: bool = True
    """Whether the application has closed its handle."""


CLEAN = Ending(Exit.CLEAN)
UNCONFIRMED = Ending(Exit.UNCONFIRMED)
NEVER_CLOSED = Ending(Exit.UNCONFIRMED, is_closed=False)


class Pushes(Enum):
    """What has become of the pushes that a process has received."""

    APPLIED = auto()
    HELD_BACK = auto()
    """The pushes are applied, but not acknowledged yet, because one has triggered a callback."""
    TOO_LATE = auto()
    """A push has missed a class that was closing, or still starting."""
    UNKNOWN = auto()
    """The process has never caught up, or an update has failed."""


class Message(Enum):
    """One of the last messages on a process's status topic."""

    HELD_STATUS = auto()
    FINAL_STATUS = auto()
    FINAL_STATUS_WITHOUT_NEWS = auto()
    CRASH_NOTICE = auto()
    OFFLINE_STATUS = auto()
    DELETION = auto()


class ExitPlan(NamedTuple):
    """The messages to publish, in order, and the record for the next start."""

    messages: list[Message]
    record: Record


_ACKNOWLEDGEMENTS = {
    (Exit.CLEAN, Pushes.APPLIED): Message.FINAL_STATUS,
    (Exit.CLEAN, Pushes.HELD_BACK): Message.FINAL_STATUS,
    (Exit.CLEAN, Pushes.TOO_LATE): Message.FINAL_STATUS_WITHOUT_NEWS,
    (Exit.UNCONFIRMED, Pushes.HELD_BACK): Message.HELD_STATUS,
}


def plan_exit(ending: Ending, pushes: Pushes, *, is_first: bool) -> ExitPlan:
    """Return how to leave a name. *is_first* is whether it is that of the host's first process."""
    last = Message.OFFLINE_STATUS if is_first else Message.DELETION
    if ending.exit is Exit.CRASHED:
        return ExitPlan([last] if is_first else [Message.CRASH_NOTICE, last], Record.CRASHED)
    record = Record.CLOSED if ending.is_closed else Record.STOPPED
    if acknowledgement := _ACKNOWLEDGEMENTS.get((ending.exit, pushes)):
        return ExitPlan([acknowledgement, last], record)
    return ExitPlan([last], record)


def plan_startup_wait_s(previous: Record | None, *, has_values: bool) -> float:
    """Return how long a start waits for the broker at most, given how the *previous* process with this name ended.

    There are two reasons to wait after an unclean exit. If a pushed value has caused it, the broker may hold the fix.
    And if this process crashes right after its start, it can report the crash only if it has connected first.
    """
    if previous in (None, Record.CLOSED):
        return 0.0
    if previous is Record.CRASHED or has_values:
        return MAX_STARTUP_WAIT_S
    return WAIT_AFTER_KILL_S if previous is Record.STARTED else 0.0


def combine(earlier: Ending, later: Ending) -> Ending:
    """Return the ending of a process whose classes have left in these two ways.

    It is clean only if both are. A later clean exit shows that the application has handled an earlier exception.
    """
    if later.exit is Exit.CLEAN:
        return CLEAN if earlier.exit is Exit.CLEAN else UNCONFIRMED
    if later.exit is Exit.UNCONFIRMED and earlier.exit is Exit.CRASHED:
        return earlier
    return later

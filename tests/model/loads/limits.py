"""The exceptions that the reference makes to its rules for loads. `test_limits.py` has the shortest history of each."""

from enum import Enum


class Limit(Enum):
    EARLY_PASS = "a stage passes if a process joins just before the 20 seconds are up, and has not begun its load"
    LATE_ABORT = "if an additional process of a host crashes, the rollout goes on until the bake time has ended"
    UNSEEN_LOAD = "a load that succeeds at once does not end the wait for its host's new processes"
    NAME_TAKEOVER = (
        "a pool counts as restarted, and no longer as loaded, when its only remaining process changes its name"
    )

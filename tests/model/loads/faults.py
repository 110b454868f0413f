"""Where a rollout departs from the manual. A history that meets one is an expected failure.

`test_faults.py` has the shortest history of each. Delete a fault here once it is fixed, or the manual describes it.
"""

from enum import Enum


class Fault(Enum):
    EARLY_PASS = "a stage passes if a process joins just before the 20 seconds are up, and has not begun its load"
    LATE_ABORT = "if an additional process of a host crashes, the rollout goes on until the bake time has ended"
    UNSEEN_LOAD = "a load that succeeds at once does not end the wait for its host's new processes"
    NAME_TAKEOVER = (
        "a pool counts as restarted, and no longer as loaded, when its only remaining process changes its name"
    )

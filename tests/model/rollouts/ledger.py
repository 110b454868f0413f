"""What the pushes and rollouts of a service imply, written from the manual. Every pushed number is unique."""

from dataclasses import dataclass, field
from enum import Enum, auto

from tests.model.rollouts.applications import DEFAULTS, LOCAL_VALUE


class Ending(Enum):
    COMPLETED = auto()
    ABORTED = auto()
    ABANDONED = auto()
    """Its operator was killed before it decided, and nobody has aborted it since."""
    REFUSED = auto()
    """Nothing was published."""


@dataclass(eq=False)
class RolloutRecord:
    key: str
    value: int
    expires_s: int
    id: str = ""
    ending: Ending | None = None
    groups: list[str] = field(default_factory=list)
    """The groups whose stage was published and not rolled back."""


class Record(Enum):
    PUSH = auto()
    UNCLEAR = auto()
    """A rollout was aborted after a later record began, so either can count as the newest."""


class Ledger:
    def __init__(self):
        self.now_s = 0
        self.rollouts = []
        self._values = dict(DEFAULTS)
        self._values_before_last_push = None
        self._newest = None

    def push(self, key, value):
        self._values_before_last_push = self._values
        self._values = self._values | {key: value}
        self._newest = Record.PUSH

    def roll_back(self):
        """Undo the latest push. A second rollback changes nothing."""
        self._values = self._values_before_last_push

    def start(self, rollout):
        self.rollouts.append(rollout)
        self._newest = rollout

    def complete(self, rollout):
        rollout.ending = Ending.COMPLETED
        self.push(rollout.key, rollout.value)

    def abort(self, rollout):
        rollout.ending = Ending.ABORTED
        if self._newest is not rollout:
            self._newest = Record.UNCLEAR

    def end_stage(self, rollout, group):
        """Roll back a stage that is in effect. That aborts the rollout, unless it has completed."""
        rollout.groups.remove(group)
        if rollout.ending is not Ending.COMPLETED:
            self.abort(rollout)

    def has_stage(self, rollout, group):
        return rollout in self.in_effect() and group in rollout.groups

    def in_effect(self):
        """Return the rollouts that have a stage in effect."""
        return [rollout for rollout in self.rollouts if rollout.groups and self.now_s < rollout.expires_s]

    def has_failed(self, key):
        """Return whether the latest rollout of a key was aborted or has expired."""
        rollouts = [rollout for rollout in self.rollouts if rollout.key == key]
        if not rollouts:
            return False
        latest = rollouts[-1]
        return latest.ending is Ending.ABORTED or (latest.ending is Ending.ABANDONED and latest not in self.in_effect())

    def must_refuse_rollback(self):
        if self.in_effect() or self._values_before_last_push is None:
            return True
        return isinstance(self._newest, RolloutRecord) and self._newest.ending is Ending.ABORTED

    def must_allow_rollback(self):
        return self._newest is Record.PUSH and not self.in_effect()

    def expected(self, application, key):
        if not application.follows_pushes:
            return LOCAL_VALUE
        for rollout in self.in_effect():
            if rollout.key == key and application.is_in_any(rollout.groups):
                return rollout.value
        return self._values[key]

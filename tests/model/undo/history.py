"""Random histories that keep returning to two settings, so that most revisions overlap."""

from itertools import count

from tests.model.reference import UNSET, look_up, overlaps
from tests.model.undo.site import KEYS, OPERATORS, SETTINGS

TTL_S = 500


class History:
    def __init__(self, random, trial):
        self._random, self._trial = random, trial
        settings = random.sample(["rate", "audio", "quotas", "quotas", "devices"], 2)
        self._keys = [key for key in KEYS if key[0] in settings]
        self._numbers = count(101)
        self._pushes = []

    def play(self, steps):
        weights = {
            self._push: 8,
            self._repeat_a_push: 2,
            self._override: 2,
            self._undo_the_latest_push: 4,
            self._undo_any_revision: 5,
            self._return_to_any_revision: 1,
            self._wait: 1,
        }
        self._push()
        for step in self._random.choices(list(weights), list(weights.values()), k=steps):
            step()
            self._trial.judge_every_undo(self._choose_operator())

    def _push(self):
        changes = self._choose_changes()
        for key in changes:
            if self._random.random() < 0.15:
                changes[key] = UNSET
        self._pushes.append(changes)
        self._trial.push(self._choose_operator(), changes)

    def _repeat_a_push(self):
        """`apply` does this to remove a hotfix."""
        self._trial.push(self._choose_operator(), self._random.choice(self._pushes))

    def _override(self):
        self._trial.push(self._choose_operator(), self._choose_changes(), for_s=TTL_S)

    def _undo_the_latest_push(self):
        """Several of these steps go back through the pushes one by one."""
        revisions = self._trial.ledger.revisions.values()
        pushes = {revision.number for revision in revisions if not revision.is_rollback}
        if remaining := pushes - {revision.undone for revision in revisions}:
            self._trial.undo(self._choose_operator(), max(remaining))

    def _undo_any_revision(self):
        self._trial.undo(self._choose_operator(), self._random.choice(list(self._trial.ledger.revisions)))

    def _return_to_any_revision(self):
        if earlier := list(self._trial.ledger.revisions)[:-1]:
            self._trial.return_to(self._choose_operator(), self._random.choice(earlier))

    def _wait(self):
        self._trial.wait(self._random.choice([300, 600]))

    def _choose_operator(self):
        return self._random.choice(OPERATORS)

    def _choose_changes(self):
        """`limit` lets a push keep some effect once its dict is replaced."""
        keys = []
        for key in self._random.choices(self._keys, k=self._random.choice([1, 1, 2])):
            chosen = self._random.choice([key, key, key[:1]])
            if not overlaps(chosen, *keys):
                keys.append(chosen)
        if self._random.random() < 0.4:
            keys.append(("limit",))
        return {".".join(key): self._fill(look_up(SETTINGS, key)) for key in keys}

    def _fill(self, pattern):
        """Return a new number, or a dict with some of the pattern's entries."""
        if pattern is None:
            return next(self._numbers)
        names = self._random.sample(list(pattern), self._random.randint(1, len(pattern)))
        return {name: self._fill(pattern[name]) for name in sorted(names)}

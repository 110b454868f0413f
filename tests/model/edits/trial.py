"""Plays one history on two fleets. One gets each edit, and the other its equivalent `push` or `unset`."""

import shlex
from contextlib import ExitStack, contextmanager
from random import Random

from tars_settings.testing import InMemoryFleet
from tests.model.edits.application import Application
from tests.model.edits.ledger import Ledger
from tests.model.edits.limits import find_limit
from tests.model.edits.lines import KINDS, File
from tests.model.edits.site import SCOPES, Push, Site
from tests.model.reference import UNSET, flatten
from tests.support.effects import declare, effects

TTL_S = 50
PUSHES_PER_ROUND = 4

declare(f"edits.{kind.__name__}" for kind in KINDS)


@contextmanager
def open_trial(seed, directory):
    """Yield a trial whose workers run, and add its class and its steps to the report of a failure."""
    random = Random(seed)
    application = Application(seed, random)
    with ExitStack() as stack:
        sites = []
        for name in ("edited", "pushed"):
            (directory / name).mkdir()
            sites.append(Site(stack.enter_context(InMemoryFleet(manual_clock=True)), application, directory / name))
        trial = Trial(application, random, *sites)
        try:
            trial.start()
            yield trial
        except Exception as error:
            error.add_note(f"\n{application.shape.source}\n\nThe environment of `two`: {application.shape.environment}")
            error.add_note("\n".join(trial.log))
            raise


class Trial:
    def __init__(self, application, random, edited, pushed):
        self._application, self._random = application, random
        self._edited, self._pushed = edited, pushed
        self._ledger = Ledger(SCOPES)
        self.log = []
        self.pushed_edits = 0

    def start(self):
        leftovers = [Push(self._random.choice(SCOPES), key, "leftover") for key in self._application.leftover_keys]
        self.log += [f"{shlex.join(push.command)}  # in the earlier release" for push in leftovers]
        self._edited.start(leftovers)
        self._pushed.start(leftovers)

    def play_round(self, kind):
        """Push some values, edit one line, and compare the fleets, also without temporary and inherited values."""
        scope = self._random.choice(SCOPES)
        field = self._choose_field()
        for _ in range(PUSHES_PER_ROUND):
            self._push(self._choose_push(scope, field))

        text = self._check_unchanged_file(scope)
        file = File(text, scope, self._application, self._ledger)
        edits = list(kind(file))
        if not edits:
            return
        of_field = [edit for edit in edits if edit.new.removeprefix("# ").startswith(field)]
        edit = self._random.choice(of_field or edits)
        if self._check_edit(scope, text, edit):
            effects[f"edits.{kind.__name__}"] += 1
            self.pushed_edits += 1

        self._expire_temporary_values()
        self._compare_workers()
        # A value that the edit has copied from a wider scope shows only when that scope loses it.
        for wider in SCOPES[: SCOPES.index(scope)]:
            for name in self._ledger.tree([wider]):
                self._push(Push(wider, name))
        self._compare_workers()

    def _choose_field(self):
        """Return a top-level field. One with more keys is more likely."""
        return self._random.choice(list(self._application.shape.keys)).partition(".")[0]

    def _choose_push(self, edited_scope, field):
        scope = self._random.choice([edited_scope, *SCOPES])
        if self._random.random() < 0.25:
            field = self._choose_field()
        key = self._random.choice([field, *self._application.keys_below(field)])
        value = UNSET if self._random.random() < 0.1 else self._application.new_value(key)
        return Push(scope, key, value, for_s=self._random.choice([0, 0, TTL_S]))

    def _push(self, push):
        is_accepted = self._edited.push(push)
        assert self._pushed.push(push) == is_accepted, f"only one fleet accepts {push}"
        if is_accepted:
            self.log.append(shlex.join(push.command))
            self._ledger.record(push)

    def _expire_temporary_values(self):
        self.log.append("The temporary values expire.")
        self._ledger.now += TTL_S + 1
        self._edited.fleet.advance(TTL_S + 1)
        self._pushed.fleet.advance(TTL_S + 1)

    def _check_unchanged_file(self, scope):
        """Return the text of the file."""
        journals = self._edited.read_journals()
        result, text = self._edited.edit_nothing(scope)
        self.log.append(f"edit {scope}  # without a change")
        assert self._edited.read_journals() == journals, f"an unchanged file was pushed:\n{text}\n{result.output}"
        assert result.exit_code == 0, f"an unchanged file was refused:\n{text}\n{result.output}"
        self._compare_workers()
        return text

    def _check_edit(self, scope, text, edit):
        """Return whether the edit was pushed."""
        journals = self._edited.read_journals()
        result = self._edited.edit(scope, edit.apply_to(text))
        is_published = self._edited.read_journals() != journals
        self.log += [f"edit {scope}", f"  - {edit.old.text if edit.old else ''}", f"  + {edit.new}", result.output]
        if find_limit(edit, self._ledger):
            assert (result.exit_code, is_published) == (1, False), "the edit must be refused"
        else:
            expected = self._run_equivalent(edit.equivalent)
            assert result.exit_code == expected.exit_code, "the exit codes differ"
        self._compare_workers()
        return is_published

    def _run_equivalent(self, push):
        journals = self._pushed.read_journals()
        result = self._pushed.run(*push.command)
        self.log += [f"{shlex.join(push.command)}  # in the other fleet", result.output]
        if self._pushed.read_journals() != journals:
            self._ledger.record(push)
        return result

    def _compare_workers(self):
        for edited, pushed in zip(self._edited.hosts, self._pushed.hosts, strict=True):
            held = edited.state()
            assert _values(held) == _values(pushed.state()), f"{edited.name} differs between the fleets"
            # The reference model has no answer if the values are invalid together, or fit no member of a union.
            if plain := edited.twin(self._ledger.tree(edited.scopes)):
                assert self._without_leftovers(held) == _values(plain), f"{edited.name} differs from the reference"

    def _without_leftovers(self, state):
        """A class that allows extra fields holds the leftover keys too, which the ledger does not have."""
        return {key: value for key, value in _values(state).items() if key[0] not in self._application.leftover_keys}


def _values(state):
    """Return each value of an application's object by its key, with the name of its class."""
    leaves = flatten(state.tree)
    return {key: (name, leaves.get(key)) for key, name in state.types.items()}

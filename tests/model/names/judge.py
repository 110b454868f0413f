"""The invariant: a name changes exactly the settings that a worker reads under it, or is refused."""

from enum import Enum, auto

from tests.model.names.meanings import Number
from tests.model.names.trial import Effect


class Verdict(Enum):
    EXACT = auto()
    REFUSED = auto()
    WRONG = auto()


def judge(effect: Effect, meanings: list[set[Number]]) -> Verdict:
    """Return whether a command has kept the invariant."""
    if not effect.changed:
        # `unset` succeeds if the scope has no value under that name.
        return Verdict.REFUSED if effect.exit_code or effect.command == "unset" else Verdict.WRONG
    if effect.exit_code:
        return Verdict.WRONG
    if any(effect.matches(meaning) for meaning in meanings):
        return Verdict.EXACT
    return Verdict.WRONG

"""Short incidents, each with every source of advice. In all of them, the advice must lead to a working model."""

from itertools import repeat

import pytest

from tests.model.advice.follower import SOURCES, Outcome, follow_advice
from tests.model.advice.incident import open_incident

BAD_PUSH = ("push", "stt", {"model": "broken1"})
INVALID_PUSH = ("push", "stt", {"model": "invalid1"})
OTHER_PUSH = ("push", "stt", {"language": "good1"})
RESTART = ("restart", "stt@attic")

SCENARIOS = {
    "two bad models around another push": [BAD_PUSH, OTHER_PUSH, ("push", "stt", {"model": "broken2"})],
    "two crashes in a row": [BAD_PUSH, OTHER_PUSH, RESTART, RESTART],
    "a repeated bad model under another one": [BAD_PUSH, OTHER_PUSH, BAD_PUSH, ("push", "stt", {"model": "broken2"})],
    "a crash on a bad model under a rejected one": [BAD_PUSH, INVALID_PUSH, RESTART],
    "rejected models in two scopes": [INVALID_PUSH, ("push", "stt@attic", {"model": "invalid2"})],
}


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("name", SCENARIOS)
def test_the_advice_cures_the_incident(name, source):
    with open_incident({"attic": False}) as incident:
        for step in SCENARIOS[name]:
            incident.take(*step)
        assert follow_advice(incident, repeat(source)) is Outcome.CURED

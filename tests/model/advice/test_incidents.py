"""The model test of advice. `MODEL_HISTORIES` and `MODEL_SEED` work as in the main model test."""

import os
from random import Random

import pytest

from tests.model.advice.application import is_bad
from tests.model.advice.follower import SOURCES, follow_advice
from tests.model.advice.incident import TTL_S, open_incident

HISTORIES = int(os.environ.get("MODEL_HISTORIES", "0")) // 2 or 20
SCOPES = ("stt", "stt", "stt", "stt", "stt@attic", "stt@berlin", "_all")
OTHER_KEYS = ("language", "prompt")
WEIGHTS = {
    "bad model": 8,
    "good model": 4,
    "other key": 5,
    "repeat": 2,
    "unset": 3,
    "roll_back": 1,
    "expire": 1,
    "restart": 4,
}


def choose_values(random, kind, number):
    """Return values that no other step has, so that each value tells which push it has come from."""
    other = {random.choice(OTHER_KEYS): f"good{number}"}
    if kind == "other key":
        return other
    prefix = "good" if kind == "good model" else random.choices(["broken", "invalid"], [7, 1])[0]
    return {"model": f"{prefix}{number}"} | (other if random.random() < 0.2 else {})


def choose_push(random, values):
    scope = random.choice(SCOPES)
    return random.choices(
        [("push", scope, values), ("push", scope, values, TTL_S), ("apply", scope, values)], [3, 1, 1]
    )[0]


def choose_step(random, incident):
    """Return the name of a step, followed by its arguments."""
    (kind,) = random.choices(list(WEIGHTS), list(WEIGHTS.values()))
    pushes = [push for push in incident.pushes.values() if "model" in push.values]
    bad_models = [push.values["model"] for push in pushes if is_bad(push.values["model"])]
    if kind == "restart" and bad_models:
        return kind, random.choice(list(incident.workers))
    if kind == "repeat" and bad_models:
        return choose_push(random, {"model": bad_models[-1]})
    if kind == "unset" and pushes:
        return kind, random.choice(pushes[-2:]).scope, "model"
    if kind == "roll_back" and pushes:
        return kind, pushes[-1].scope
    if kind == "expire" and any(push.is_temporary for push in pushes):
        return (kind,)
    return choose_push(random, choose_values(random, kind, len(incident.steps)))


def needs_cure(incident):
    return any(is_bad(values["model"]) for values in incident.values.values())


@pytest.mark.parametrize("number", range(HISTORIES))
@pytest.mark.usefixtures("count_effects")
def test_the_advice_leads_back_to_a_working_model(number, record_property):
    random = Random(f"{number} {os.environ.get('MODEL_SEED', '')}")
    instances = random.choice([["attic"], ["attic", "hall"]])
    with open_incident({instance: random.random() < 0.3 for instance in instances}) as incident:
        min_steps = random.randint(2, 8)
        while len(incident.steps) < min_steps or not needs_cure(incident):
            incident.take(*choose_step(random, incident))
        sources = random.choice([[source] for source in SOURCES] + [SOURCES])
        outcome = follow_advice(incident, iter(lambda: random.choice(sources), None))
    record_property("outcome", outcome.value)

"""Random histories with slow and failing callbacks. `MODEL_SEED` chooses other ones."""

import os
from random import Random

import pytest

from tests.model.callbacks.history import TTL_S, open_history

HISTORIES = int(os.environ.get("MODEL_HISTORIES", "10"))
STEPS = 12
SCOPES = ("app", "app", "app", "app", "app@berlin", "app@attic", "app@hall", "_all")
KEYS = ("model", "model", "model", "voice", "theme")
VALUES = "abc"
"""Few, so that values often return."""
WEIGHTS = {
    "push": 10,
    "push_again": 4,
    "unset": 2,
    "roll_back": 3,
    "expire": 3,
    "end_call": 10,
    "end_all_calls": 6,
    "restart": 2,
    "reopen": 3,
    "add_late_callback": 3,
    "type_push": 1,
}


def choose_step(random, history):
    """Return the name of a step, followed by its arguments."""
    (name,) = random.choices(list(WEIGHTS), list(WEIGHTS.values()))
    pushes = [step for step in history.steps if step[0] == "push"]
    running = history.list_running()
    failing = [instance for instance in history.hosts if random.random() < 0.4]
    for_s = random.choice([0, 0, TTL_S])
    if name == "end_call" and running:
        host, loader = random.choice(running)
        return name, host.instance, loader.name, random.choice(["returns", "raises"])
    if name == "end_all_calls" and running:
        return name, failing
    if name in ("restart", "reopen", "add_late_callback"):
        return name, random.choice(list(history.hosts))
    if name == "type_push":
        return name, random.choice(SCOPES), random.choice(KEYS), random.choice(VALUES), failing
    if pushes:
        _, scope, values, _ = random.choice(pushes[-2:])
        if name == "push_again":
            return "push", random.choice([scope, scope, *SCOPES[-4:]]), values, for_s
        if name == "unset":
            return name, scope, random.choice(list(values))
        if name == "roll_back":
            return name, scope
        if name == "expire":
            return (name,)
    keys = random.choices(KEYS, k=random.choice([1, 1, 1, 2]))
    return "push", random.choice(SCOPES), {key: random.choice(VALUES) for key in keys}, for_s


@pytest.mark.parametrize("number", range(HISTORIES))
@pytest.mark.usefixtures("count_effects")
def test_results_say_what_the_callbacks_have_loaded(number):
    random = Random(f"{number} {os.environ.get('MODEL_SEED', '')}")
    with open_history() as history:
        for _ in range(STEPS):
            history.take(*choose_step(random, history))
        history.take("end_all_calls")

"""The model test of names. `MODEL_CLASSES` sets the number of services, and `MODEL_SEED` chooses other ones."""

import os
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from tars_settings.testing import InMemoryFleet
from tests.model.names.judge import Verdict, judge
from tests.model.names.meanings import Number, find_meanings, list_names, list_numbers
from tests.model.names.services import generate_service
from tests.model.names.trial import Trial

SERVICES = int(os.environ.get("MODEL_CLASSES", "0")) or 20
SERVICES_PER_TEST = 10
"""Enough for the share of accepted names to mean something."""
NAMES_PER_SERVICE = 10


def choose_names(random: Random, numbers: list[Number]) -> Iterator[str]:
    for name in random.sample(list_names(numbers), NAMES_PER_SERVICE):
        yield random.choice([name, name, name, name.upper(), name.lower(), name.replace("_", "-")])


def try_names(seed: str, directory: Path) -> Iterator[Verdict]:
    """Judge some names of one service. Yield the verdict on each push that needs more than a literal key."""
    random = Random(seed)
    service = generate_service(random)
    numbers = list(list_numbers(service))
    keys = {number.key for number in numbers}
    # Before any worker runs, because this sets environment variables.
    meanings_by_name = {name: find_meanings(numbers, name) for name in choose_names(random, numbers)}

    with InMemoryFleet() as fleet:
        trial = Trial(fleet, directory, service)
        trial.start_workers()
        for name, meanings in meanings_by_name.items():
            push = random.choice([trial.push, trial.push, trial.push_file])
            effect = push(name)
            verdict = judge(effect, meanings)
            assert verdict is not Verdict.WRONG, f"{effect}\n{service}"
            if name in keys:
                assert verdict is not Verdict.REFUSED, f"{effect}\n{service}"
            elif meanings:
                yield verdict

            if random.random() < 0.3:
                trial.fill()
                effect = trial.unset(name)
                assert judge(effect, meanings) is not Verdict.WRONG, f"{effect}\n{service}"


@pytest.mark.parametrize("first", range(0, SERVICES, SERVICES_PER_TEST))
def test_a_name_changes_what_workers_read_under_it_or_is_refused(tmp_path_factory, first):
    verdicts = []
    for number in range(first, first + SERVICES_PER_TEST):
        seed = f"{number} {os.environ.get('MODEL_SEED', '')}"
        verdicts += try_names(seed, tmp_path_factory.mktemp("service"))
    assert verdicts.count(Verdict.EXACT) > len(verdicts) / 3, "commands that refuse too much pass every other check"

"""The model test. `tox -e model` runs many more histories, and shrinks a failing one."""

import math
import os

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis.stateful import run_state_machine_as_test

from tests.model.machine import FleetMachine, count_pushes
from tests.model.shapes import SHAPES

HISTORIES = int(os.environ.get("MODEL_HISTORIES", "0"))
"""For all shapes together."""
DEFAULT_HISTORIES = 2 * len(SHAPES)
RELEASE_HISTORIES = 300


@pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape.name)
@pytest.mark.usefixtures("count_effects")
def test_workers_hold_what_the_manual_guarantees(shape, pytestconfig):
    histories = HISTORIES or (RELEASE_HISTORIES if pytestconfig.getoption("release") else DEFAULT_HISTORIES)
    options = settings(
        max_examples=math.ceil(histories / len(SHAPES)),
        stateful_step_count=10,
        phases=[Phase.generate, Phase.shrink] if HISTORIES else [Phase.generate],
        suppress_health_check=list(HealthCheck),
        report_multiple_bugs=False,
    )
    machine = seed(f"{shape.name} {os.environ.get('MODEL_SEED', '')}")(lambda: FleetMachine(shape))
    run_state_machine_as_test(machine, settings=options)


def test_the_simplest_history_pushes():
    machine = FleetMachine(SHAPES[0])
    options = settings(max_examples=1, stateful_step_count=4, suppress_health_check=list(HealthCheck))
    run_state_machine_as_test(lambda: machine, settings=options)
    assert count_pushes(machine)

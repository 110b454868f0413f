"""The model test of rollouts. `MODEL_HISTORIES` and `MODEL_SEED` work as in the main model test."""

import os

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis.stateful import run_state_machine_as_test

from tests.model.rollouts.applications import Fault
from tests.model.rollouts.machine import RolloutMachine, read_health
from tests.model.rollouts.trial import Faults

HISTORIES = -(-int(os.environ.get("MODEL_HISTORIES", "0")) // 10)
"""For all parts together. A history with rollouts is slow, so there are a tenth as many as in the main model test."""
PARTS = 4
"""They can run in parallel, and each stays far below the timeout on a busy machine."""


@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.usefixtures("count_effects")
def test_a_value_passes_a_stage_only_on_positive_evidence(part):
    options = settings(
        max_examples=-(-(HISTORIES or 8) // PARTS),
        stateful_step_count=8,
        phases=[Phase.generate, Phase.shrink] if HISTORIES else [Phase.generate],
        suppress_health_check=list(HealthCheck),
        report_multiple_bugs=False,
    )
    machine = seed(f"rollouts {part} {os.environ.get('MODEL_SEED', '')}")(lambda: RolloutMachine())
    run_state_machine_as_test(machine, settings=options)


@pytest.mark.usefixtures("count_effects")
def test_a_repair_restores_the_canaries():
    """Few random histories have a repair after a lasting fault, and some seeds have none."""
    machine = RolloutMachine()
    try:
        machine.start({})
        machine.push("rate")
        healthy = read_health(machine)
        machine.inflict(Faults("west-1", (Fault.KILL,)))
        machine.inflict(Faults("east-1", (Fault.REPORT_PROBLEM,)))
        assert read_health(machine) != healthy
        machine.repair()
        assert read_health(machine) == healthy
    finally:
        machine.teardown()

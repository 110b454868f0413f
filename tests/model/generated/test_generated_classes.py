"""The model test with generated classes. `MODEL_CLASSES` sets their number, and `MODEL_SEED` chooses other ones."""

import asyncio
import os
import random
from contextlib import contextmanager
from dataclasses import replace
from itertools import islice

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis.stateful import run_state_machine_as_test

from tests.model.generated.generator import generate_shape
from tests.model.generated.reads import check_reads
from tests.model.hosts import Host, holds, to_key
from tests.model.machine import CHOICES, SMALL_HOST, FleetMachine, count_pushes
from tests.support.command_line import Person
from tests.support.effects import operation

CLASSES = int(os.environ.get("MODEL_CLASSES", "0")) or 12
SEEDS = [f"{os.environ.get('MODEL_SEED', '')}-{number}" for number in range(CLASSES)]
EPISODES = 3

pytestmark = pytest.mark.usefixtures("count_effects")


@contextmanager
def generated(class_seed):
    """Yield the shape of a generated class, and add its source to the report of a failure."""
    shape = generate_shape(class_seed)
    try:
        yield shape
    except Exception as error:
        error.add_note(f"\n{shape.source}\n\nThe environment of `other`: {shape.environment}")
        raise


class Episodes(FleetMachine):
    """Valid pushes to the parts of one field, which are then unset. Each push gets all checks of the machine."""

    note = staticmethod(print)

    @operation(count_pushes)
    def run(self, random, operator):
        before = {name: state.comparable for name, state in self.states.items()}
        keys = list(self.shape.keys)
        field = to_key(random.choice(keys))[0]
        numbers = [number for number, text in enumerate(keys) if to_key(text)[0] == field]
        scopes = set()
        for _ in range(random.randint(1, 3)):
            scope = random.choice(["app", "app", "app@east"])
            scopes.add(scope)
            self._push(scope, [(random.choice(numbers), 1, random.randrange(CHOICES))], 0, force=random.random() < 0.3)
        check_reads(self, operator, "app@east", field)  # For a group, they rely on the schema.
        self._check_new_worker()
        for scope in sorted(scopes):
            self._push(scope, [(keys.index(field), None, 0)], 0, force=True)
        assert {name: state.comparable for name, state in self.states.items()} == before, "an unset did not restore"

    @operation(count_pushes)
    def replace_and_reorder(self, text):
        """Push a dict of two entries as a whole, and then the same entries in reverse order."""
        number, key = list(self.shape.keys).index(text), to_key(text)
        self._push("app", [(number, 1, -1)], 0, force=True)
        [pushed] = self.scopes["app"].pushes[-1].entries
        holders = [host for host in self.hosts if holds(host.state(), key, pushed.value)]  # A union can ignore it.
        watches = [host.live.watch(key[0]) for host in holders]
        reverse = dict(reversed(pushed.value.items()))
        result = self.fleet.push("app", {text: reverse}, force=True)
        self.scopes["app"].push(result.epoch, [pushed._replace(value=reverse)])
        self._check_push("app", result)
        for host, watch in zip(holders, watches, strict=True):
            assert host.state().orders[key] == list(reverse), f"{host.name} has the old order"
            assert asyncio.run(asyncio.wait_for(anext(watch), 30)).new is host.live.current
        self._push("app", [(number, None, 0)], 0, force=True)

    def _check_new_worker(self):
        new = Host(self.shape, "new", ("east",), SMALL_HOST, joins_instance=False)
        new.start(self.fleet)
        assert new.state().comparable == self.states["witness"].comparable, "a new worker differs"
        new.stop(self.fleet)


@pytest.mark.parametrize("class_seed", SEEDS)
def test_a_push_changes_what_it_names_and_nothing_else(class_seed, tmp_path):
    with generated(class_seed) as shape:
        machine = Episodes(shape)
        operator = Person("ann", tmp_path)
        try:
            check_reads(machine, operator, "app@witness", None)  # The commands query this worker.
            choose = random.Random(class_seed)
            for _ in range(EPISODES):
                machine.run(choose, operator)
        finally:
            machine.teardown()


@pytest.mark.parametrize("class_seed", SEEDS)
def test_a_whole_dict_replaces_the_entries_and_their_order(class_seed):
    with generated(class_seed) as shape:
        machine = Episodes(shape)
        dicts = [text for text, patterns in shape.keys.items() if {} in patterns]
        try:
            for text in sorted(dicts)[:EPISODES]:
                machine.replace_and_reorder(text)
        finally:
            machine.teardown()


@pytest.mark.parametrize("class_seed", SEEDS)
def test_workers_hold_what_the_manual_guarantees(class_seed):
    options = settings(
        max_examples=2,
        stateful_step_count=10,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
        report_multiple_bugs=False,
    )
    with generated(class_seed) as shape:
        shape = replace(shape, keys=dict(islice(shape.keys.items(), CHOICES)))
        run_state_machine_as_test(seed(class_seed)(lambda: FleetMachine(shape)), settings=options)

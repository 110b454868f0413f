"""The steps that lead to an incident, and a record of what each has done to the workers' values."""

import json
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from unittest.mock import patch

from tars_settings.cli.commands import doctor
from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tars_settings.testing import InMemoryFleet
from tests.model.advice.application import Worker, is_bad, is_invalid
from tests.support.command_line import Person
from tests.support.effects import operation

TTL_S = 60
CALLBACK_WAIT_S = 60
"""Loads end at once, so each acknowledgement has the outcome, however busy the machine is."""
GROUPS = {"attic": ("berlin",), "hall": ()}


@contextmanager
def open_incident(fallbacks):
    """Yield an incident whose workers have loaded their defaults. A failure prints its steps and their output.

    *fallbacks* says for each worker's instance whether its loader has the guide's fallback.
    """
    with InMemoryFleet(manual_clock=True) as fleet, ExitStack() as stack:
        url = fleet.config.broker
        runtime = replace(resolve_runtime(url), callback_wait_s=CALLBACK_WAIT_S, is_simulated=False)
        stack.enter_context(use_runtime(url, runtime))
        # These checks of `doctor` use the network, and the in-memory broker has no address there.
        stack.enter_context(patch.multiple(doctor, has_several_servers=lambda _: False, _check_broker=lambda *_: ()))
        workers = [Worker(fleet, name, GROUPS[name], has_fallback=fallbacks[name]) for name in fallbacks]
        for worker in workers:
            stack.callback(worker.stop)
            worker.restart()
        incident = Incident(fleet, workers)
        try:
            yield incident
        except BaseException as error:
            error.add_note(f"\nfallbacks = {fallbacks}\nsteps = {incident.steps}\n\n" + "\n".join(incident.transcript))
            raise


@dataclass(eq=False)
class Push:
    scope: str
    values: dict
    """Empty for an unset or a rollback."""
    is_temporary: bool = False
    is_advised: bool = False
    bad_models: set = field(default_factory=set)
    """The bad models that the push has set, or has exposed."""
    is_undone: bool = False
    restored_keys: tuple = ()
    """For a rollback, the keys of the push that it has undone."""


def _values(incident):
    return incident.values


def _models(incident):
    return [worker.model for worker in incident.workers.values()]


class Incident:
    def __init__(self, fleet, workers):
        self.fleet = fleet
        self.workers = {worker.name: worker for worker in workers}
        self.steps = []
        self.transcript = []
        self.offer = ""
        """The output of the last step, if that was a command that has failed."""
        self.pushes = {}
        """By scope and revision."""
        self.values = {worker.name: worker.fetch_values() for worker in workers}
        """What the pushes give each worker."""
        self.suspect_keys = {worker.name: set() for worker in workers}
        """For each worker, the keys whose values have arrived together with a bad model."""
        self._operator = Person(fleet.config.state_dir.name, fleet.config.state_dir.parent)

    def take(self, name, *arguments):
        self.steps.append((name, *arguments))
        self.offer = ""
        getattr(self, name)(*arguments)

    @operation(_values)
    def push(self, scope, values, for_s=0):
        arguments = [f"{key}={value}" for key, value in values.items()]
        if for_s:
            arguments += ["--for", f"{for_s}s"]
        self.publish(Push(scope, values, is_temporary=bool(for_s)), "push", scope, *arguments, *_force(values))

    @operation(_values)
    def apply(self, scope, values):
        path = self.fleet.config.state_dir.parent / "settings.json"
        path.write_text(json.dumps({scope: values}))
        self.publish(Push(scope, values), "apply", path, *_force(values))

    @operation(_values)
    def unset(self, scope, key):
        self.publish(Push(scope, {}), "unset", scope, key)

    @operation(_values)
    def roll_back(self, scope):
        latest = self.pushes[scope, self.fleet.last_epoch(scope)]
        self.publish(Push(scope, {}, restored_keys=tuple(latest.values)), "rollback", scope, "--yes")

    @operation(_values)
    def expire(self):
        self.transcript.append("The temporary overrides expire.")
        self.fleet.advance(TTL_S + 1)
        self._record_values(Push("", {}))

    @operation(_models)
    def restart(self, name):
        worker = self.workers[name]
        worker.restart()
        self._settle()
        self.transcript.append(
            f"{name} starts, and " + (f"answers with {worker.model}." if worker.model else "crashes.")
        )

    def publish(self, push, *command):
        """Run a command that makes *push*, and record what it has done. Return its output."""
        last_epoch = self.fleet.last_epoch(push.scope)
        result = self.run(*command)
        self.offer = result.output if result.exit_code else ""
        self._record_values(push)
        if self.fleet.last_epoch(push.scope) != last_epoch:
            self.pushes[push.scope, self.fleet.last_epoch(push.scope)] = push
        return result.output

    def run(self, *command):
        result = self._operator.run(*command)
        self.transcript.append(f"$ tars-settings {' '.join(map(str, command))}\n{result.output}")
        return result

    def find_pushes(self, key, value):
        """Return the pushes that have set a value. There is none for a default."""
        return [push for push in self.pushes.values() if push.values.get(key) == value]

    def _record_values(self, push):
        self._settle()
        before, self.values = self.values, {name: worker.fetch_values() for name, worker in self.workers.items()}
        push.bad_models.update(filter(is_bad, push.values.values()))
        for name, values in self.values.items():
            changed = {key for key in values if values[key] != before[name][key]}
            if not is_bad(values["model"]):
                self.suspect_keys[name].clear()
            elif "model" in changed or push.values.get("model") == values["model"]:
                push.bad_models.add(values["model"])
                self.suspect_keys[name] |= changed
            else:
                self.suspect_keys[name] -= changed

    def _settle(self):
        self.fleet.settle()
        for worker in self.workers.values():
            worker.wait_for_load()
        self.fleet.settle()
        self.fleet.refresh()


def _force(values):
    """Return the option without which pre-flight validation would stop an invalid value."""
    return ["--force"] if any(map(is_invalid, values.values())) else []

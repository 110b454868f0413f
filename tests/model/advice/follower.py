"""An operator who does exactly what the advice says, and the invariants that each of these steps must keep."""

import json
from dataclasses import replace
from enum import Enum
from itertools import count

from tests.model.advice import reading
from tests.model.advice.application import is_bad, is_invalid
from tests.model.advice.incident import Push

SOURCES = ("command", "status", "doctor", "page")
"""Where the operator looks. After a command that has no advice, the operator looks at `status`."""


class Outcome(Enum):
    CURED = "cured"
    CANNOT_TELL = "cannot tell"


def follow_advice(incident, sources):
    """Take steps until no advice has one left. *sources* is an endless iterator of where to look next."""
    # Each push can need a rollback, and each worker a start after that.
    max_steps = (len(incident.pushes) + 1) * (len(incident.workers) + 1)
    for number in count():
        found = [_look_at_named_keys(incident, advice) for advice in _read_advice(incident, next(sources))]
        for advice in found:
            if advice.cannot_tell:
                _check_doubt(incident, advice)
        steps = [advice for advice in found if advice.has_step]
        if not steps:
            break
        assert number < max_steps, "the advice goes round in circles"
        _take_step(incident, steps[0], number)
    if any(advice.cannot_tell for advice in found):
        return Outcome.CANNOT_TELL
    for name, worker in incident.workers.items():
        assert worker.model == incident.values[name]["model"], f"the advice leads nowhere for {name}"
    return Outcome.CURED


def _read_advice(incident, source):
    if source == "command":
        found = reading.read_command(incident.offer)
        if any(advice.has_step or advice.cannot_tell for advice in found):
            return found
    if source == "doctor":
        lines = incident.run("doctor", "--json").stdout.splitlines()
        return reading.read_doctor(map(json.loads, lines))
    if source == "page":
        found = reading.read_page(incident.fleet)
        incident.transcript += [f"Web UI: {advice.text} [first button: {advice.rollback}]" for advice in found]
        return found
    return reading.read_status(incident.run("status").output)


def _look_at_named_keys(incident, advice):
    """Return the advice that remains after a look at the settings that "cannot tell" names for a crashed worker."""
    has_bad_model = any(is_bad(incident.values[name]["model"]) for name in advice.workers)
    if advice.cannot_tell and advice.says_start and not has_bad_model:
        return replace(advice, cannot_tell=False)
    return advice


def _take_step(incident, advice, number):
    incident.offer = ""
    answering = [worker for worker in incident.workers.values() if worker.model]
    if advice.rollback:
        _roll_back(incident, *advice.rollback)
    if advice.scope_to_correct:
        _correct(incident, advice.scope_to_correct, f"corrected{number}")
    if advice.says_start:
        incident.offer = ""
        for name in advice.workers:
            incident.restart(name)
            # The worker has crashed on the same model again, because it rejects the one that should replace it.
            if advice.warns_of_rejection and is_invalid(incident.values[name]["model"]):
                _correct(incident, name, f"corrected{number}")
    for worker in answering:
        assert worker.model, f"the advice has stopped a worker that answered: {worker.name}"


def _roll_back(incident, scope, epoch):
    revision = [epoch] if epoch else []
    target = incident.pushes.get((scope, epoch or incident.fleet.last_epoch(scope)))
    assert target, "the advice names a push that does not exist"
    assert not target.is_advised, "the advice takes back one of its own steps"
    assert not target.is_undone, "the advice repeats a rollback"
    before = incident.values
    models = {values["model"] for values in before.values()}
    models.update(worker.last_tried for worker in incident.workers.values())
    # A worker also reports an invalid model that a narrower scope overrides.
    models.update(filter(is_invalid, target.values.values()))
    assert target.bad_models & models, "the advice undoes a push that gives no worker a bad model"
    rollback = Push(scope, {}, is_advised=True, restored_keys=tuple(target.values))
    output = incident.publish(rollback, "rollback", scope, *revision, "--yes")
    target.is_undone = True
    for key, value in _list_lost_values(before, incident.values):
        is_ended_override = key in target.values and any(it.is_temporary for it in incident.find_pushes(key, value))
        if target.values.get(key) == value or (key != "model" and not target.values):
            continue  # A rollback undoes its whole push.
        assert is_ended_override, f"the advice has undone a good value: {key}={value}"
        assert "temporary" in output, f"the rollback does not say that it has ended the override {key}={value}"


def _correct(incident, scope, model):
    before, values = incident.values, {"model": model}
    incident.publish(Push(scope, values, is_advised=True), "push", scope, f"model={model}")
    assert not _list_lost_values(before, incident.values), "the advice has undone a good value"


def _list_lost_values(before, after):
    """Return the keys and good values that some worker no longer gets."""
    lost = []
    for name, values in before.items():
        lost += [(key, value) for key, value in values.items() if value != after[name][key] and not is_bad(value)]
    return lost


def _check_doubt(incident, advice):
    """Check that "cannot tell" names the model, and that more than one push can be the cause."""
    assert "model" in advice.named_keys, f"the advice does not name the bad setting: {advice.text}"
    counts = [len(_find_possible_causes(incident, name)) for name in advice.workers]
    assert max(counts) > 1, f"only one push can be the cause: {advice.text}"


def _find_possible_causes(incident, name):
    """Return the pushes that have set the values that a worker got with a bad model. None stands for a default.

    An operator does not know which of these settings the loader reads.
    """
    values, keys = incident.values[name], set(incident.suspect_keys[name])
    # A rollback can restore the bad model together with other values while a narrower scope still hides that model.
    scopes = {push.scope for push in incident.find_pushes("model", values["model"])}
    for push in incident.pushes.values():
        if push.scope in scopes and "model" in push.restored_keys:
            keys.update(push.restored_keys)
    suspects = [(key, values[key]) for key in keys]
    if is_bad(incident.workers[name].last_tried):
        suspects.append(("model", incident.workers[name].last_tried))
    causes = set()
    for key, value in suspects:
        causes.update(incident.find_pushes(key, value) or [None])
    return {push for push in causes if push is None or not push.is_undone}

"""Checks the answers about workers: `status`, and the workers and the overview of the HTTP API."""

import json
import re

from tests.model.answers.applications import State
from tests.model.answers.reasons import find_reasons, is_local, may_reject, must_reject
from tests.model.answers.releases import DICT, NEW_NAME, OLD_NAME, RESTART_ONLY, SECRET, SHARED_KEYS, VALIDATED
from tests.model.answers.values import DEFAULT, MASK, canonical, look_up, matches, pushed_numbers

NOT_SET = "not set"


def check_status(world, scope, key):
    output = world.surfaces.run("status", scope)
    workers = {worker["worker"]: worker for worker in output.data["workers"]}
    _check_states(world, scope, workers)
    for application in world.running(scope):
        worker = workers[application.name]
        _check_rejections(world, application, _find_words(worker["problems"]))
        is_named = RESTART_ONLY in _find_words(worker["notes"])
        if not is_local(application, RESTART_ONLY):
            assert is_named == application.needs_restart, f"status is wrong about a restart of {application}"
    has_problems = any(worker["problems"] for worker in workers.values())
    assert output.exit_code == int(has_problems), "the exit code of status contradicts its problems"
    _check_temporary_values(world, scope, output.data["temporary_values"])


def check_http_workers(world, scope, key):
    workers = {worker["name"]: worker for worker in world.surfaces.get("workers", scope=scope)["workers"]}
    _check_states(world, scope, workers)
    for application in world.running(scope):
        worker = workers[application.name]
        _check_rejections(world, application, {refusal["key"] for refusal in worker["refused"]})
        pending = [RESTART_ONLY] if application.needs_restart else []
        assert worker["restart"] == pending, f"the API is wrong about a restart of {application}"
        for hidden in worker["hidden"]:
            assert is_local(application, hidden), f"the environment of {application} does not set {hidden}"


def check_overview(world, scope, key):
    (table,) = world.surfaces.get("state", scope="_overview")["overview"]["tables"]
    assert {row["scope"] for row in table["rows"]} == {it.name for it in world.applications}, "a row is missing"
    for row in table["rows"]:
        for column, entry, cell in zip(table["keys"], table["entries"], row["cells"], strict=True):
            (share,) = cell["shares"]
            _check_cell(world, world.find(row["scope"]), column, entry, share)
    shown = set(map(canonical, table["keys"] + table["other_keys"]))
    if any(other.startswith(f"{DICT}.") for other in table["other_keys"]):  # Without a column, an entry is named.
        shown.add(DICT)
    for other in sorted({*SHARED_KEYS, NEW_NAME} - shown):
        held = [application.uses(other) for application in world.running("app")]
        assert all(value == held[0] for value in held), f"the overview omits {other}, which differs: {held}"


def _check_cell(world, application, key, entry, share):
    if not application.is_running:
        assert share["kind"] == "offline", f"the overview says {share} of {application}, which is offline"
    elif share["text"]:
        stated, held = _parse_cell(share["text"]), application.uses(key)
        for name in entry:
            held = held.get(name, NOT_SET)
        assert matches(stated, held), f"the overview has {key}={stated} for {application}, which holds {held}"
    else:
        reasons = find_reasons(world, application, application.name, key, stated=None)
        assert share["kind"] in reasons, f"the overview says {share['kind']!r} of {key} on {application}"


def _parse_cell(text):
    if text == "default":
        return DEFAULT
    return text if text in (MASK, NOT_SET) else json.loads(text)


def _check_states(world, scope, workers):
    assert workers.keys() == {application.name for application in world.members(scope)}, "other workers are listed"
    for application in world.members(scope):
        worker = workers[application.name]
        assert (worker["state"] != "offline") == application.is_running, f"{application} is not {worker['state']}"
        assert tuple(worker["groups"]) == application.groups, f"{application} has other groups"
        if application.state is State.LOST:
            assert worker["problems"], f"{application} is lost, but has no problem"
        elif not any(may_reject(world, application, key) for key in VALIDATED):
            assert not worker["problems"], f"{application} is healthy, but has a problem"


def _check_rejections(world, application, named_keys):
    for key in VALIDATED:
        if key in named_keys or (key == NEW_NAME and OLD_NAME in named_keys):
            assert may_reject(world, application, key), f"{application} has no reason to reject {key}"
        else:
            assert not must_reject(world, application, key), f"{application} rejects {key}, which is not reported"


def _check_temporary_values(world, scope, listed):
    for value in listed:
        assert world.origins(value["value"]) <= {value["scope"]}, f"{value['value']} was pushed to another scope"
    shown = pushed_numbers([value["value"] for value in listed])
    for application in world.running(scope):
        for key in set(application.release.keys) - {SECRET}:
            if may_reject(world, application, key):
                continue  # It can keep a temporary value that a rejected push has ended, and is listed as rejecting.
            held = pushed_numbers(look_up(application.read_object(), key)) & world.temporary
            own = {number for number in held if scope in ("app", world.pushed_to[number])}
            assert own <= shown, f"status omits the temporary value of {key} on {application}"


def _find_words(sentences):
    return set(re.findall(r"\w+", " ".join(sentences)))

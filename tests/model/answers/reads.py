"""Checks the answers about values: `list`, `get`, `explain`, and the settings of the HTTP API."""

import re

from tests.model.answers.reasons import find_overrides, find_reasons, is_local, must_reject
from tests.model.answers.releases import RESTART_ONLY
from tests.model.answers.values import MASK, canonical, matches, overlap, pushed_numbers

NAME = re.compile(r"app@[a-z]+")
HINT = re.compile(r"tars-settings [^`\n]*")


def check_list(world, scope, key):
    output = world.surfaces.run("list", scope, "--reveal")
    assert output.exit_code == 0, "list has failed"
    _check_keys(world, scope, [row["key"] for row in output.data])
    for row in output.data:
        _check_row(world, scope, row["key"], row["value"], row.get("outliers", []))


def check_http_settings(world, scope, key):
    rows = world.surfaces.get("settings", scope=scope)["settings"]
    _check_keys(world, scope, [row["info"]["key"] for row in rows])
    for row in rows:
        _check_row(world, scope, row["info"]["key"], row["value"], row.get("outliers", []))


def check_explain(world, scope, key):
    output = world.surfaces.run("explain", scope, key)
    assert output.exit_code == 0, "explain has failed"
    ((name, value),) = output.data["values"].items()
    assert canonical(name) == canonical(key), f"explain answers about {name}"
    _check_row(world, scope, name, value, output.data.get("outliers", {}).get(name, []))
    listed = set()
    for push in output.data["set_by"]:
        assert world.origins(push["value"]) <= {push["scope"]}, f"explain has the wrong scope for {push['value']}"
        listed |= pushed_numbers(push["value"])
    if not any(must_reject(world, application, key) for application in world.running(scope)):
        assert pushed_numbers(value) <= listed, f"explain omits the push of {value}"


def check_get(world, scope, key):
    output = world.surfaces.run("get", scope, key, "--reveal")
    running = world.running(scope)
    is_local_everywhere = bool(running) and all(is_local(application, key) for application in running)
    assert output.exit_code == 0 or (output.exit_code == 5 and is_local_everywhere), "get has failed"
    stated = output.data
    _check_source(world, scope, key, stated)
    _check_python_get(world, scope, key, stated)
    named = set()
    for warning in output.stderr.splitlines():
        named |= _check_warning(world, scope, key, stated, warning)
    for application in _find_outliers(world, scope, key, stated):
        assert application in named, f"get does not warn of {_describe(application, key)}"


def _check_python_get(world, scope, key, stated):
    """`Fleet.get` may not know a value. Otherwise it agrees with the command, unless that has queried a worker."""
    unknown = object()
    value = world.surfaces.read(scope, key, unknown)
    if value is not unknown and not world.find(scope):
        assert value == stated, f"Fleet.get returns {value}, and the command {stated}"


def _check_warning(world, scope, key, stated, warning):
    """Return the applications that a warning of `get` names, directly or by the scope that overrides their value."""
    names = set(NAME.findall(HINT.sub("", warning)))
    if world.find(scope) and "environment" in warning:
        names.add(scope)  # The question was about this worker, so the source says enough.
    reasons = {it: find_reasons(world, it, scope, key, stated) for it in world.members(scope)}
    named = set()
    for application in world.members(scope):
        own_names = {application.name}
        if "override" in reasons[application]:
            own_names |= find_overrides(world, application, scope, key)
        if reasons[application] and names & own_names:
            named.add(application)

    workers = []
    for name in sorted(names - {scope}):
        members = [application for application in world.members(name) if application in reasons]
        is_real = any(reasons[application] or not application.is_running for application in members)
        is_overriding = any(name in find_overrides(world, it, scope, key) for it in members if it.is_running)
        if not (is_overriding or world.stored(name, key)):  # Otherwise the name can stand for an overriding scope.
            workers.append(world.find(name))
            is_real = bool(reasons.get(world.find(name)))
        assert is_real, f"get warns of {name} without a reason"
    if workers:
        assert set.intersection(*(reasons[it] for it in workers)), f"one warning names {workers} for different reasons"
    return named


def _check_keys(world, scope, keys):
    """A scope lists the settings of its own workers, and pushed keys. An offline worker's may be known or not."""
    required = {key for application in world.running(scope) for key in application.release.keys}
    assert required <= set(keys), f"{sorted(required - set(keys))} is not listed"
    if world.running(scope) == world.members(scope):
        for key in set(keys) - required:
            is_pushed = any(world.stored(other, key) for other in world.inherited(scope))
            assert is_pushed, f"{key} is listed, but no worker of {scope} has it"


def _check_row(world, scope, key, stated, outliers):
    _check_source(world, scope, key, stated)
    named = []
    for outlier in outliers:
        assert outlier["count"] == len(outlier["workers"]) > 0, f"{key}: the count of an outlier is wrong"
        applications = [world.find(name) for name in outlier["workers"]]
        assert set(applications) <= set(world.members(scope)), f"{key}: an outlier is not in {scope}"
        _check_outlier(world, scope, key, stated, outlier, applications)
        named += applications
    assert len(set(named)) == len(named), f"{key}: a worker has several reasons"
    assert len({outlier["reason"] for outlier in outliers}) == len(outliers), f"{key}: a reason is repeated"
    for application in _find_outliers(world, scope, key, stated):
        assert application in named, f"{key} is {stated}, and no outlier names {_describe(application, key)}"


def _check_outlier(world, scope, key, stated, outlier, applications):
    reason = outlier["reason"]
    for application in applications:
        reasons = find_reasons(world, application, scope, key, stated)
        assert reason in reasons, f"{key}: {reason!r} is not true of {_describe(application, key)}, only {reasons}"
    sources = set(outlier.get("sources", ()))
    if reason == "override":
        real = [find_overrides(world, application, scope, key) for application in applications]
        assert sources <= set().union(*real), f"{key}: not all of {sorted(sources)} override it"
        assert all(sources & scopes for scopes in real), f"{key}: an overriding scope is missing from {sources}"


def _check_source(world, scope, key, stated):
    """The stated value must be the scope's own, even if the answer names all its workers as exceptions."""
    assert world.origins(stated) <= world.inherited(scope), f"{key} is {stated}, which {scope} does not inherit"
    if world.find(scope):
        return  # A worker that is queried can hold the value before one that it rejects.
    stored = [it.value for other in world.inherited(scope) for it in world.stored(other, key)]
    assert pushed_numbers(stated) <= pushed_numbers(stored), f"{key} is {stated}, which is no longer pushed"


def _find_outliers(world, scope, key, stated):
    """Return the applications of which the stated value is not known to be true."""
    outliers = world.lost(scope)
    for application in world.running(scope):
        held = application.uses(key)
        is_other_secret = stated == MASK and not world.origins(held) <= world.inherited(scope)
        if is_other_secret or not matches(stated, held):
            outliers.append(application)
    return outliers


def _describe(application, key):
    if not application.is_running:
        return f"{application} ({application.state.name})"
    start = " since its start" if overlap(key, RESTART_ONLY) else ""
    return f"{application} (holds {application.uses(key)}{start})"

"""Checks the result of a push against what the applications hold afterwards."""

from tests.model.answers import granted
from tests.model.answers.reasons import is_local, may_reject, misses_new_name, must_reject
from tests.model.answers.releases import RESTART_ONLY
from tests.model.answers.values import leaves, look_up, matches, overlap, pushed_numbers

NOT_APPLIED = ("refused", "hidden", "unknown", "stronger")


def check_result(world, edit, result):
    running = {application.name for application in world.running(edit.scope)}
    assert result["is_stored"], "the push is not stored"
    assert not result["waiting"] + result["left"], "a healthy worker has not acknowledged"
    assert not result["failed"], "a healthy worker has failed"
    assert result["is_ok"] == (not result["refused"]), "is_ok contradicts the result"
    assert set(result["applied"]) <= running, "a worker that is not running has applied the push"
    offline = {application.name for application in world.members(edit.scope)} - running
    lost = {application.name for application in world.lost(edit.scope)}
    assert lost <= set(result["offline"]) <= offline, "other workers are offline"
    for kind in (*NOT_APPLIED, "restart"):
        for entry in result[kind]:
            assert entry["worker"] in running, f"{kind} lists {entry['worker']}, which is not running in the scope"
            is_real = _is_real(world, edit, kind, world.find(entry["worker"]), entry["key"])
            assert is_real, f"{kind} is not true of {entry['key']} on {entry['worker']}"
    for entry in result["stronger"]:
        held = look_up(world.find(entry["worker"]).read_object(), entry["key"])
        is_held = pushed_numbers(entry["message"]) <= pushed_numbers(held)
        assert is_held or is_local(world.find(entry["worker"]), entry["key"]), f"{entry}, but the worker holds {held}"
    for application in world.running(edit.scope):
        _check_application(world, edit, result, application)
    _check_overrides(world, edit, result)


def _check_application(world, edit, result, application):
    is_applied = application.name in result["applied"]
    is_named = any(_lists(result, kind, application, key) for kind in NOT_APPLIED for key in edit.keys)
    lacks_a_key = edit.scope == "_all" and not all(map(application.defines, edit.keys))
    assert is_applied or is_named or lacks_a_key, f"the result does not say what {application} did"
    for key in _find_missed_keys(world, edit, application):
        held = look_up(application.read_object(), key)
        if is_applied:
            assert granted.applied_although_named(result, application, key), f"false 'applied': {key} is {held}"
        else:
            is_named = any(_lists(result, kind, application, key) for kind in NOT_APPLIED)
            overrides = {entry["worker"] for entry in result.get("overrides", [])}
            is_named |= bool(overrides & _find_stronger(world, edit, application, key))
            assert is_named, f"the result does not say why {key} is {held} on {application}"
    for key in edit.keys:
        if must_reject(world, application, key) and not _is_overridden(world, edit, application, key):
            assert _lists(result, "refused", application, key), f"the result omits that {application} rejects {key}"
    if edit.values.get(RESTART_ONLY) == application.read_object()[RESTART_ONLY] and application.needs_restart:
        assert _lists(result, "restart", application, RESTART_ONLY), f"the result omits a restart of {application}"


def _find_missed_keys(world, edit, application):
    """Return the keys for which an application's object does not follow the edit."""
    tree, missed = application.read_object(), []
    for key, value in leaves("", edit.values).items():
        if key in edit.unset:  # A rollback can restore a dict together with the unset of one of its entries.
            if edit.scope in world.origins(look_up(tree, key)):
                missed.append(key)
            continue
        is_meant_for_it = edit.scope != "_all" or application.defines(key)
        if is_meant_for_it and not matches(value, look_up(tree, key)):
            missed.append(key)
    for key in edit.unset:
        is_set_again = any(overlap(key, other) for other in edit.values)
        if edit.scope in world.origins(look_up(tree, key)) and not is_set_again:
            missed.append(key)
    for key in edit.cancelled:
        temporary = pushed_numbers(look_up(tree, key)) & world.temporary
        if edit.scope in world.origins(temporary):
            missed.append(key)
    return missed


def _is_real(world, edit, kind, application, key):
    match kind:
        case "refused":
            return may_reject(world, application, key)
        case "hidden":
            return is_local(application, key)
        case "unknown":
            return not application.defines(key) or misses_new_name(world, application, key, edit.values)
        case "stronger":
            is_missed = any(
                overlap(key, other)
                for other in (*_find_missed_keys(world, edit, application), *edit.unset, *edit.cancelled)
            )
            may_differ = is_missed or edit.values.get(key, "") is None
            return may_differ and _is_overridden(world, edit, application, key)
        case "restart":
            return key == RESTART_ONLY and application.needs_restart


def _check_overrides(world, edit, result):
    """An offline worker cannot report that a stronger scope will keep the value from it."""
    entries = result.get("overrides", [])
    for entry in entries:
        assert world.stored(entry["worker"], entry["key"]), f"{entry['worker']} does not override {entry['key']}"
    named = {entry["worker"] for entry in entries}
    for application in world.running(edit.scope):
        if any(entry["worker"] == application.name for entry in result["stronger"]):
            named.update(application.scopes)
    for application in world.lost(edit.scope):
        for key, value in leaves("", edit.values).items():
            scopes = _find_stronger(world, edit, application, key)
            assert not scopes or scopes & named or value is None, f"the result omits that {scopes} override {key}"


def _is_overridden(world, edit, application, key):
    return bool(_find_stronger(world, edit, application, key))


def _find_stronger(world, edit, application, key):
    """Return the scopes of an application that take precedence over the edit, and that set a key."""
    found = set()
    for scope in application.scopes[application.scopes.index(edit.scope) + 1 :]:
        set_keys, objects = [], []
        for assignment in world.stored(scope, key):
            if not assignment.is_unset:
                set_keys += leaves(assignment.key, assignment.value) or [assignment.key]
                objects += [assignment.key] if isinstance(assignment.value, dict) else []
                continue
            set_keys = [other for other in set_keys if not _is_within(other, assignment.key)]
            objects = [other for other in objects if not _is_within(other, assignment.key)]
        # A pushed object remains when its fields are unset, and overrides a push of null in its place.
        if any(overlap(key, other) for other in set_keys) or any(_is_within(other, key) for other in objects):
            found.add(scope)
    return found


def _is_within(key, outer):
    return f"{key}.".startswith(f"{outer}.")


def _lists(result, kind, application, key):
    return any(entry["worker"] == application.name and overlap(entry["key"], key) for entry in result[kind])

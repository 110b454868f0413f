"""Which reasons for not holding a stated value are true of an application."""

from tests.model.answers import granted
from tests.model.answers.applications import State
from tests.model.answers.releases import (
    CHANGED_DEFAULT,
    DEFAULT_THREADS,
    DICT,
    NEW_NAME,
    OPTIONAL_MODEL,
    RESTART_ONLY,
    TOO_HIGH,
    VALIDATED,
    Db,
    Release,
)
from tests.model.answers.values import canonical, look_up, numbers, overlap, pushed_numbers


def find_reasons(world, application, scope, key, stated):
    """Return every reason that an answer about *scope* may give for an application, as `outliers` spells it."""
    if application.state is State.EXITED:
        return set()
    if application.state is State.LOST:
        return {"offline"}
    if not application.defines(key):
        return {"undefined"}
    is_true = {
        "undefined": key not in application.release.keys,  # Its class has the other name of a renamed setting.
        "local": is_local(application, key),
        "rejected": may_reject(world, application, key),
        "restart": key == RESTART_ONLY and application.needs_restart,
        "override": bool(find_overrides(world, application, scope, key)),
        "default": has_other_default(application, key, stated),
    }
    return {reason for reason in is_true if is_true[reason]}


def misses_new_name(world, application, key, stated):
    """Return whether a value cannot reach the old release, because nobody could know its name for the setting."""
    is_old_release = application.release is Release.OLD and canonical(key) == NEW_NAME
    return is_old_release and not pushed_numbers(stated).isdisjoint(world.under_one_name)


def is_local(application, key):
    """Return whether the environment decides the value, or entries of it."""
    if any(overlap(key, local) for local in application.local_keys):
        return True
    if granted.local_entries_are_unknown(application, key):
        return True
    # A variable for one field of a nested model replaces the whole default of that model.
    has_plain_default = look_up(application.read_object(), "db.pool") == Db().pool
    return key == "db.pool" and "db.size" in application.local_keys and has_plain_default


def has_other_default(application, key, stated):
    own = DEFAULT_THREADS[application.release]
    is_other_default = stated != own and not pushed_numbers(stated)
    return key == CHANGED_DEFAULT and application.uses(key) == own and is_other_default


def find_overrides(world, application, scope, key):
    """Return the scopes that *scope* does not inherit from, and that give an application its value or parts of it."""
    held = look_up(application.read_object(), key)
    found = world.origins(held)
    if not found or isinstance(held, dict):  # A push can decide a value without leaving a number in it.
        for other in application.scopes:
            if any(_decides_defaults(it) for it in world.stored(other, key.partition(".")[0])):
                found.add(other)
    return found - world.inherited(scope)


def _decides_defaults(assignment):
    """Return whether a push replaces the default entries of the dict, or creates or removes the optional model."""
    return not assignment.is_unset and (assignment.key == DICT or overlap(assignment.key, OPTIONAL_MODEL))


def may_reject(world, application, key):
    """Return whether any of an application's scopes has a value for a key that is invalid on its host."""
    if not application.is_strict or canonical(key) not in VALIDATED:
        return False
    return any(_is_too_high(it) for scope in application.scopes for it in world.stored(scope, key))


def must_reject(world, application, key):
    """Return whether the value that takes precedence for an application is invalid on its host."""
    if not may_reject(world, application, key) or is_local(application, key):
        return False
    for scope in reversed(application.scopes):
        stored = world.stored(scope, key)
        if stored and not stored[-1].is_unset:
            reaches_it = not misses_new_name(world, application, key, stored[-1].value)
            return reaches_it and _is_too_high(stored[-1])
    return False


def _is_too_high(assignment):
    return any(number >= TOO_HIGH for number in numbers(assignment.value))

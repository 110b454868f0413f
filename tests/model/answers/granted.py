"""Every exception that the model grants to its rule. The reference lists each one as a limit.

The rule: an answer is true of every worker in its scope, or names the workers of which it is not.
"""

from tests.model.answers.releases import CHANGED_DEFAULT, DICT, OPTIONAL_MODEL, RESTART_ONLY, VALIDATED
from tests.model.answers.values import canonical, overlap, pushed_numbers


def preview_ignores_validators(key, rejected_keys):
    """A dry run queries no worker. Its new value can be wrong for a worker that rejects one before or after."""
    return any(overlap(key, rejected) for rejected in rejected_keys)


def preflight_refuses_after_dry_run(world, edits):
    """For the same reason, pre-flight validation can refuse a change whose dry run has passed."""
    for edit in edits:
        has_strict_host = any(application.is_strict for application in world.running(edit.scope))
        if has_strict_host and any(canonical(key) in VALIDATED for key in edit.keys):
            return True
    return False


def preview_omits_other_fields(key, old_object, new_object, keys_in_diff):
    """If a change to one field creates or removes an optional model, the diff omits its other fields."""
    old, new = old_object[OPTIONAL_MODEL], new_object[OPTIONAL_MODEL]
    if not overlap(key, OPTIONAL_MODEL) or (old is None) == (new is None):
        return False
    return any(overlap(other, OPTIONAL_MODEL) for other in keys_in_diff)


def local_entries_are_unknown(application, key):
    """Workers do not report which entries of a dict they set locally, so a warning covers all entries."""
    return overlap(key, DICT) and any(overlap(local, DICT) for local in application.local_keys)


def applied_although_named(result, application, key):
    """`applied` includes a worker that the same result lists in `stronger` or `restart`."""
    kinds = ("stronger", "restart") if key == RESTART_ONLY else ("stronger",)
    return any(it["worker"] == application.name and overlap(it["key"], key) for kind in kinds for it in result[kind])


def history_omits_default(key, numbers):
    """Where releases have different defaults, the history says "default" without the value."""
    return key == CHANGED_DEFAULT and not pushed_numbers(numbers)


def history_ignores_temporary_values(keys, temporary_keys):
    """The history compares permanent values, so its diff can differ from a preview that saw a temporary value."""
    fields = [key.partition(".")[0] for key in keys]
    return any(overlap(field, temporary) for field in fields for temporary in temporary_keys)

"""Entries of dicts whose names no field can have, such as `quotas.living-room`, in a fleet with earlier releases.

Each entry is a key of its own. Releases before 0.4.0 only know the whole dict: their workers do not read such an entry,
and their operators do not replace it.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Any

from msgspec import UNSET

from tars_settings.errors import PushError
from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.merge import Assignment, look_up, merge, put
from tars_settings.protocol.names import ENTRY, is_at_or_above, is_entry, is_key, join_names, names_in, to_journal_key
from tars_settings.protocol.trust import Writer


def why_entries_unsupported(scope: str, keys: Iterable[str], workers: Iterable[Worker], writer: Writer | None) -> str:
    """Return why a push to a scope cannot contain single entries, or an empty text. *writer* makes the push."""
    entries = list(filter(is_entry, keys))
    if not entries:
        return ""
    reasons = [f"{worker.name} has an earlier release" for worker in workers if not worker.status.entries]
    reasons += [f"{key} is too long" for key in entries if not is_key(to_journal_key(key))]
    if writer and not writer.may_set(scope, ENTRY):  # Earlier releases would ignore the whole push.
        reasons.append("your writer key may only change some settings")
    return reasons[0] if reasons else ""


def collapse_entries(
    values: Mapping[str, Any],
    removed: Iterable[str],
    own: Iterable[Assignment],
    pushed: Mapping[str, Any],
    settings: Iterable[Setting],
    obstacle: str,
) -> tuple[dict[str, Any], list[str]]:
    """Return a push that every release reads: it has whole dicts in place of single entries.

    A dict has the values of *own*, the assignments of the scope, and not those of other scopes. *pushed* are the values
    of all scopes that apply. Raises PushError, with the result of `why_entries_unsupported`, if workers would lose entries of the
    default.
    """
    changes = _sort(values, removed)
    dicts = {_dict_around(key) for key, _ in changes if is_entry(key)}
    if lost := [key for key in sorted(dicts) for setting in settings if _has_default_entries(setting, key, pushed)]:
        raise PushError(
            f"{obstacle}, so {lost[0]} can only be pushed as a whole, and would lose the entries of its default. "
            f"Push all of them, as in {lost[0]}:='{{...}}'"
        )
    tree = merge(assignment for assignment in own if not assignment.for_s)
    for key, value in changes:
        put(tree, key, value)
    joined = {key: value for key in dicts if (value := look_up(tree, key)) is not UNSET}
    plain = {key: value for key, value in values.items() if not is_entry(key)}
    return plain | joined, [key for key in removed if not is_entry(key) and key not in joined]


def _sort(values: Mapping[str, Any], removed: Iterable[str]) -> Sequence[tuple[str, Any]]:
    """Return changes in the order in which they apply. The value of a removed key is UNSET."""
    return sorted((dict.fromkeys(removed, UNSET) | dict(values)).items(), key=lambda change: change[0])


def _dict_around(key: str) -> str:
    """Return the key of the dict that every release knows: `devices` for `devices.living-room.interval`."""
    names = names_in(key)
    uppers = (join_names(names[:length]) for length in range(1, len(names) + 1))
    return [names[0], *takewhile(lambda upper: not is_entry(upper), uppers)][-1]


def _has_default_entries(setting: Setting, key: str, pushed: Mapping[str, Any]) -> bool:
    """Return whether workers use entries of a dict that nobody has pushed."""
    if not is_at_or_above(setting.info.key, key):
        return False
    inner, known = key.removeprefix(setting.info.key).removeprefix("."), look_up(pushed, key)
    shown = look_up(setting.value, inner) if inner else setting.value
    is_known = isinstance(shown, dict) and isinstance(known, dict) and shown.keys() <= known.keys()
    return bool(shown or setting.info.differs) and not is_known

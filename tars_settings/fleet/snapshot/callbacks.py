"""Which `on_change` callbacks are running, or have failed, for which setting.

A worker names only the push that has triggered a call, and not the keys that the callback watches. So a call counts for
every setting of its push. A failure counts only while the value that it was about is in effect, and until the callback
runs again for that setting.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Literal, NamedTuple

from msgspec.structs import replace

from tars_settings.fleet.snapshot.calls import Call
from tars_settings.fleet.snapshot.desired_state import is_same
from tars_settings.fleet.snapshot.holdings import WorkerView
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.merge import Assignment, sets_value_at
from tars_settings.protocol.names import KeySet, keys_above
from tars_settings.protocol.temporary import CANCEL_TTL_S


class CallbackReport(NamedTuple):
    """What a worker says about one callback and one setting."""

    state: Literal["running", "failed"]
    key: str
    """The setting or dict entry, as the worker's classes call it."""
    message: str
    """The callback's name. For a failure, it is followed by what went wrong."""


def find_callbacks(snapshot: FleetSnapshot, scope: str, keys: Iterable[str]) -> dict[CallbackReport, list[Worker]]:
    """Return the callbacks that are running or have failed for *keys*, each with the online workers that report it."""
    wanted = KeySet(keys)
    found = defaultdict[CallbackReport, list[Worker]](list)
    for view, workers in snapshot.workers_by_view(scope).items():
        if not view.is_online:
            continue
        for report in _list_reports(view):
            if wanted.overlaps(report.key):
                found[report] += workers
    return dict(sorted(found.items()))


def _list_reports(view: WorkerView) -> set[CallbackReport]:
    reports = set()
    for call in view.running_calls:
        for key, _ in _find_changes(view, call):
            reports.add(CallbackReport("running", key, call.callback))
    for failure in view.failed_calls:
        for key, change in _find_changes(view, failure):
            is_retried = CallbackReport("running", key, failure.callback) in reports
            if not is_retried and _is_in_effect(view, key, change):
                reports.add(CallbackReport("failed", key, failure.message))
    return reports


def _find_changes(view: WorkerView, call: Call) -> Iterator[tuple[str, Assignment]]:
    """Yield each setting or dict entry that the push of a call has changed, with the assignment that has changed it."""
    for change in view.accepted_from(*call.push):
        for key in view.class_set.find_class_keys(change.key):
            settings = view.class_set.find_settings(key)
            # A class that allows extra fields can use a key that it does not declare, so treat that key as a setting.
            if not settings and not view.lacks(key):
                settings = [key]
            for setting in settings:
                if setting in keys_above(key):
                    # The push has set the setting itself, or one of its dict entries.
                    yield key, change
                elif sets_value_at(replace(change, key=key), setting):
                    # The push has set a whole nested model, and the setting is one of its fields.
                    yield setting, change


def _is_in_effect(view: WorkerView, key: str, change: Assignment) -> bool:
    """Return whether a worker still has the value that a change gave to *key*.

    A later push of the same value counts too, because it causes no new call.
    """
    if _is_removal(change):
        in_scope = view.accepted_index(key).in_scopes(change.scope).around(key)
        return _is_removal(in_scope[-1])
    for origin in view.origins(key):
        is_same_push = origin.push == change.push
        if is_same_push or (origin.key == change.key and is_same(origin.value, change.value)):
            return True
    return False


def _is_removal(change: Assignment) -> bool:
    """Return whether a change cancels a temporary value, or is an unset that has not expired."""
    if change.for_s == CANCEL_TTL_S:
        return True
    return change.is_unset and not change.is_ended

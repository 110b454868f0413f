"""Which workers do not use the value that the fleet has for a setting, according to their own reports."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import keys_above, overlap
from tars_settings.protocol.status import Status

ASSIGNMENT = "assignment"
"""The `LocalKeys.source` of a value that the application has assigned."""


def add_usage(
    settings: Sequence[Setting], current: Sequence[Assignment], workers: Iterable[Worker], report: ScopeSchema
) -> list[Setting]:
    """Return the settings with the numbers of online workers that set them locally or reject their values.

    *current* are the effective assignments that the settings were built from, followed by the expired ones.
    """
    # Most workers of a large fleet report the same, so each distinct report is examined once.
    statuses = Counter(_relevant_part(worker.status) for worker in workers if worker.is_online)
    index = _SettingIndex(settings)
    defined, unreported = Counter[tuple[str, ...]](), Counter[tuple[str, ...]]()
    local, refused = defaultdict[str, Counter[str]](Counter), Counter[str]()
    for status, count in statuses.items():
        defined[status.schemas] += count
        unreported[status.schemas] += count if status.local is None else 0
        rejected = set(_rejected_keys(status, current, index, report))
        refused.update(dict.fromkeys(rejected, count))
        for key, source in _local_sources(status, rejected, index, report).items():
            local[key][source] += count
    result = []
    for setting in settings:
        key = setting.info.key
        applications = [hashes for hashes in defined if report.defines(hashes, key)]
        result.append(
            replace(
                setting,
                required=report.is_required(key),
                workers=sum(defined[hashes] for hashes in applications),
                set_locally=local[key].total(),
                local_sources=tuple(sorted(filter(None, local[key]))),
                refused=refused[key],
                unreported=sum(unreported[hashes] for hashes in applications),
            )
        )
    return result


def find_local_workers(
    settings: Sequence[Setting], workers: Iterable[Worker], report: ScopeSchema
) -> dict[tuple[str, str], set[str]]:
    """Return the names of the online workers that set a value themselves, by key and kind of source.

    A worker that only falls back to a local value, because it rejects the pushed one, is omitted.
    """
    by_status = defaultdict[Status, list[str]](list)
    for worker in workers:
        if worker.is_online:
            by_status[_relevant_part(worker.status)].append(worker.name)
    index, found = _SettingIndex(settings), defaultdict[tuple[str, str], set[str]](set)
    for status, names in by_status.items():
        for key, source in _local_sources(status, set(), index, report).items():
            found[key, source].update(names)
    return found


def overriding_source(status: Status, key: str) -> str:
    """Return the source that a worker has reported for a key in `Status.hidden`. Empty if it has reported none."""
    if key in status.assigned:
        return ASSIGNMENT
    stronger = (group for group in status.local or () if not group.overridable)
    return next((group.source for group in stronger if any(overlap(key, other) for other in group.keys)), "")


def _relevant_part(status: Status) -> Status:
    return Status(
        "ready",
        refused=status.refused,
        hidden=status.hidden,
        schemas=status.schemas,
        assigned=status.assigned,
        local=status.local,
    )


class _SettingIndex:
    """Finds the settings that overlap a key."""

    def __init__(self, settings: Iterable[Setting]) -> None:
        self._by_key = {setting.info.key: setting for setting in settings}
        self._below = defaultdict[str, list[Setting]](list)
        for key, setting in self._by_key.items():
            for upper in keys_above(key):
                self._below[upper].append(setting)

    def find(self, key: str) -> list[Setting]:
        above = (self._by_key[upper] for upper in keys_above(key)[1:] if upper in self._by_key)
        return [*self._below.get(key, ()), *above]


def _names_on(status: Status, keys: Sequence[str], report: ScopeSchema) -> dict[str, str]:
    """Return the names that a worker's own classes have for pushed keys. Other workers may not have renamed them."""
    aliases = report.find_aliases(keys).items()
    return report.current_names(keys) | {old: new for old, new in aliases if report.defines(status.schemas, new)}


def _local_sources(status: Status, rejected: set[str], index: _SettingIndex, report: ScopeSchema) -> dict[str, str]:
    """Return the settings whose value a worker takes from a source of its own, each with that source if reported."""
    sources: dict[str, str] = {}
    for group in status.local or ():
        for setting in (setting for key in group.keys for setting in index.find(key)):
            key = setting.info.key
            is_replaced = setting.assignment and key not in rejected and not isinstance(setting.value, dict)
            if not (group.overridable and is_replaced):
                sources.setdefault(key, group.source)
    names = _names_on(status, status.hidden, report)
    for key in status.hidden:
        for setting in index.find(names.get(key, key)):
            if setting.assignment or status.local is None:
                sources.setdefault(setting.info.key, overriding_source(status, key))
    return sources


def _rejected_keys(
    status: Status, current: Sequence[Assignment], index: _SettingIndex, report: ScopeSchema
) -> Iterator[str]:
    """Yield the settings whose value, or whose reset to the default, comes from a push that a worker rejects."""
    if not status.refused:
        return
    names = _names_on(status, [refusal.key for refusal in status.refused if refusal.key], report)
    refusals = [replace(refusal, key=names.get(refusal.key, refusal.key)) for refusal in status.refused]
    for position, assignment in enumerate(current):
        if any(refusal.covers(assignment.scope, assignment.epoch, assignment.key) for refusal in refusals):
            stronger = current[position + 1 :]
            for setting in index.find(assignment.key):
                if setting.assignment not in stronger or isinstance(setting.value, dict):
                    yield setting.info.key

"""The workers' problems, grouped by message, each with its remedy, its location and the change that correlates."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from functools import cache

from msgspec import Struct

from tars_settings.fleet.snapshot import FleetSnapshot, WorkerView
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.status import is_frozen
from tars_settings.ui.answers import MAX_NAMES
from tars_settings.ui.overview.cohorts import Cohort, count_workers
from tars_settings.ui.overview.values import format_assignment

MAX_PROBLEMS = 100
RECENT_S = 7 * 86_400
"""The age up to which a change is compared with a problem."""
MIN_OVERLAP = 0.5
"""Of the workers that have a problem or a change, the fraction that must have both for the two to correlate."""


class RelatedChange(Struct, frozen=True):
    """A recent push that is in effect for about the same workers as have a problem. It need not be the cause."""

    scope: str
    epoch: int
    at: int
    writer: str
    by: str
    changes: list[str]
    """Such as `log_level = TRACE`, with secrets masked."""
    workers: int
    """The number of the service's workers that the push applies to."""
    affected: int
    """How many of those have the problem."""


class GroupShare(Struct, frozen=True):
    """The workers of one group that have a problem."""

    scope: str
    affected: int
    workers: int


class Problem(Struct, frozen=True):
    """A problem that one or more workers of a service have."""

    service: str
    text: str
    remedy: str
    """Empty if there is none, or if the text contains it."""
    key: str
    """The key of the affected setting, if any."""
    scope: str
    """The scope of the rejected push, if any."""
    count: int
    workers: list[str]
    """The first few names."""
    group: GroupShare | None
    """The group that contains most of the affected workers, if there is one."""
    change: RelatedChange | None


class Problems(Struct, frozen=True):
    """The problems of some workers, most widespread first."""

    listed: list[Problem]
    omitted: int
    """The number of further problems."""
    affected: int
    """The number of workers that have any problem."""
    online: int
    stopped: int
    """The number of workers that have shut down gracefully."""


def list_problems(snapshot: FleetSnapshot, cohorts: Sequence[Cohort], everyone: Sequence[Cohort]) -> Problems:
    """Return the problems of *cohorts*. Groups and changes are matched against *everyone*, the whole fleet."""
    found = _by_problem(cohorts)
    everywhere = found if cohorts is everyone else _by_problem(everyone)
    largest = sorted(found.items(), key=lambda item: (-count_workers(item[1]), item[0]))[:MAX_PROBLEMS]
    changes, listed = _RecentChanges(snapshot, everyone), []
    for (service, text), affected in largest:
        note, remedy = min((cohort.problems[text] for cohort in affected), key=lambda advice: advice.note.scope)
        names = sorted(worker.name for cohort in affected for worker in cohort.workers)
        group = _find_group(snapshot, affected) if len(names) > MAX_NAMES else None
        # The other kinds have a known cause, which their text or remedy gives.
        is_unexplained = note.kind in ("reported", "silent") and not is_frozen(affected[0].first.status)
        change = changes.find(service, everywhere[service, text]) if is_unexplained else None
        listed.append(
            Problem(service, text, remedy, note.key, note.scope, len(names), names[:MAX_NAMES], group, change)
        )
    return Problems(
        listed,
        omitted=len(found) - len(listed),
        affected=count_workers(cohort for cohort in cohorts if cohort.problems),
        online=count_workers(cohort for cohort in cohorts if cohort.first.is_online),
        stopped=count_workers(cohort for cohort in cohorts if cohort.health == "stopped"),
    )


def _by_problem(cohorts: Iterable[Cohort]) -> dict[tuple[str, str], list[Cohort]]:
    found = defaultdict[tuple[str, str], list[Cohort]](list)
    for cohort in cohorts:
        for text in cohort.problems:
            found[cohort.first.service, text].append(cohort)
    return found


def _find_group(snapshot: FleetSnapshot, affected: Sequence[Cohort]) -> GroupShare | None:
    counts = Counter[str]()
    for cohort in affected:
        counts.update(dict.fromkeys(cohort.first.group_scopes, len(cohort.workers)))
    total = count_workers(affected)
    shares = (GroupShare(scope, n, len(snapshot.workers(scope))) for scope, n in counts.items() if 2 * n > total)
    return max(shares, key=lambda share: _overlap(share.affected, share.workers, total), default=None)


def _overlap(both: int, one: int, other: int) -> float:
    """Return the Jaccard index of two sets, given the sizes of their intersection and of each."""
    return both / (one + other - both)


_Push = tuple[str, int, str]
"""The scope, revision and writer of a push."""


class _RecentChanges:
    """Finds the recent push whose workers best match those that have a problem."""

    def __init__(self, snapshot: FleetSnapshot, everyone: Sequence[Cohort]) -> None:
        self._snapshot = snapshot
        self._values = defaultdict[tuple[str, _Push], dict[str, Assignment]](dict)
        self._pushes: dict[WorkerView, set[_Push]] = {}
        self._reach = cache(lambda service: self._count(it for it in everyone if it.first.service == service))

    def find(self, service: str, affected: Sequence[Cohort]) -> RelatedChange | None:
        reach, both, total = self._reach(service), self._count(affected), count_workers(affected)

        def rank(push: _Push) -> tuple[float, int, int]:
            at = max(value.at for value in self._values[service, push].values())
            return _overlap(both[push], reach[push], total), at, push[1]

        push = max(both, key=rank, default=None)
        if push is None or rank(push)[0] < MIN_OVERLAP:
            return None
        values = list(self._values[service, push].values())
        first, changes = values[0], [format_assignment(self._snapshot, service, value) for value in values]
        return RelatedChange(*push[:2], first.at, first.writer, first.by, changes, reach[push], both[push])

    def _count(self, cohorts: Iterable[Cohort]) -> Counter[_Push]:
        counts = Counter[_Push]()
        for cohort in cohorts:
            if cohort.view not in self._pushes:
                self._pushes[cohort.view] = self._find_pushes(cohort.view)
            for push in self._pushes[cohort.view]:
                counts[push] += len(cohort.workers)
        return counts

    def _find_pushes(self, view: WorkerView) -> set[_Push]:
        since, pushes = self._snapshot.pushes.now() - RECENT_S, set()
        for value in view.find_changes_in_effect():
            if value.at >= since:
                push = value.scope, value.epoch, value.writer
                self._values[view.service, push][value.key] = value
                pushes.add(push)
        return pushes

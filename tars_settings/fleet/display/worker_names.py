"""Names a set of workers briefly: by their groups if all members are included, or else by their number."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from tars_settings.fleet.snapshot.workers import Worker, format_worker
from tars_settings.text import list_names, plural

MAX_NAMES = 3


class NounPhrase(NamedTuple):
    """The workers that a sentence is about."""

    text: str
    """A worker, one or more groups, or a number of workers."""
    is_plural: bool
    detail: str = ""
    """What `text` leaves out: the number of workers, their names, or their groups."""
    is_by_group: bool = False
    """Whether `text` consists of groups."""

    def __str__(self) -> str:
        return f"{self.text} ({self.detail})" if self.detail else self.text


class WorkerNames:
    """The known workers of a scope, and their groups."""

    def __init__(self, workers: Iterable[Worker]) -> None:
        self._workers = {worker.name: worker for worker in workers}
        self._online = {name for name, worker in self._workers.items() if worker.is_online}
        self._services = {worker.service for worker in self._workers.values()}
        self._members = defaultdict[str, set[str]](set)
        for worker in self._workers.values():
            for group in worker.group_scopes:
                self._members[group].add(worker.name)

    def is_group(self, scope: str) -> bool:
        """Return whether any of the workers belongs to a group with this scope."""
        return scope in self._members

    def is_shared(self, scope: str) -> bool:
        """Return whether a scope is the service or a group of any of the workers."""
        return scope in self._services or self.is_group(scope)

    def shorten(self, scope: str) -> str:
        """Return a group or worker without its service, unless there are several services."""
        name = format_worker(scope)
        return (name.partition("@")[2] or name) if len(self._services) == 1 else name

    def describe_group(self, scope: str, count: int, unconfirmed: int = 0) -> NounPhrase:
        """Return the subject for *count* workers that are affected because they belong to this service or group."""
        detail = plural(count, "worker") + (f", {unconfirmed:,} of them unconfirmed" if unconfirmed else "")
        return NounPhrase(self.shorten(scope), is_plural=False, detail=detail, is_by_group=True)

    def describe_scopes(self, scopes: Sequence[str]) -> NounPhrase:
        """Return the subject for groups and workers that may have no known members."""
        return NounPhrase(_join(scopes), is_plural=len(scopes) > 1)

    def describe(self, names: Collection[str], *, by_group: bool = True) -> NounPhrase:
        """Return the subject for some workers. A group is the subject only if all of its workers are among them."""
        distinct = set(names)
        ordered = sorted(distinct)
        count = plural(len(distinct), "worker")
        is_many = len(distinct) > MAX_NAMES
        if len(distinct) == 1:
            return NounPhrase(format_worker(ordered[0]), is_plural=False)
        if is_many and distinct == self._workers.keys():
            return NounPhrase(f"all {count}", is_plural=True)
        if is_many and distinct == self._online:
            return NounPhrase(f"all {plural(len(distinct), 'online worker')}", is_plural=True)
        if by_group:
            subject = self._describe_by_group(distinct)
            if subject is not None:
                return subject
        return NounPhrase(count, is_plural=True, detail=list_names(list(map(self.shorten, ordered)), MAX_NAMES))

    def _describe_by_group(self, names: set[str]) -> NounPhrase | None:
        """Return the subject for workers that fill groups, or for many workers that are all in a few groups."""
        count = plural(len(names), "worker")
        if groups := self._find_filled_groups(names):
            text = _join([self.shorten(group) for group in groups])
            return NounPhrase(text, is_plural=len(groups) > 1, detail=count, is_by_group=True)
        if len(names) <= MAX_NAMES:
            return None
        counts = self._count_by_group(names)
        if not counts:
            return None
        if len(counts) == 1:
            (group,) = counts
            return NounPhrase(f"{count} in {group}", is_plural=True)
        detail = ", ".join(f"{number:,} in {group}" for group, number in counts.items())
        return NounPhrase(count, is_plural=True, detail=detail)

    def describe_members(self, names: Collection[str]) -> str:
        """Return a text such as `3 workers in lyon` if the workers fill groups, or are many in one. Otherwise empty."""
        groups = [self.shorten(group) for group in self._find_filled_groups(set(names))]
        if not groups and len(names) > MAX_NAMES:
            counts = self._count_by_group(names)
            if len(counts) == 1:
                groups = list(counts)
        return f"{plural(len(names), 'worker')} in {_join(groups)}" if groups else ""

    def _find_filled_groups(self, names: set[str]) -> list[str]:
        """Return groups that together consist of exactly these workers. Empty if there are none."""
        groups = []
        covered: set[str] = set()
        for group in sorted(self._members, key=lambda it: (-len(self._members[it]), it)):
            members = self._members[group]
            if len(members) > 1 and members <= names and not members <= covered:
                groups.append(group)
                covered |= members
        return sorted(groups) if covered == names else []

    def _count_by_group(self, names: Collection[str]) -> dict[str, int]:
        """Return how many of the workers each group has. Empty unless a few groups have them all."""
        remaining = set(names)
        parts: dict[str, int] = {}
        while remaining and len(parts) < MAX_NAMES:
            counts = Counter({group: len(members & remaining) for group, members in self._members.items()})
            # Pick the group with the most remaining workers. On a tie, pick the smaller group, which is more specific.
            group = min(counts, key=lambda it: (-counts[it], len(self._members[it]), it), default="")
            if not counts[group]:
                break
            parts[self.shorten(group)] = counts[group]
            remaining -= self._members[group]
        return {} if remaining else parts


def _join(names: Sequence[str]) -> str:
    if 1 < len(names) <= MAX_NAMES:
        return f"{', '.join(names[:-1])} and {names[-1]}"
    return list_names(names, MAX_NAMES)

"""What a rollout lets pass: problems that a canary already has, and canaries that cannot be queried."""

from collections.abc import Iterable, Sequence

from msgspec import Struct

from tars_settings.fleet.snapshot.notes import fingerprint
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.text import list_names

MAX_NAMES = 3


class Exemption(Struct, frozen=True):
    """Workers to which one of a rollout's checks does not apply."""

    workers: tuple[str, ...]
    text: str
    """The message to display after the workers' names."""

    def __str__(self) -> str:
        return f"{list_names(list(self.workers), MAX_NAMES)}: {self.text}."


class Exemptions:
    """The exemptions of one rollout. Each is returned only once, although the stages look for them again."""

    def __init__(self) -> None:
        self._excused: dict[tuple[str, bool], set[str]] = {}
        """The workers already reported, by the fingerprint of their problem and by whether they may be online."""
        self._unqueried: set[str] = set()

    def grant(self, workers: Sequence[Worker]) -> list[Exemption]:
        """Return the new exemptions for workers that do not have the rollout's values yet."""
        return [*self._excuse_problems(workers), *self.grant_unqueried(workers)]

    def grant_unqueried(self, workers: Iterable[Worker]) -> list[Exemption]:
        """Return one exemption for the online workers that take no queries, unless they all have it already."""
        names = {worker.name for worker in workers if worker.is_online and not worker.status.answers}
        names -= self._unqueried
        if not names:
            return []
        self._unqueried |= names
        text = "queries are disabled or unsupported, so the rollout relies on the last status"
        return [Exemption(tuple(sorted(names)), text)]

    def _excuse_problems(self, workers: Iterable[Worker]) -> list[Exemption]:
        """Return one exemption for each problem, where problems that differ only in numbers count as one."""
        names: dict[tuple[str, bool], list[str]] = {}
        examples: dict[tuple[str, bool], str] = {}
        for worker in workers:
            may_take_part = worker.is_online or worker.is_silent
            for problem in worker.status.problems:
                kind = fingerprint(problem), may_take_part
                excused = self._excused.setdefault(kind, set())
                if worker.name not in excused:
                    excused.add(worker.name)
                    names.setdefault(kind, []).append(worker.name)
                    examples.setdefault(kind, _describe_excuse(problem, may_take_part=may_take_part))
        return [Exemption(tuple(names[kind]), text) for kind, text in examples.items()]


def _describe_excuse(problem: str, *, may_take_part: bool) -> str:
    if may_take_part:
        return f'"{problem}" is already reported, so it counts only if it recurs'
    return f'offline with "{problem}", which does not stop the rollout'

"""The search for settings, values and workers across the fleet. It never matches the text of a secret."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Literal

from msgspec import Struct

from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.protocol.names import ALL, service_of
from tars_settings.text import has_words
from tars_settings.ui.views.overview.cohorts import Cohort, Health
from tars_settings.ui.views.overview.values import format_masked

MAX_MATCHES = 30


class Match(Struct, frozen=True):
    """A search result, which links to a scope or to one of its settings."""

    scope: str
    key: str
    name: str
    value: str
    """The masked value that is configured for the scope. Empty for a worker."""
    details: str
    is_problem: bool = False
    health: Health | Literal[""] = ""
    """Empty for a setting. The counts in a table search for it."""


class Matches(Struct, frozen=True):
    """The best results of one kind."""

    kind: Literal["Settings", "Overrides", "Workers"]
    total: int
    matches: list[Match]


def search_fleet(snapshot: FleetSnapshot, cohorts: Sequence[Cohort], words: str) -> list[Matches]:
    """Return the results that contain every search term. Exact names come first, then unhealthy workers."""
    terms = set(words.lower().split())

    def select(kind: Literal["Settings", "Overrides", "Workers"], candidates: Iterable[Match]) -> Matches:
        found = [it for it in candidates if has_words((it.scope, it.name, it.value, it.details, it.health), words)]
        found.sort(key=lambda it: (not is_exact(it), not it.is_problem))
        return Matches(kind, len(found), found[:MAX_MATCHES])

    def is_exact(match: Match) -> bool:
        return not terms.isdisjoint((match.name.lower(), match.name.lower().partition("@")[2]))

    results = [
        select("Settings", _list_settings(snapshot)),
        select("Overrides", _list_overrides(snapshot)),
        select("Workers", _list_workers(cohorts)),
    ]
    return sorted((it for it in results if it.total), key=lambda it: not is_exact(it.matches[0]))


def _list_settings(snapshot: FleetSnapshot) -> Iterator[Match]:
    for service in snapshot.services():
        report = snapshot.report(service)
        for setting in snapshot.settings(service):
            key, pushed = setting.info.key, setting.assignment
            has_value = pushed or not (setting.required or report.omits_default(key))
            is_secret = bool(pushed and pushed.is_secret)
            text = format_masked(snapshot, service, key, setting.value, is_secret=is_secret) if has_value else ""
            yield Match(service, key, key, text, setting.info.description)


def _list_overrides(snapshot: FleetSnapshot) -> Iterator[Match]:
    for value in snapshot.overrides(ALL):
        if "@" in value.scope:
            text = format_masked(snapshot, service_of(value.scope), value.key, value.value, is_secret=value.is_secret)
            yield Match(value.scope, value.key, value.key, text, "")


def _list_workers(cohorts: Iterable[Cohort]) -> list[Match]:
    matches = []
    for cohort in cohorts:
        status = cohort.first.status
        remarks = [str(note) for note, _ in cohort.advice if not note.is_problem and cohort.first.is_online]
        details = " · ".join(filter(None, (*status.groups, status.state, status.release, *cohort.problems, *remarks)))
        for worker in cohort.workers:
            matches.append(Match(worker.scopes[-1], "", worker.name, "", details, bool(cohort.problems), cohort.health))
    return sorted(matches, key=lambda match: match.name)

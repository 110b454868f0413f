"""The part of the web UI's state that only the overview needs."""

from itertools import chain

from msgspec import Struct

from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.ui.views.overview.cohorts import Cohort
from tars_settings.ui.views.overview.search import Matches, search_fleet
from tars_settings.ui.views.overview.tables import ServiceTable, build_table

OVERVIEW = "_overview"
"""The name of the overview in place of a scope. It is not a valid service name."""
MAX_RECENT_CHANGES = 5


class Overview(Struct, frozen=True):
    """The tables of all services, or the results of a search."""

    tables: list[ServiceTable]
    search: str
    """The search terms that `results` belong to."""
    results: list[Matches]


def describe_overview(snapshot: FleetSnapshot, services: dict[str, list[Cohort]], search: str) -> Overview:
    """Return the search results if there are search terms, and otherwise the tables, unhealthy services first."""
    if search.strip():
        cohorts = list(chain.from_iterable(services.values()))
        return Overview(tables=[], search=search, results=search_fleet(snapshot, cohorts, search))
    names = sorted(services, key=lambda name: not any(cohort.problems for cohort in services[name]))
    tables = [build_table(snapshot, name, services[name]) for name in names]
    return Overview(tables=tables, search="", results=[])

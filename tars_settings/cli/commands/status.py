"""`status`: worker health and temporary overrides."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

import tars_settings
from tars_settings.cli.command import command, option
from tars_settings.cli.display import describe_temporary_values, format_temporary_values, group_notes
from tars_settings.cli.formats.prometheus import format_metrics
from tars_settings.cli.options import (
    service_argument,
)
from tars_settings.cli.output import Result, Table, format_time
from tars_settings.cli.rollout_text import active_rollouts, describe_rollout, format_rollouts, without_stages
from tars_settings.fleet.fleet import focused, require_snapshot
from tars_settings.fleet.snapshot.advice import advise
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import ALL, service_of
from tars_settings.protocol.status import is_frozen
from tars_settings.text import list_names, plural

MAX_LISTED_WORKERS = 20
"""With more workers than this, only those with problems are listed."""
MAX_ADVICE = 10
MAX_NAMES = 3


@command("status", example="tars-settings status")
@service_argument(default="_all")
@option("--forget", is_flag=True, help="Remove offline workers from the list.")
@option("--prometheus", is_flag=True, help="Print metrics for Prometheus.")
def status(service: str, forget: bool, prometheus: bool) -> Result:
    """Report worker health and temporary overrides. Exits with 1 if there is a problem."""
    focus = ALL if forget else service  # Forgetting also cleans up the schemas and the roster of all services.
    snapshot, problems = _read(service, focus, forget=forget)
    if focus != ALL and any(value.for_s for value in snapshot.assignments(ALL)):
        snapshot, problems = _read(service, ALL)  # These values are listed, and any service may declare them secret.
    if prometheus:
        return format_metrics(snapshot, service, problems)
    workers, temporary = _describe_workers(snapshot, service), describe_temporary_values(snapshot, service)
    is_ok = not (problems or any(worker["problems"] for worker in workers))
    online_count = sum(worker["state"] != "offline" for worker in workers)
    problem_count = sum(bool(worker["problems"]) for worker in workers)
    frozen = {worker.name for worker in snapshot.workers(service) if is_frozen(worker.status)}
    shown = [worker | {"state": "frozen"} if worker["worker"] in frozen else worker for worker in workers]
    rows = [(worker["worker"], _state(worker), note) for worker in shown for note in worker["notes"] or [""]]
    summary = f"{plural(len(workers), 'worker')}: {online_count:,} online, {problem_count:,} with problems."
    no_workers = "There are no workers yet." if service == ALL else f"{service} has no workers."
    rollouts = active_rollouts(snapshot, service)
    return Result(
        {"workers": workers, "temporary_values": temporary, "problems": problems}
        | {"rollouts": [describe_rollout(snapshot, rollout) for rollout in rollouts]},
        [
            summary if workers else no_workers,
            *(
                [Table(("WORKER", "STATE", "NOTE"), rows)]
                if len(workers) <= MAX_LISTED_WORKERS
                else _problem_tables(shown)
            ),
            *_list_advice(snapshot, service),
            *format_temporary_values(snapshot, without_stages(temporary, rollouts)),
            *format_rollouts(snapshot, rollouts),
        ],
        problems,
        exit_code=0 if is_ok else 1,
    )


def _read(service: str, focus: str, *, forget: bool = False) -> tuple[FleetSnapshot, list[str]]:
    """Return a snapshot of the part of the fleet around *focus*, and the problems of that part."""
    with focused(tars_settings.Fleet(), focus) as fleet:
        snapshot = require_snapshot(fleet, service)
        if forget:
            fleet.forget(worker for worker in snapshot.workers(service) if not worker.is_online)
            snapshot = fleet.snapshot()
        return snapshot, list(fleet.problems)


def _list_advice(snapshot: FleetSnapshot, service: str) -> list[str]:
    """Return how to clear the listed notes: one line for each remedy, with the workers that it applies to."""
    workers = snapshot.workers(service)
    names = defaultdict[str, set[str]](set)
    for note, advice in sorted(advise(snapshot, workers), key=lambda advice: not advice.note.is_problem):
        if advice and (note.is_problem or len(workers) <= MAX_LISTED_WORKERS):
            names[advice].add(note.worker)
    return [f"{list_names(sorted(some), MAX_NAMES)}: {advice}." for advice, some in names.items()][:MAX_ADVICE]


def _problem_tables(workers: Sequence[Mapping[str, Any]]) -> list[Table]:
    """Return a table of problems by worker, and a table of the affected groups."""
    problems = group_notes(
        (worker["worker"], worker["state"], problem) for worker in workers for problem in worker["problems"]
    )
    groups = [(f"{service_of(worker['worker'])}@{group}", worker) for worker in workers for group in worker["groups"]]
    numbers, affected = Counter(name for name, _ in groups), Counter(name for name, w in groups if w["problems"])
    return [
        Table(("WORKER", "STATE", "PROBLEM"), problems),
        Table(
            ("GROUP", "WORKERS", "WITH PROBLEMS"), [(name, numbers[name], affected[name]) for name in sorted(affected)]
        ),
    ]


def _describe_workers(snapshot: FleetSnapshot, service: str) -> list[dict[str, Any]]:
    workers = []
    for worker in snapshot.workers(service):
        notes, problems = snapshot.notes(worker), snapshot.find_problems(worker)
        workers.append(
            {
                "worker": worker.name,
                "state": worker.status.state,
                "since": worker.status.at,
                "is_ok": worker.is_online and not problems,
                "problems": problems,
                "notes": list(dict.fromkeys(map(str, notes))),
                "release": worker.status.release,
                "groups": worker.status.groups,
            }
        )
    return workers


def _state(worker: Mapping[str, Any]) -> str:
    is_time_known = worker["state"] == "offline" and worker["since"]
    return f"offline since {format_time(worker['since'])}" if is_time_known else worker["state"]

"""`status`: the workers of a fleet."""

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import tars_settings
from tars_settings.cli.arguments import Option
from tars_settings.cli.display import Service, describe_push, group_notes
from tars_settings.cli.formats.prometheus import show_metrics
from tars_settings.cli.output import Result, Table, format_duration, format_time
from tars_settings.fleet.fleet import require_snapshot
from tars_settings.fleet.history.log import for_all_at
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import service_of
from tars_settings.protocol.temporary import ends_at
from tars_settings.text import author

MANY = 20
"""With more workers than that, only those with problems are listed."""


def status(
    service: Service = "_all",
    forget: Annotated[bool, Option("--forget", "Forget the workers that are offline.")] = False,
    prometheus: Annotated[bool, Option("--prometheus", "Print metrics for Prometheus.")] = False,
) -> Result:
    """Show workers, their problems, and values that will end.

    Example: tars-settings status
    """
    with tars_settings.Fleet() as fleet:
        snapshot = require_snapshot(fleet, service)
        if forget:
            fleet.forget(worker for worker in snapshot.workers(service) if not worker.is_online)
            snapshot = fleet.snapshot()
        problems = list(fleet.problems)
    if prometheus:
        return show_metrics(snapshot, service, problems)
    workers, temporary = _describe_workers(snapshot, service), describe_temporary_values(snapshot, service)
    is_ok = not (problems or any(worker["problems"] for worker in workers))
    number_online = sum(worker["state"] != "offline" for worker in workers)
    number_with_problems = sum(bool(worker["problems"]) for worker in workers)
    rows = [(worker["worker"], _state(worker), note) for worker in workers for note in worker["notes"] or [""]]
    summary = f"{len(workers)} workers: {number_online} online, {number_with_problems} with problems."
    return Result(
        {"workers": workers, "temporary_values": temporary, "problems": problems},
        [
            summary if workers else "There are no workers yet.",
            *([Table(("WORKER", "STATE", "NOTE"), rows)] if len(workers) <= MANY else _show_problems(workers)),
            *show_temporary_values(temporary),
        ],
        problems,
        exit_code=0 if is_ok else 1,
    )


def _show_problems(workers: Sequence[Mapping[str, Any]]) -> list[Table]:
    """Return a table of all problems, and one of the groups that have workers with problems."""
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


def describe_temporary_values(snapshot: FleetSnapshot, service: str) -> list[dict[str, Any]]:
    """Return the values that will end, of a service and of its groups and workers."""
    return [
        {
            "key": assignment.key,
            "value": snapshot.mask(scope, {assignment.key: assignment.value})[assignment.key],
            "seconds_left": max(0, ends_at(assignment) - int(snapshot.pushes.now())),
            "for_all_at": for_all_at(assignment),
            **describe_push(assignment),
            "by": author(assignment),
        }
        for scope in snapshot.scopes(service)
        for assignment in snapshot.assignments(scope)
        if assignment.for_s
    ]


def show_temporary_values(values: Sequence[Mapping[str, Any]]) -> list[Table | str]:
    """Return a table of values that will end, and how to end them now."""

    def describe_end(value: Mapping[str, Any]) -> str:
        if value["for_all_at"]:
            return f"{format_duration(max(0, value['for_all_at'] - int(time.time())))}, then all workers get it"
        return format_duration(value["seconds_left"])

    rows = [(v["scope"], v["key"], v["value"], describe_end(v), v["by"], v["reason"]) for v in values]
    table = Table(("TEMPORARY VALUE OF", "KEY", "VALUE", "ENDS IN", "BY", "REASON"), rows)
    commands = dict.fromkeys(f"tars-settings rollback {value['scope']} {value['epoch']}" for value in values)
    return [table, f"To end them now: {'; '.join(commands)}"] if values else []


def _state(worker: Mapping[str, Any]) -> str:
    is_time_known = worker["state"] == "offline" and worker["since"]
    return f"offline since {format_time(worker['since'])}" if is_time_known else worker["state"]

"""`history` and `watch`: past and live changes in a fleet."""

import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime, timedelta

from msgspec.structs import replace

import tars_settings
from tars_settings.cli.command import command, option
from tars_settings.cli.display import describe_temporary_values, format_changes, format_temporary_values
from tars_settings.cli.options import (
    reveal_option,
    service_argument,
)
from tars_settings.cli.output import Result, Table, format_time
from tars_settings.cli.usage import UsageError
from tars_settings.fleet.fleet import focused, require_snapshot
from tars_settings.fleet.history.log import PastPush
from tars_settings.fleet.snapshot.masking import masked_history
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.reasons import format_reason
from tars_settings.schema.parsing import parse_duration
from tars_settings.text import author

MAX_GAPS = 5
MIN_INTERVAL_S = 0.1
"""The pause between reads in `watch`, which batches a burst of acknowledgements."""


@command("history", example="tars-settings history stt-worker --since 3d")
@service_argument(default="")
@option(
    "--since",
    metavar="TIME",
    default="",
    help="Show only pushes since this time: yesterday, 2026-01-31, or 3d for the last three days.",
)
@option("--by", metavar="USER", default="", allow_empty=True, help="Show only pushes by this user or writer key.")
@option(
    "--search", metavar="TERMS", default="", allow_empty=True, help="Show only pushes that contain these search terms."
)
@reveal_option
def history(service: str, since: str, by: str, search: str, reveal: bool) -> Result:
    """Return the pushes that match the filters, latest first."""
    since_s = _parse_since(since) if since else 0

    def matches(push: PastPush) -> bool:
        return push.at >= since_s and by in ("", push.by, push.writer, *push.signers) and push.contains(search)

    with focused(tars_settings.Fleet(), service) as fleet:
        snapshot = require_snapshot(fleet, service) if service else fleet.snapshot()
        problems = fleet.problems  # For example, an older push may have replaced a later one.
    scopes = [service] if service else snapshot.scopes()
    pushes = [push for scope in scopes for push in masked_history(snapshot, scope, reveal) if matches(push)]
    gaps = [gap for scope in scopes for gap in snapshot.history_gaps(scope)]
    # Show the groups' overrides too: another operator may be running a canary.
    values = describe_temporary_values(snapshot, service) if service else []
    temporary = [value for value in values if value["scope"].startswith(f"{service}@")]
    columns: tuple[str, ...] = ("REVISION", "TIME", "BY", "CHANGES", "REASON")
    rows = [_to_row(snapshot, push) for push in pushes]
    if not service:
        pushes.sort(key=lambda push: push.at, reverse=True)
        columns, rows = ("SERVICE", *columns), [(push.scope, *_to_row(snapshot, push)) for push in pushes]
    notes = [_describe_gaps(gaps)] if gaps else []
    nothing = f"Nothing was pushed to {service}." if service and not (since or by or search) else "No pushes found."
    text = [Table(columns, rows) if rows else nothing, *format_temporary_values(snapshot, temporary)]
    return Result(pushes, text, [*notes, *problems])


def _to_row(snapshot: FleetSnapshot, push: PastPush) -> tuple[object, ...]:
    by = ", ".join([author(push), *(f"re-signed by {name}" for name in push.signers)])
    by += ", removed" if push.is_revoked else ""
    return push.epoch, format_time(push.at), by, format_changes(snapshot, push), format_reason(push.reason)


def _parse_since(text: str) -> float:
    """Parse `--since`, a day or a duration before now, into a Unix timestamp. Raises UsageError."""
    midnight = datetime.now().replace(hour=0, minute=0, second=0, microsecond=0)
    days = {"today": midnight, "yesterday": midnight - timedelta(days=1)}
    with suppress(ValueError):
        return (days.get(text.lower()) or datetime.fromisoformat(text)).timestamp()
    with suppress(ValueError):
        return time.time() - parse_duration(text)
    raise UsageError("--since: expected yesterday, a date such as 2026-01-31, or a duration such as 3d")


def _describe_gaps(gaps: Sequence[str]) -> str:
    more = f", and {len(gaps) - MAX_GAPS} more" if len(gaps) > MAX_GAPS else ""
    return (
        f"The history on this host may be incomplete. Missing: {', '.join(gaps[:MAX_GAPS])}{more}. To add them, "
        "import an export from a host that has them."
    )


@command("watch", example="tars-settings watch stt-worker")
@service_argument(default="_all")
def watch(service: str) -> Iterator[Result]:
    """Yield pushes and worker status changes as they happen, until interrupted."""
    with tars_settings.Fleet() as fleet:
        snapshot = require_snapshot(fleet, service)
        news, seen = None, {subject: state for subject, state, _ in _read_events(snapshot, service)}
        yield Result({"workers": len(snapshot.workers(service))}, notes=["Waiting for changes. Press Ctrl-C to stop."])
        while True:
            news = fleet.wait_for_news(news)
            for subject, state, event in _read_events(fleet.snapshot(), service):
                if seen.get(subject) != state:
                    seen[subject] = state
                    yield event
            time.sleep(MIN_INTERVAL_S)


def _read_events(snapshot: FleetSnapshot, service: str) -> Iterator[tuple[object, object, Result]]:
    """Yield `(identity, state, output)` for every push and worker. `watch` prints those whose state changed."""
    for scope in snapshot.scopes(service):
        for push in reversed(masked_history(snapshot, scope)):
            reason = f" ({format_reason(push.reason)})" if push.reason else ""
            text = (
                f"{format_time(push.at)}  {scope}: revision {push.epoch} by {author(push)}: "
                f"{format_changes(snapshot, push)}{reason}"
            )
            yield (scope, push.epoch, push.writer), push.at, Result(push, [text])
    for worker in snapshot.workers(service):
        facts = snapshot.notes(worker)
        is_healthy = worker.is_online and snapshot.is_up_to_date(worker) and not any(fact.is_problem for fact in facts)
        notes = ["up to date" if is_healthy else worker.status.state, *dict.fromkeys(map(str, facts))]
        text = f"{format_time(worker.status.at)}  {worker.name}: {', '.join(notes)}"
        event = Result({"worker": worker.name, "state": worker.status.state, "notes": notes}, [text])
        yield worker.name, replace(worker.status, at=0), event

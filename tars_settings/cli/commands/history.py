"""`history` and `watch`: past and live changes in a fleet."""

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from operator import itemgetter

from msgspec.structs import asdict, replace

import tars_settings
from tars_settings.cli.command import command, option
from tars_settings.cli.options import (
    reveal_option,
    service_argument,
)
from tars_settings.cli.terminal.output import Result, Table, format_time, warn
from tars_settings.cli.terminal.style import Line, Span, terminal_width
from tars_settings.cli.usage import UsageError
from tars_settings.cli.views.common import describe_loss, format_loss
from tars_settings.cli.views.history import format_line, format_records
from tars_settings.fleet.admin import find_lost, find_replacement
from tars_settings.fleet.display import Timeline, format_key, format_user, is_by, mask_push, masked_history
from tars_settings.fleet.fleet import focused, require_current_key, require_snapshot
from tars_settings.fleet.history import PastPush
from tars_settings.fleet.snapshot import FleetSnapshot, Worker
from tars_settings.protocol.merge import Assignment, Period, effective
from tars_settings.protocol.names import ALL
from tars_settings.schema.parsing import parse_duration
from tars_settings.text import author, plural

MAX_GAPS = 5
MAX_RECORDS = 50
"""The number of records on a terminal without `--since`. More would scroll the latest ones out of reach."""
MIN_INTERVAL_S = 0.1
"""The pause between reads in `watch`, which batches a burst of acknowledgements."""


@command(
    "history",
    details="The history of SERVICE includes pushes to its groups, to its workers and to _all. "
    "--json lists only the pushes to SERVICE itself, or all pushes if SERVICE is omitted.",
    example="tars-settings history stt-worker --since 3d",
)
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
    """Return the timeline as text, and the pushes to the scope itself as data. Both are filtered, latest first."""
    since_s = _parse_since(since) if since else 0
    with focused(tars_settings.Fleet(), service) as fleet:
        snapshot = require_snapshot(fleet, service) if service else fleet.snapshot()
        problems = fleet.problems  # For example, an older push may have replaced a later one.
    timeline = Timeline(snapshot, service or ALL, reveal=reveal)

    def format_text() -> Iterator[str | Line | Table]:
        """Yield the text. It is a generator so that `--json` does not pay for the diffs."""
        width = terminal_width(sys.stdout)
        page = timeline.page(since_s=since_s, by=by, search=search, limit=MAX_RECORDS if width and not since else None)
        if width:
            yield from format_records(snapshot, page.entries, width)
        else:
            yield from (format_line(snapshot, entry) for entry in page.entries)
        if not page.entries and (since or by or search or not service):
            yield "No pushes found."
        footer = [*_describe_older(page.older), *(_describe_scope(snapshot, service) if service else ())]
        yield from ["", *footer] if width and page.entries and footer else footer

    pushes = []
    for scope in [service] if service else snapshot.scopes():
        last_epoch = snapshot.last_epoch(scope)
        for push, shown in zip(snapshot.history(scope), masked_history(snapshot, scope, reveal), strict=True):
            if push.at >= since_s and is_by(push, by) and (shown.contains(search) or timeline.matches(push, search)):
                pushes.append(asdict(shown) | {"last_epoch": last_epoch})
    if not service:
        pushes.sort(key=itemgetter("at"), reverse=True)
    gaps = [gap for scope in sorted(timeline.scopes, key=service.__ne__) for gap in snapshot.history_gaps(scope)]
    return Result(pushes, format_text(), [*([_describe_gaps(gaps)] if gaps else []), *problems])


def _describe_older(count: int) -> Iterator[str]:
    if count:
        yield f"{plural(count, 'older record')} not shown. Use --since, or pipe the output to a pager."


def _describe_scope(snapshot: FleetSnapshot, scope: str) -> Iterator[str | Line]:
    """Yield the scope's latest revision."""
    if not snapshot.history(scope):
        yield f"Nothing was pushed to {scope}."
        return
    revision = snapshot.last_epoch(scope)
    yield Line(Span(f"Latest revision of {scope}, for --expect-revision: {revision}", "dim"))
    if revision > max((push.epoch for push in snapshot.history(scope) if not push.is_revoked), default=revision):
        yield Line(Span("It is higher than any listed revision, because late or concurrent pushes raise it.", "dim"))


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
    """Yield pushes, expiries, revoked values and worker status changes as they happen, until interrupted."""
    with tars_settings.Fleet() as fleet:
        snapshot = require_snapshot(fleet, service)
        news, seen = None, {subject: state for subject, state, _ in _read_events(snapshot, service)}
        yield Result({"workers": len(snapshot.workers(service))}, notes=["Waiting for changes. Press Ctrl-C to stop."])
        is_connected = True
        while True:
            news = fleet.wait_for_news(news)
            require_current_key(fleet)  # Otherwise it would keep running, but neither show nor repair anything.
            was_connected, is_connected = is_connected, not fleet.disconnected_at
            if was_connected and not is_connected:
                warn("Lost the connection to the broker. No changes are shown until it is back.")
            elif is_connected and not was_connected:
                warn("Connected to the broker again.")
            previous, snapshot = snapshot, fleet.snapshot()
            for event, lost in _find_losses(previous, snapshot, service):
                yield _describe_event(snapshot, event, lost)
            events = list(_read_events(snapshot, service))
            if previous.pushes.store.trust != snapshot.pushes.store.trust:
                # Forget revoked pushes, so that those which `--since` keeps are shown when they apply again.
                seen = {subject: seen.get(subject) for subject, _, _ in events}
            for subject, state, describe in events:
                if seen.get(subject) != state:
                    seen[subject] = state
                    yield describe()
            time.sleep(MIN_INTERVAL_S)


def _read_events(snapshot: FleetSnapshot, service: str) -> Iterator[tuple[object, object, Callable[[], Result]]]:
    """Yield `(identity, state, describe)` for every push and worker. `watch` prints those whose state changed."""
    timeline = Timeline(snapshot, ALL)
    for scope in snapshot.scopes(service):
        for push in (push for push in reversed(snapshot.history(scope)) if not push.is_revoked):
            yield (scope, push.epoch, push.writer), push.at, partial(_describe_push, snapshot, timeline, push)
    for worker in snapshot.workers(service):
        yield worker.name, replace(worker.status, at=0), partial(_describe_worker, snapshot, worker)


def _find_losses(previous: FleetSnapshot, snapshot: FleetSnapshot, service: str) -> Iterator[tuple[str, Assignment]]:
    """Yield the values that have stopped applying without a push, each after its cause: `expired` or `revoked`."""
    old, new = previous.pushes, snapshot.pushes
    removed = sorted(old.store.trust.writers.keys() - new.store.trust.writers.keys())
    for scope in previous.scopes(service) if removed or old.ended != new.ended else ():
        before, after = old.assignments([scope]), new.assignments([scope])
        for value in effective(before):
            if Period(scope, value.at, value.for_s) in new.ended:
                yield "expired", value
        yield from (("revoked", lost) for writer_id in removed for lost in find_lost(before, after, writer_id))


def _describe_event(snapshot: FleetSnapshot, event: str, lost: Assignment) -> Result:
    replacement, now = find_replacement(snapshot, lost), int(snapshot.pushes.now())
    old, new = format_loss(snapshot, lost, replacement)
    user = author(lost) if event == "revoked" else format_user(snapshot, lost)
    key = format_key(snapshot, lost.scope, lost.key)
    text = f"{format_time(now)}  {lost.scope}: revision {lost.epoch} by {user} {event}: {key}: {old} → {new}"
    # Scripts recognise a push by its `epoch` field, so an event must not have one.
    data = {"event": event, "scope": lost.scope, "revision": lost.epoch, "at": now}
    return Result(data | describe_loss(snapshot, lost, replacement), [text])


def _describe_push(snapshot: FleetSnapshot, timeline: Timeline, push: PastPush) -> Result:
    return Result(mask_push(snapshot, push), [format_line(snapshot, timeline.describe(push))])


def _describe_worker(snapshot: FleetSnapshot, worker: Worker) -> Result:
    facts = snapshot.notes(worker)
    is_healthy = worker.is_online and snapshot.is_up_to_date(worker) and not any(fact.is_problem for fact in facts)
    notes = ["up to date" if is_healthy else worker.status.state, *dict.fromkeys(map(str, facts))]
    at = worker.status.at or snapshot.pushes.now()  # A last will has no time.
    text = f"{format_time(at)}  {worker.name}: {', '.join(notes)}"
    return Result({"worker": worker.name, "state": worker.status.state, "notes": notes}, [text])

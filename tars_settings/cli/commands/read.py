"""`list`, `get` and `explain`: the commands that read settings."""

from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Any

from msgspec.structs import asdict, replace

import tars_settings
from tars_settings.cli.command import argument, command, option
from tars_settings.cli.display import (
    describe_push,
    format_description,
    format_origin,
    format_type,
    format_value,
    notes_table,
)
from tars_settings.cli.options import (
    key_argument,
    reveal_option,
    service_argument,
)
from tars_settings.cli.output import Result, Table, format_time
from tars_settings.cli.usage import UsageError
from tars_settings.fleet.fleet import ask_worker, require_snapshot
from tars_settings.fleet.queries import format_source
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import ALL, overlap
from tars_settings.protocol.reasons import format_reason
from tars_settings.text import author, plural, to_text


@command(
    "list", details="Without a SERVICE, show all services and their groups.", example="tars-settings list stt-worker"
)
@service_argument(default="")
@argument("terms", metavar="TERM", nargs=-1, help="Show only settings that contain these search terms.")
@option("--all", "show_all", is_flag=True, help="Include advanced settings.")
@reveal_option
@option(
    "--save",
    metavar="FILE",
    default="",
    help="Write the fleet's values to a YAML, TOML, JSON or .env file, or to - (stdout).",
)
def list_settings(service: str, terms: Sequence[str], show_all: bool, reveal: bool, save: str) -> Result:
    """List the settings of a service, or all services, or save the values to a file."""
    with tars_settings.Fleet() as fleet:
        snapshot = require_snapshot(fleet, service) if service else fleet.snapshot()
        if save:
            from tars_settings.cli.formats.dump import save_values  # Rarely needed, so imported lazily.

            return save_values(snapshot, service, save, reveal=reveal)
        if not service:
            services = {name: len(snapshot.workers(name)) for name in snapshot.services()}
            groups = Counter(scope for worker in snapshot.workers() for scope in worker.group_scopes)
            unused = {
                scope: 0 for scope in filter(snapshot.has_values, snapshot.scopes()) if not snapshot.workers(scope)
            }
            table = Table(("SERVICE", "WORKERS"), sorted({**unused, **services, **groups}.items()))
            return Result(services, [table if services else "There are no services yet."])
        settings = masked_settings(snapshot, service, in_use=ask_worker(fleet, service), reveal=reveal)
    for term in terms:
        settings = [s for s in settings if term.lower() in f"{s.info.key} {format_description(s.info)}".lower()]
    if terms and not settings:
        return Result([], [f"No setting of {service} matches {' '.join(terms)}."])
    simple = [s for s in settings if show_all or terms or s.assignment or not s.info.advanced]
    columns: tuple[str, ...] = ("KEY", "VALUE", "TYPE", "SET BY", "DESCRIPTION")
    rows: list[tuple[Any, ...]] = [
        (
            s.info.key,
            "different"
            if s.info.differs and not s.assignment
            else format_value(snapshot, service, s.info.key, s.value),
            format_type(s.info),
            format_source(s.source) or format_origin(s.assignment),
            format_description(s.info),
        )
        for s in simple
    ]
    if service == ALL:
        columns = ("SERVICES", *columns)
        rows = [(", ".join(s.services), *row) for s, row in zip(simple, rows, strict=True)]
    hidden_count = len(settings) - len(simple)
    return Result(
        [
            {
                **asdict(s.info),
                "value": s.value,
                "is_secret": s.info.secret,
                "services": s.services,
                "set_by": describe_push(s.assignment) if s.assignment else None,
                "source": s.source,
            }
            for s in simple
        ],
        [Table(columns, rows)],
        [f"Use --all to show {plural(hidden_count, 'advanced setting')}."] if hidden_count else [],
    )


@command("get", example="tars-settings get stt-worker threshold")
@service_argument()
@key_argument()
@reveal_option
def get(service: str, key: str, reveal: bool) -> Result:
    """Return one value, or a table of the fields of a nested model."""
    with tars_settings.Fleet() as fleet:
        (key,) = fleet.find_keys(service, [key]).values()
        snapshot = require_snapshot(fleet, service, key)
        settings = masked_settings(snapshot, service, key, in_use=ask_worker(fleet, service, [key]), reveal=reveal)
    values = {setting.info.key: setting.value for setting in settings}
    if key in values:
        return Result(values[key], [to_text(values[key]).encode()])  # Bytes are not escaped when redirected.
    return Result(values, [Table(("KEY", "VALUE"), list(values.items()))])


@command(
    "explain",
    details="For SERVICE@WORKER, query that worker for its effective values. Without a KEY, show all of its settings.",
    example="tars-settings explain stt-worker threshold",
)
@service_argument()
@key_argument(default="")
@reveal_option
def explain(service: str, key: str, reveal: bool) -> Result:
    """Return the provenance of a value, from the journals or from a live worker."""
    with tars_settings.Fleet() as fleet:
        keys = list(fleet.find_keys(service, [key] if key else []).values())
        snapshot = require_snapshot(fleet, service, *keys)
        in_use = ask_worker(fleet, service, keys)
        if not (key or in_use):
            if not fleet.config.writer_key:
                raise UsageError("missing KEY: querying a worker requires a writer key")
            raise UsageError(f"missing KEY: {service} is not an online worker that responds to queries")
        settings = []
        if not in_use or (key and reveal):  # A worker never reveals its secrets.
            settings, in_use = masked_settings(snapshot, service, *keys, in_use=in_use, reveal=reveal), {}
        pushes = [
            assignment
            for scope in reversed(snapshot.scopes(service))  # Highest precedence first.
            for assignment in reversed(snapshot.assignments(scope))
            if key and overlap(assignment.key, keys[0]) and not assignment.is_unset
        ]
        if not reveal:
            pushes = [replace(push, value=snapshot.mask(service, {push.key: push.value})[push.key]) for push in pushes]
        notes = [
            n for worker in snapshot.workers(service) for n in snapshot.notes(worker) if key and overlap(n.key, keys[0])
        ]
    values = {s.info.key: s.value for s in settings} or {s.key: s.value for s in in_use.values()}
    data = {
        "values": values,
        "set_by": [{"key": push.key, "value": push.value, **describe_push(push)} for push in pushes],
        "workers": [{"worker": note.worker, "note": str(note)} for note in notes],
        "in_use": list(in_use.values()),
    }
    text = partial(format_value, snapshot, service)
    if in_use:
        used = Table(
            ("KEY", "VALUE", "FROM"), [(s.key, text(s.key, s.value), format_source(s.source)) for s in in_use.values()]
        )
        return Result(
            data,
            [
                used,
                *(
                    f"{s.key} overrides {_format_overridden(snapshot, service, s.key, other)}"
                    for s in in_use.values()
                    for other in s.hides
                ),
            ],
        )
    rows = [
        (
            push.scope,
            push.key,
            text(push.key, push.value),
            author(push),
            format_time(push.at),
            format_reason(push.reason),
        )
        for push in pushes
    ]
    rows += [("default", s.info.key, text(s.info.key, s.info.default), "", "", "") for s in settings]
    return Result(
        data,
        [
            *(f"{name} = {text(name, value)}" for name, value in values.items()),
            Table(("SCOPE", "KEY", "VALUE", "BY", "TIME", "REASON"), rows),
            notes_table("NOTE", notes),
        ],
    )


def _format_overridden(snapshot: FleetSnapshot, scope: str, key: str, text: str) -> str:
    """Format an item of `InUse.hides`, which is a JSON value followed by its source."""
    value, separator, source = text.partition(" from ")
    unquoted = value.strip('"')
    short = format_value(snapshot, scope, key, unquoted)
    return format_source(f"{value if short == unquoted else short}{separator}{source}")

"""`list`, `get` and `explain`: the settings of a service."""

from collections import Counter
from typing import Annotated, Any

from msgspec.structs import asdict, replace

import tars_settings
from tars_settings.cli.arguments import Argument, Option, UsageError
from tars_settings.cli.display import (
    Key,
    Reveal,
    Service,
    describe_push,
    describe_setting,
    describe_type,
    list_notes,
    origin,
)
from tars_settings.cli.output import Result, Table, format_time
from tars_settings.fleet.fleet import require_snapshot
from tars_settings.fleet.in_use import ask_worker
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.protocol.names import ALL, overlap
from tars_settings.text import author, to_text


def list_settings(
    service: Service = "",
    words: Annotated[list[str] | None, Argument("WORD", "Show only settings that contain these words.")] = None,
    show_all: Annotated[bool, Option("--all", "Show also the settings that few people need.")] = False,
    reveal: Reveal = False,
    save: Annotated[
        str,
        Option("--save", "Write the fleet's values to a YAML, TOML, JSON or .env file, or to - (stdout).", "FILE"),
    ] = "",
) -> Result:
    """Show the settings of a service: values, types, and who set them.

    Without a SERVICE, show all services and their groups.

    Example: tars-settings list stt-worker
    """
    with tars_settings.Fleet() as fleet:
        if save:
            from tars_settings.cli.formats.dump import save_values  # few lists need it

            return save_values(fleet.snapshot(*filter(None, [service])), service, save, reveal=reveal)
        if not service:
            snapshot = fleet.snapshot()
            services = {name: len(snapshot.workers(name)) for name in snapshot.services()}
            groups = Counter(scope for worker in snapshot.workers() for scope in worker.group_scopes)
            unused = {
                scope: 0 for scope in filter(snapshot.has_values, snapshot.scopes()) if not snapshot.workers(scope)
            }
            table = Table(("SERVICE", "WORKERS"), sorted({**unused, **services, **groups}.items()))
            return Result(services, [table if services else "There are no services yet."])
        snapshot = require_snapshot(fleet, service)
        settings = masked_settings(snapshot, service, in_use=ask_worker(fleet, service), reveal=reveal)
    for word in words or ():
        settings = [s for s in settings if word.lower() in f"{s.info.key} {describe_setting(s.info)}".lower()]
    if words and not settings:
        return Result([], [f"No setting of {service} has the words {' '.join(words)}."])
    simple = [s for s in settings if show_all or words or s.assignment or not s.info.advanced]
    columns: tuple[str, ...] = ("KEY", "VALUE", "TYPE", "SET BY", "DESCRIPTION")
    rows: list[tuple[Any, ...]] = [
        (
            s.info.key,
            "different" if s.info.differs and not s.assignment else s.value,
            describe_type(s.info),
            s.source or origin(s.assignment),
            describe_setting(s.info),
        )
        for s in simple
    ]
    if service == ALL:
        columns = ("SERVICES", *columns)
        rows = [(", ".join(s.services), *row) for s, row in zip(simple, rows, strict=True)]
    number_hidden = len(settings) - len(simple)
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
        [f"--all shows {number_hidden} more settings, which few people need."] if number_hidden else [],
    )


def get(service: Service, key: Key, reveal: Reveal = False) -> Result:
    """Show the value of a setting.

    Example: tars-settings get stt-worker threshold
    """
    with tars_settings.Fleet() as fleet:
        (key,) = fleet.find_keys(service, [key]).values()
        snapshot = require_snapshot(fleet, service, key)
        settings = masked_settings(snapshot, service, key, in_use=ask_worker(fleet, service, [key]), reveal=reveal)
    values = {setting.info.key: setting.value for setting in settings}
    if key in values:
        return Result(values[key], [to_text(values[key]).encode()])  # A file gets the value itself.
    return Result(values, [Table(("KEY", "VALUE"), list(values.items()))])


def explain(service: Service, key: Key = "", reveal: Reveal = False) -> Result:
    """Show who set a value, and which workers use another one.

    For SERVICE@WORKER, ask that worker what it uses. Without a KEY, it shows all settings that it has.

    Example: tars-settings explain stt-worker threshold
    """
    with tars_settings.Fleet() as fleet:
        keys = list(fleet.find_keys(service, [key] if key else []).values())
        snapshot = require_snapshot(fleet, service, *keys)
        in_use = ask_worker(fleet, service, keys)
        if not (key or in_use):
            if not fleet.config.writer_key:
                raise UsageError("name a KEY: workers only answer people who may change settings")
            raise UsageError(f"name a KEY: {service} is no worker that is online and answers")
        settings = []
        if not in_use or (key and reveal):  # A worker never reveals its secrets.
            settings, in_use = masked_settings(snapshot, service, *keys, in_use=in_use, reveal=reveal), {}
        pushes = [
            assignment
            for scope in reversed(snapshot.scopes(service))  # the strongest first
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
    if in_use:
        used = Table(("KEY", "VALUE", "FROM"), [(s.key, s.value, s.source) for s in in_use.values()])
        return Result(data, [used, *(f"{s.key} hides {other}" for s in in_use.values() for other in s.hides)])
    rows = [(push.scope, push.key, push.value, author(push), format_time(push.at), push.reason) for push in pushes]
    rows += [("default", s.info.key, s.info.default, "", "", "") for s in settings]
    return Result(
        data,
        [
            *(f"{name} = {to_text(value)}" for name, value in values.items()),
            Table(("SCOPE", "KEY", "VALUE", "BY", "TIME", "REASON"), rows),
            list_notes("NOTE", notes),
        ],
    )

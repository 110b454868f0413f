"""`list`, `get` and `explain`: the commands that read settings."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from msgspec import UNSET
from msgspec.structs import asdict, replace

import tars_settings
from tars_settings.cli.command import argument, command, option
from tars_settings.cli.options import (
    key_argument,
    reveal_option,
    service_argument,
)
from tars_settings.cli.terminal.output import Result, Table, format_time, is_terminal
from tars_settings.cli.terminal.style import Line, Span, styled
from tars_settings.cli.terminal.table import Column, Overflow
from tars_settings.cli.usage import UsageError
from tars_settings.cli.views.common import (
    describe_push,
    format_description,
    format_type,
    notes_table,
)
from tars_settings.cli.views.settings import (
    MAX_NAMES,
    default_warnings,
    disconnected_warnings,
    format_overrides,
    format_set_by,
    format_setting,
    override_warnings,
    rejection_warnings,
    style_setting,
    unreported_warnings,
    value_warnings,
)
from tars_settings.errors import ObjectionError
from tars_settings.fleet.display.values import format_value
from tars_settings.fleet.fleet import ask_worker, focused, require_snapshot
from tars_settings.fleet.queries import format_source
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.fleet.snapshot.notes import local_notes
from tars_settings.fleet.snapshot.settings import USAGE_FIELDS, Setting
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import MASK
from tars_settings.protocol.merge import Assignment, look_up
from tars_settings.protocol.names import ALL, is_at_or_above, overlap, quote_name, service_of
from tars_settings.protocol.reasons import format_reason
from tars_settings.schema.lookup import suggest
from tars_settings.text import author, list_names, plural, to_text

KEY_COLUMN, VALUE_COLUMN = Column("KEY", "keep"), Column("VALUE", "truncate")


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
    with focused(tars_settings.Fleet(), ALL if save else service) as fleet:
        snapshot = require_snapshot(fleet, service) if service else fleet.snapshot()
        if save:
            return _save(snapshot, service, terms, save, reveal=reveal)
        if not service:
            services = {name: len(snapshot.workers(name)) for name in snapshot.services()}
            groups = Counter(scope for worker in snapshot.workers() for scope in worker.group_scopes)
            unused = {
                scope: 0 for scope in filter(snapshot.has_values, snapshot.scopes()) if not snapshot.workers(scope)
            }
            table = Table((Column("SERVICE", "keep"), "WORKERS"), sorted({**unused, **services, **groups}.items()))
            return Result(services, [table if services else "There are no services yet."])
        settings = masked_settings(snapshot, service, in_use=ask_worker(fleet, service), reveal=reveal)
    settings = _search(settings, terms)
    if terms and not settings:
        return Result([], [f"No setting of {service} matches {' '.join(terms)}."])
    simple = [s for s in settings if show_all or terms or s.assignment or not s.info.advanced]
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
                **{name: getattr(s, name) for name in USAGE_FIELDS},
            }
            for s in simple
        ],
        [_settings_table(snapshot, service, simple, reveal=reveal, is_search=bool(terms))],
        [
            *rejection_warnings(service, simple),
            *unreported_warnings(simple),
            *disconnected_warnings(snapshot, service, simple),
            *(
                [styled(f"Use --all to show {plural(hidden_count, 'advanced setting')}.", "dim")]
                if hidden_count
                else []
            ),
        ],
    )


def _settings_table(
    snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting], *, reveal: bool, is_search: bool
) -> Table:
    """Return the table of `list`. A terminal shows types and descriptions if they fit, or for search results."""
    is_compact = is_terminal()
    overrides = defaultdict[str, list[Assignment]](list)
    for push in snapshot.overrides(scope):
        overrides[push.key.partition(".")[0]].append(push)
    details: Overflow = "wrap" if is_search else "drop"
    kind, set_by, description = Column("TYPE", details), Column("SET BY"), Column("DESCRIPTION", details)
    services = Column("SERVICES")
    if is_compact:
        columns = [KEY_COLUMN, VALUE_COLUMN, set_by, services, kind, description]
    else:
        columns = [services, KEY_COLUMN, VALUE_COLUMN, kind, set_by, description]
    if scope != ALL:
        columns.remove(services)
    rows = []
    for s in settings:
        others = format_overrides(snapshot, scope, s, overrides[s.info.key.partition(".")[0]], reveal=reveal)
        cells = {
            services: ", ".join(s.services),
            KEY_COLUMN: s.info.key,
            VALUE_COLUMN: style_setting(snapshot, scope, s),
            kind: Span(format_type(s.info), "dim"),
            set_by: format_set_by(scope, s, others, is_compact=is_compact),
            description: Span(format_description(s.info), "dim"),
        }
        rows.append([cells[column] for column in columns])
    return Table(columns, rows)


def _search(settings: Sequence[Setting], terms: Sequence[str]) -> list[Setting]:
    """Return the settings whose key or description contains all search terms."""
    texts = (f"{setting.info.key} {format_description(setting.info)}".lower() for setting in settings)
    return [s for s, text in zip(settings, texts, strict=True) if all(term.lower() in text for term in terms)]


def _save(snapshot: FleetSnapshot, service: str, terms: Sequence[str], name: str, *, reveal: bool) -> Result:
    """Save the pushed values that match the search terms, and warn where workers hold other values."""
    from tars_settings.cli.formats.dump import save_values  # Rarely needed, so imported lazily.

    settings = {
        scope: _search(snapshot.settings(scope), terms) for scope in ([service] if service else snapshot.services())
    }
    keys = [setting.info.key for setting in settings.get(service, ())]
    if terms and not keys:
        raise UsageError(f"{name} was not written, because no setting of {service} matches {' '.join(terms)}")
    result = save_values(snapshot, service, name, reveal=reveal, select=partial(_select, keys) if terms else dict)
    notes = list(result.notes)
    for scope, some in settings.items():
        if local := [setting.info.key for setting in some if setting.set_locally]:
            notes.append(f"Workers of {scope} set {list_names(local, MAX_NAMES)} locally. Local values are not saved.")
        notes += rejection_warnings(scope, some)
    return replace(result, notes=notes)


def _select(keys: Sequence[str], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parts of pushed values that belong to the settings with these keys."""
    selected = {}
    for pushed, value in values.items():
        for key in keys:
            if is_at_or_above(key, pushed):
                selected[pushed] = value
            elif is_at_or_above(pushed, key) and (part := look_up(value, key.removeprefix(f"{pushed}."))) is not UNSET:
                selected[key] = part
    return selected


@command("get", example="tars-settings get stt-worker threshold")
@service_argument()
@key_argument()
@reveal_option
def get(service: str, key: str, reveal: bool) -> Result:
    """Return one value or dict entry, or a table of the fields of a nested model."""
    with focused(tars_settings.Fleet(), service, discovers_scopes=False) as fleet:
        (key,) = fleet.find_keys(service, [key]).values()
        snapshot = require_snapshot(fleet, service, key)
        keys = [other for other in snapshot.report(service_of(service)).settings if overlap(other, key)]
        in_use = ask_worker(fleet, service, keys or [key])
        settings = masked_settings(snapshot, service, key, in_use=in_use, reveal=reveal)
    # A worker's response settles what it holds, except for a secret, which it never reveals.
    unconfirmed = [s for s in settings if s.info.key not in in_use or in_use[s.info.key].value != s.value]
    notes = [*value_warnings(snapshot, service, unconfirmed), *override_warnings(snapshot, service, unconfirmed)]
    notes += default_warnings(unconfirmed)
    notes += rejection_warnings(service, [s for s in settings if s not in unconfirmed])
    notes += disconnected_warnings(snapshot, service, settings)
    for setting in settings:
        if is_at_or_above(setting.info.key, key):
            value = setting.value if setting.info.key == key else _get_entry(snapshot, service, setting, key, notes)
            return Result(value, [to_text(value).encode()], notes)  # Bytes are not escaped when redirected.
    rows = [(s.info.key, format_setting(snapshot, service, s) if s in unconfirmed else s.value) for s in settings]
    return Result({s.info.key: s.value for s in settings}, [Table((KEY_COLUMN, "VALUE"), rows)], notes)


def _get_entry(snapshot: FleetSnapshot, scope: str, setting: Setting, key: str, notes: Sequence[str]) -> Any:
    """Return the entry of a dict at *key*. Raises ObjectionError, which includes the *notes*, if there is none."""
    parent = setting.info.key
    path = key.removeprefix(f"{parent}.")
    if setting.value == MASK:  # The whole dict is masked. A worker does not say which entries its own one has.
        revealed = masked_settings(snapshot, scope, parent, reveal=True)
        if setting.source or any(look_up(other.value, path) is not UNSET for other in revealed):
            return MASK
    elif (value := look_up(setting.value, path)) is not UNSET:
        return value
    names = [f"{parent}.{quote_name(name)}" for name in setting.value] if isinstance(setting.value, dict) else []
    kind = "entry" if setting.source else "pushed or default entry"
    raise ObjectionError(" ".join([f"{scope} has no {kind} {key}.{suggest(key, names)}", *notes]), is_mistake=True)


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
    with focused(tars_settings.Fleet(), service) as fleet:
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
            note
            for worker in (snapshot.workers(service) if key else ())
            for note in (*snapshot.notes(worker), *local_notes(worker, keys[0]))
            if overlap(note.key, keys[0])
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
            (KEY_COLUMN, "VALUE" if key else VALUE_COLUMN, "FROM"),
            [(s.key, text(s.key, s.value), Span(format_source(s.source), "dim")) for s in in_use.values()],
        )
        return Result(
            data,
            [
                used,
                *(
                    styled(f"{s.key} overrides {_format_overridden(snapshot, service, s.key, other)}", "warning")
                    for s in in_use.values()
                    for other in s.hides
                ),
            ],
        )
    return Result(
        data,
        [
            *(Line(f"{s.info.key} = ", style_setting(snapshot, service, s)) for s in settings),
            _layers_table(snapshot, service, pushes, settings),
            notes_table("NOTE", notes),
        ],
        [
            *rejection_warnings(service, settings),
            *unreported_warnings(settings),
            *disconnected_warnings(snapshot, service, settings),
        ],
    )


def _layers_table(
    snapshot: FleetSnapshot, scope: str, pushes: Sequence[Assignment], settings: Sequence[Setting]
) -> Table:
    """Return the table of `explain`: the pushes, and then the defaults."""
    text = partial(format_value, snapshot, scope)
    columns = [Column("SCOPE", "keep"), KEY_COLUMN, VALUE_COLUMN, Column("BY", "keep"), Column("TIME", "keep")]
    rows: list[list[str | Span]] = [
        [
            Span(push.scope, "active"),
            push.key,
            Span(text(push.key, push.value), "strong"),
            Span(author(push), "dim"),
            Span(format_time(push.at), "dim"),
            format_reason(push.reason),
        ]
        for push in pushes
    ]
    rows += [["default", s.info.key, text(s.info.key, s.info.default), "", "", ""] for s in settings if not s.required]
    if is_terminal() and len({row[1] for row in rows} | {s.info.key for s in settings}) == 1:
        del columns[1]  # The line above the table has the key.
        rows = [[first, *rest] for first, _, *rest in rows]
    return Table([*columns, "REASON"], rows)


def _format_overridden(snapshot: FleetSnapshot, scope: str, key: str, text: str) -> str:
    """Format an item of `InUse.hides`, which is a JSON value followed by its source."""
    value, separator, source = text.partition(" from ")
    unquoted = value.strip('"')
    short = format_value(snapshot, scope, key, unquoted)
    return format_source(f"{value if short == unquoted else short}{separator}{source}")

"""`list`, `get` and `explain`: the commands that read settings."""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec import UNSET
from msgspec.structs import asdict, replace

import tars_settings
from tars_settings.cli.command import argument, command, is_json, option
from tars_settings.cli.options import (
    key_argument,
    reveal_option,
    service_argument,
)
from tars_settings.cli.terminal.output import Result, Table, format_time, is_terminal
from tars_settings.cli.terminal.style import Line, Span, styled
from tars_settings.cli.terminal.table import Column, Overflow
from tars_settings.cli.usage import UsageError
from tars_settings.cli.views.common import describe_push, format_cell, format_description, format_type, notes_table
from tars_settings.cli.views.settings import (
    MAX_NAMES,
    class_warnings,
    default_warnings,
    disconnected_warnings,
    format_overrides,
    format_set_by,
    format_setting,
    override_warnings,
    rejection_hints,
    rejection_warnings,
    restart_warnings,
    style_setting,
    unreported_warnings,
    value_warnings,
)
from tars_settings.errors import ObjectionError
from tars_settings.fleet.display import WorkerNames, format_key, format_reason, format_user
from tars_settings.fleet.fleet import ask_worker, focused, require_snapshot
from tars_settings.fleet.queries import format_source
from tars_settings.fleet.snapshot import (
    USAGE_FIELDS,
    FleetSnapshot,
    Note,
    Override,
    Setting,
    application_of,
    classes_of,
    format_value,
    list_overrides,
    local_notes,
    mask_secrets,
    masked_settings,
    worker_views,
)
from tars_settings.mask import MASK
from tars_settings.protocol.merge import Assignment, effective, look_up, sets_value_at, without_removed
from tars_settings.protocol.names import ALL, is_at_or_above, overlap, quote_name, top_level_field
from tars_settings.protocol.query import InUse
from tars_settings.schema.lookup import suggest
from tars_settings.text import list_names, plural, to_text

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
    is_table_in_view = is_terminal() and not is_json()
    hints = []
    if hidden_count := len(settings) - len(simple):
        hints.append(f"Use --all to show {plural(hidden_count, 'advanced setting')}.")
    if not classes_of(snapshot, service).schemas and any(setting.value == MASK for setting in simple) and not reveal:
        hints.append("Values are masked until a worker reports which are secret. Use --reveal.")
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
            *(rejection_hints(service, simple) if is_table_in_view else rejection_warnings(service, simple)),
            *unreported_warnings(simple),
            *disconnected_warnings(snapshot, service, simple),
            *(styled(hint, "dim") for hint in hints),
        ],
    )


def _settings_table(
    snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting], *, reveal: bool, is_search: bool
) -> Table:
    """Return the table of `list`. A terminal shows types and descriptions if they fit, or for search results."""
    is_compact = is_terminal()
    overrides = defaultdict[str, list[Override]](list)
    for override in list_overrides(snapshot, scope):
        overrides[top_level_field(override.assignment.key)].append(override)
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
        others = format_overrides(snapshot, scope, s, overrides[top_level_field(s.info.key)], reveal=reveal)
        cells = {
            services: ", ".join(s.services),
            KEY_COLUMN: format_key(snapshot, scope, s.info.key),
            VALUE_COLUMN: style_setting(snapshot, scope, s),
            kind: Span(format_type(s.info), "dim"),
            set_by: format_set_by(snapshot, scope, s, others, is_compact=is_compact),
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
        keys = [other for other in classes_of(snapshot, service).settings if overlap(other, key)]
        in_use = ask_worker(fleet, service, keys or [key])
        settings = masked_settings(snapshot, service, key, in_use=in_use, reveal=reveal)
    # A worker's response settles what it holds, except for a secret, which it never reveals.
    unconfirmed = [s for s in settings if s.info.key not in in_use or in_use[s.info.key].value != s.value]
    notes = [*value_warnings(snapshot, service, unconfirmed), *override_warnings(snapshot, service, unconfirmed)]
    notes += default_warnings(unconfirmed)
    notes += rejection_warnings(service, [s for s in settings if s not in unconfirmed])
    notes += restart_warnings(settings)
    notes += disconnected_warnings(snapshot, service, settings)
    for setting in settings:
        if is_at_or_above(setting.info.key, key):
            value = setting.value if setting.info.key == key else _get_entry(snapshot, service, setting, key, notes)
            text = '""' if value == "" and is_terminal() else to_text(value)
            return Result(value, [text.encode()], notes)  # Bytes are not escaped when redirected.
    rows = []
    for s in settings:
        text = format_setting(snapshot, service, s) if s in unconfirmed else to_text(s.value)
        rows.append((s.info.key, text or '""'))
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
    settings = masked_settings(snapshot, service, *keys, in_use=in_use, reveal=reveal)
    if key and reveal:  # A worker never reveals its secrets.
        in_use = {}
    pushes = _list_layers(snapshot, service, keys[0], reveal=reveal) if key else []
    notes = _find_notes(snapshot, service, keys[0] if key else "")
    data = {
        "values": {s.key: s.value for s in in_use.values()} or {s.info.key: s.value for s in settings},
        "set_by": [{"key": push.key, "value": push.value, **describe_push(push)} for push in pushes],
        "workers": [{"worker": note.worker, "note": str(note)} for note in notes],
        "in_use": list(in_use.values()),
        "outliers": {setting.info.key: setting.outliers for setting in settings},
    }
    if in_use:
        # The table has the worker's own values, so only what it cannot show needs a note.
        remarks = notes_table("NOTE", (note for note in notes if note.kind not in ("hidden", "local")))
        lines = [*_describe_in_use(snapshot, service, in_use.values(), is_whole=not key), remarks]
        return Result(data, lines, list(disconnected_warnings(snapshot, service, settings)))
    is_rejection_in_view = is_terminal() and not is_json() and any(note.kind == "refused" for note in notes)
    return Result(
        data,
        [
            *(Line(f"{s.info.key} = ", style_setting(snapshot, service, s)) for s in settings),
            _layers_table(snapshot, service, pushes, settings),
            notes_table("NOTE", notes, WorkerNames(snapshot.workers(service))),
        ],
        [
            *class_warnings(settings),
            *(() if is_rejection_in_view else rejection_warnings(service, settings)),
            *unreported_warnings(settings),
            *disconnected_warnings(snapshot, service, settings),
        ],
    )


def _list_layers(snapshot: FleetSnapshot, scope: str, key: str, *, reveal: bool) -> list[Assignment]:
    """Return the pushed values at a key in all scopes of a scope's workers, highest precedence first."""
    application, layers = application_of(snapshot, scope), []
    for other in snapshot.scopes(scope):
        for push in without_removed(effective(application.rename(snapshot.pushes.assignments([other])))):
            if sets_value_at(push, key):
                masked = mask_secrets(snapshot, scope, push.key, push.value, is_secret=push.is_secret)
                layers.append(push if reveal else replace(push, value=masked))
    return layers[::-1]


def _find_notes(snapshot: FleetSnapshot, scope: str, key: str) -> list[Note]:
    """Return the notes of a scope's workers that concern a key, or any key if it is empty."""
    notes = []
    for worker in snapshot.workers(scope):
        view = worker_views(snapshot).of(worker)
        if not key:
            notes += [note for note in snapshot.notes(worker) if note.key or note.kind == "refused"]
            continue
        name = view.own_name(key)
        # A rejection of a whole push names no key.
        rejected = {(change.scope, change.epoch) for change in view.rejected_at(name)}
        for note in snapshot.notes(worker):
            if overlap(note.key, name) or (not note.key and (note.scope, note.epoch) in rejected):
                notes.append(note)
        notes += local_notes(worker, view, key)
    return notes


def _describe_in_use(
    snapshot: FleetSnapshot, scope: str, in_use: Collection[InUse], *, is_whole: bool
) -> list[Table | Line]:
    """Return a worker's response as a table, followed by the values that its sources override."""
    rows, overridden = [], []
    for used in in_use:
        text = format_cell(snapshot, scope, used.key, used.value)
        rows.append((used.key, text, Span(format_source(used.source), "dim")))
        for other in used.hides:
            overridden.append(
                styled(f"{used.key} overrides {_format_overridden(snapshot, scope, used.key, other)}", "warning")
            )
    return [Table((KEY_COLUMN, VALUE_COLUMN if is_whole else "VALUE", "FROM"), rows), *overridden]


def _layers_table(
    snapshot: FleetSnapshot, scope: str, pushes: Sequence[Assignment], settings: Sequence[Setting]
) -> Table:
    """Return the table of `explain`: the pushes, and then the defaults."""
    text = partial(format_cell, snapshot, scope)
    columns = [Column("SCOPE", "keep"), KEY_COLUMN, VALUE_COLUMN, Column("BY", "keep"), Column("TIME", "keep")]
    rows: list[list[str | Span]] = [
        [
            Span(push.scope, "active"),
            format_key(snapshot, scope, push.key),
            Span(text(push.key, push.value), "strong"),
            Span(format_user(snapshot, push), "dim"),
            Span(format_time(push.at), "dim"),
            format_reason(push.reason),
        ]
        for push in pushes
    ]
    for setting in settings:
        if not setting.required:
            default = format_setting(snapshot, scope, Setting(setting.info, setting.info.default))
            rows.append(["default", setting.info.key, default, "", "", ""])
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

"""How `list`, `get` and `explain` present a value that workers may not hold."""

from collections.abc import Iterator, Sequence

from tars_settings.cli.display import format_origin, format_value
from tars_settings.fleet.queries import format_source
from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import MASK
from tars_settings.protocol.names import ALL, KeySet, service_of
from tars_settings.protocol.status import is_frozen
from tars_settings.text import list_names, plural

MAX_NAMES = 5


def format_setting(snapshot: FleetSnapshot, scope: str, setting: Setting) -> str:
    """Format a setting's value, or else say why its default is not the value of any worker."""
    if not (setting.source or setting.assignment):
        if _is_local_everywhere(setting):
            return f"set on {plural(setting.set_locally, 'worker')}"
        if setting.required:
            return "required"
        if setting.info.differs:
            return "different"
        if _is_default_unknown(snapshot, scope, setting):
            return MASK if setting.info.secret else "computed"
    return format_value(snapshot, scope, setting.info.key, setting.value)


def format_set_by(setting: Setting) -> str:
    """Format the source of a setting's value, followed by the workers that do not use that value."""
    if setting.source:
        return format_source(setting.source)
    rejected = f"rejected by {_share(setting.refused, setting)}" if setting.refused else ""
    if not setting.assignment and _is_local_everywhere(setting):
        return "; ".join(filter(None, (", ".join(setting.local_sources) or "local configuration", rejected)))
    verb = "overridden" if setting.assignment and not isinstance(setting.value, dict) else "set"
    origin = "" if setting.required and not setting.assignment else format_origin(setting.assignment)
    local = f"{verb} on {_share(setting.set_locally, setting)}" if setting.set_locally else ""
    return "; ".join(filter(None, (origin, local, rejected)))


def rejection_warnings(scope: str, settings: Sequence[Setting]) -> Iterator[str]:
    """Yield a warning for each setting whose latest change is rejected by workers."""
    for setting in settings:
        if setting.refused:
            key = setting.info.key
            yield (
                f"The latest change to {key} is rejected by {_share(setting.refused, setting)}. "
                f"For the reason, run: tars-settings status{'' if scope == ALL else f' {scope}'}"
            )


def unreported_warnings(settings: Sequence[Setting]) -> Iterator[str]:
    """Yield a warning if a default is shown although some workers do not report whether they use it."""
    if count := max((s.unreported for s in settings if not (s.assignment or s.source)), default=0):
        yield f"Local values are unknown for {plural(count, 'worker')} (an older version, or too many to report)."


def disconnected_warnings(snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting]) -> Iterator[str]:
    """Yield a warning if frozen workers, or the worker that *scope* names, may not hold the printed values."""
    workers = snapshot.workers(scope)
    if frozen := [worker.name for worker in workers if is_frozen(worker.status)]:
        yield f"Frozen by TARS_SETTINGS_FOLLOW, and may hold other values: {list_names(frozen, MAX_NAMES)}."
    elif any(s.assignment for s in settings) and _is_worker(snapshot, scope) and not any(w.is_online for w in workers):
        yield f"{scope} is offline, and may hold other values than those pushed to it."
    elif any(w.name == scope and w.is_online and not snapshot.is_up_to_date(w) for w in workers):
        yield f"{scope} has not acknowledged the latest push, and may hold other values."


def value_warnings(snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting]) -> Iterator[str]:
    """Yield the reasons why workers may not hold the values that are printed for these settings."""
    for setting in (setting for setting in settings if not setting.source):
        key = setting.info.key
        if setting.set_locally:
            sources = f" ({', '.join(setting.local_sources)})" if setting.local_sources else ""
            shown = "the pushed value" if setting.assignment else "no value" if setting.required else "the default"
            yield (
                f"{key} is set locally on {_share(setting.set_locally, setting)}{sources}, and the fleet has {shown}."
                + ("" if _is_worker(snapshot, scope) else f" To query a worker, use {service_of(scope)}@WORKER.")
            )
        elif not setting.assignment and setting.required:
            yield f"{key} is required, and no value is pushed to {scope}."
        elif not setting.assignment and _is_default_unknown(snapshot, scope, setting):
            reason = "it is secret" if setting.info.secret else "each worker computes it"
            yield f"The default of {key} is not published, because {reason}."
    yield from rejection_warnings(scope, settings)


def default_warnings(snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting]) -> Iterator[str]:
    """Yield the reasons why it is not known whether any worker uses the defaults among these settings."""
    defaults = KeySet(s.info.key for s in settings if not (s.assignment or s.source))
    scopes = list(dict.fromkeys(value.scope for value in snapshot.overrides(scope) if defaults.overlaps(value.key)))
    if scopes:
        yield f"The default is overridden for {list_names(scopes, MAX_NAMES)}."
    if any(not (s.assignment or s.source or s.workers or s.required) for s in settings):
        yield "This is the default. No worker is online to report whether it has a local value."
    yield from unreported_warnings(settings)


def _is_local_everywhere(setting: Setting) -> bool:
    return setting.set_locally >= max(setting.workers, 1)


def _is_default_unknown(snapshot: FleetSnapshot, scope: str, setting: Setting) -> bool:
    if setting.info.secret and setting.info.nullable:
        return False  # Workers omit every secret default, and this one is nearly always None.
    return snapshot.report(service_of(scope)).omits_default(setting.info.key)


def _is_worker(snapshot: FleetSnapshot, scope: str) -> bool:
    return any(worker.name == scope for worker in snapshot.workers(scope))


def _share(count: int, setting: Setting) -> str:
    return plural(count, "worker") if count >= setting.workers else f"{count:,} of {plural(setting.workers, 'worker')}"

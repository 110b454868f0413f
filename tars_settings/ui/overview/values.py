"""The settings that differ between the workers of a service, and the value that each cohort holds.

A value is shown only for workers whose own status confirms it. For the others, the reason takes its place.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from typing import Any, Literal

from msgspec import Struct

from tars_settings.fleet.snapshot.settings import Setting, build_settings
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.usage import add_usage
from tars_settings.mask import mask_value
from tars_settings.protocol.merge import Assignment, effective
from tars_settings.protocol.names import KeySet, overlap
from tars_settings.protocol.temporary import ends_at
from tars_settings.schema.model import SettingInfo, parse_setting_infos
from tars_settings.schema.parsing import write_text
from tars_settings.text import to_text
from tars_settings.ui.overview.cohorts import Cohort

MAX_TEXT_LENGTH = 200

Source = Literal["shared", "override", "temporary"]
Obstacle = Literal["offline", "pending", "rejected", "local", "restart", "old version", "undefined", "unreported"]


class Held(Struct, frozen=True):
    """What a worker holds for a setting."""

    kind: Source | Obstacle
    """Where the value comes from, or else why the worker's value is unknown."""
    text: str = ""
    """The masked value. Empty if it is unknown."""


def format_value(snapshot: FleetSnapshot, service: str, key: str, value: Any, is_secret: bool = False) -> str:
    """Return a masked value as one short line."""
    masked = mask_value(snapshot.mask(service, {key: value})[key], is_secret)
    text = (write_text(snapshot.schema(service), key, masked) if isinstance(masked, str) else "") or to_text(masked)
    text = " ".join(text.splitlines()) or '""'
    return text if len(text) <= MAX_TEXT_LENGTH else f"{text[:MAX_TEXT_LENGTH]}…"


def format_assignment(snapshot: FleetSnapshot, service: str, value: Assignment) -> str:
    """Return `key = value` with secrets masked, or `key reset`."""
    if value.is_unset:
        return f"{value.key} reset"
    return f"{value.key} = {format_value(snapshot, service, value.key, value.value, value.is_secret)}"


def find_differing(snapshot: FleetSnapshot, service: str, cohorts: Sequence[Cohort]) -> dict[str, dict[int, Held]]:
    """Return the settings that differ or that a cohort has not applied, with the values by `Cohort.configuration`."""
    report = snapshot.report(service)
    cohorts = list({cohort.configuration: cohort for cohort in cohorts}.values())

    @cache
    def infos_of(hashes: tuple[str, ...]) -> dict[str, SettingInfo]:
        """Return the settings of one version of the application, with its own defaults."""
        worker = next(cohort.first for cohort in cohorts if cohort.first.status.schemas == hashes)
        messages = snapshot.reports.schemas_used_by(worker)
        return {info.key: info for message in messages for info in parse_setting_infos(message)} or report.settings

    versions = [infos_of(hashes) for hashes in {cohort.first.status.schemas for cohort in cohorts}]
    candidates = KeySet(_find_candidates(cohorts, versions))
    keys = [key for key in report.settings if candidates.overlaps(key)]
    held: dict[str, dict[int, Held]] = {key: {} for key in keys}
    variants: dict[str, set[object]] = {key: set() for key in keys}
    for cohort in cohorts if keys else ():
        worker, current = cohort.first, effective(cohort.assignments)
        infos = infos_of(worker.status.schemas)
        built = build_settings(
            service, {key: infos[key] for key in keys if key in infos}, current, {"": report.schemas}
        )
        relevant = [*current, *(value for value in cohort.assignments if value.is_ended)]
        settings = {setting.info.key: setting for setting in add_usage(built, relevant, [worker], report)}
        is_synced = snapshot.is_up_to_date(worker)
        for key in keys:
            setting = settings.get(key) if key in infos else None
            obstacle = _find_obstacle(cohort, setting, is_synced)
            configured = _describe(snapshot, service, setting) if setting else Held("undefined")
            held[key][cohort.configuration] = Held(obstacle) if obstacle else configured
            # Workers that are offline or syncing add no column, so that columns do not come and go with each push.
            variants[key].add("local" if obstacle == "local" else _identify(configured, setting))
            if obstacle in ("rejected", "restart", "old version"):
                variants[key].add(obstacle)
    return {key: held[key] for key in keys if len(variants[key]) > 1}


def _find_candidates(cohorts: Sequence[Cohort], versions: Sequence[Mapping[str, SettingInfo]]) -> Iterable[str]:
    """Yield the keys that can differ, so that the hundreds of others need not be computed for each cohort."""
    local = []
    for cohort in cohorts:
        status = cohort.first.status
        yield from (value.key for value in cohort.assignments if "@" in value.scope)
        yield from (note.key for note, _ in cohort.advice if note.key)
        yield from (a.key for r in status.refused for a in cohort.assignments if r.covers(a.scope, a.epoch, a.key))
        if cohort.first.is_online:
            local.append({key for group in status.local or () for key in group.keys})
    if local:
        yield from set.union(*local) - set.intersection(*local)
    for infos in versions[1:]:
        yield from (key for key in infos.keys() & versions[0] if infos[key].default != versions[0][key].default)


def _find_obstacle(cohort: Cohort, setting: Setting | None, is_synced: bool) -> Obstacle | None:
    """Return why a cohort's workers are not known to hold the fleet's value of a setting."""
    if not cohort.first.is_online:
        return "offline"
    if setting is None:
        return "undefined"
    status, value = cohort.first.status, setting.assignment
    kinds = {note.kind for note, _ in cohort.advice if not note.key or overlap(note.key, setting.info.key)}
    has_expired = bool(value and value.for_s and status.at >= ends_at(value))  # By the worker's clock.
    obstacles: dict[Obstacle, object] = {
        "pending": not is_synced or has_expired or kinds & {"old key", "catching up"},
        "local": setting.set_locally,
        "rejected": setting.refused,
        "restart": "restart" in kinds,
        "old version": "old version" in kinds,
        "unreported": not setting.workers or (setting.unreported and not value),
    }
    return next((obstacle for obstacle, applies in obstacles.items() if applies), None)


def _describe(snapshot: FleetSnapshot, service: str, setting: Setting) -> Held:
    key, value, report = setting.info.key, setting.assignment, snapshot.report(service)
    if not value and (setting.required or report.omits_default(key)):
        return Held("shared", "not set" if setting.required else "default")
    text = format_value(snapshot, service, key, setting.value, bool(value and value.is_secret))
    return Held(
        "temporary" if value and value.for_s else "override" if value and "@" in value.scope else "shared", text
    )


def _identify(configured: Held, setting: Setting | None) -> object:
    """Return what tells two values apart. Masked or truncated texts can be equal, so an override always differs."""
    scope = setting.assignment.scope if setting and setting.assignment else ""
    return configured.text, scope if "@" in scope else ""

"""The settings that differ between the workers of a service, and the value that each cohort holds.

A value is shown only for workers whose own status confirms it. For the others, the reason takes its place.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Literal

from msgspec import Struct

from tars_settings.fleet.snapshot import FleetSnapshot, Holding, Obstacle, WorkerView, format_line, mask_secrets
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import ALL
from tars_settings.ui.overview.cohorts import Cohort

Source = Literal["shared", "override", "temporary"]


class Held(Struct, frozen=True):
    """What a worker holds for a setting."""

    kind: Source | Obstacle
    """Where the value comes from, or else why the worker's value is unknown."""
    text: str = ""
    """The masked value. Empty if it is unknown."""


def format_masked(snapshot: FleetSnapshot, service: str, key: str, value: Any, *, is_secret: bool) -> str:
    """Return a value as one short line, with its secrets masked."""
    return format_line(snapshot, service, key, mask_secrets(snapshot, service, key, value, is_secret=is_secret))


def format_assignment(snapshot: FleetSnapshot, service: str, value: Assignment) -> str:
    """Return `key = value` with secrets masked, or `key reset`."""
    if value.is_unset:
        return f"{value.key} reset"
    return f"{value.key} = {format_masked(snapshot, service, value.key, value.value, is_secret=value.is_secret)}"


def find_differing(
    snapshot: FleetSnapshot, service: str, cohorts: Sequence[Cohort]
) -> dict[str, dict[WorkerView, Held]]:
    """Return the settings that differ or that a cohort has not applied, with what each kind of worker holds."""
    views = list(dict.fromkeys(cohort.view for cohort in cohorts))
    candidates = set(_find_candidates(snapshot, service, views))
    columns = {}
    for key in filter(candidates.__contains__, snapshot.report(service).settings):
        column, variants = {}, set[object]()
        for view in views:
            holding = view.holding(view.own_name(key))
            obstacle, configured = holding.obstacle, _describe(snapshot, view, holding)
            column[view] = Held(obstacle) if obstacle else configured
            # Workers that are offline or syncing add no column, so that columns do not come and go with each push.
            variants.add("local" if obstacle == "local" else _identify(configured, holding))
            if obstacle in ("rejected", "restart", "old version"):
                variants.add(obstacle)
        if len(variants) > 1:
            columns[key] = column
    return columns


def _find_candidates(snapshot: FleetSnapshot, service: str, views: Sequence[WorkerView]) -> Iterator[str]:
    """Yield the keys that can differ, so that the hundreds of others need not be computed for each kind of worker."""
    for view in views:
        yield from view.find_overridden_settings((ALL, service))
    samples = {view.report_id: view for view in views if view.is_online}.values()
    for key in set().union(*(view.find_reported_settings() for view in samples)):
        if not all(view.holding(key).local_source is not None for view in samples):
            yield key
    if len({view.application for view in views if view.application.is_known}) > 1:
        for setting in snapshot.settings(service):
            # A setting that some workers have renamed can have a value that only they read.
            if any(it.reason == "default" or (it.reason == "undefined" and it.sources) for it in setting.outliers):
                yield setting.info.key


def _describe(snapshot: FleetSnapshot, view: WorkerView, holding: Holding) -> Held:
    """Return the value that the pushes and its defaults give to a worker."""
    key, classes = holding.key, view.application.classes
    if key not in classes.settings:
        return Held("undefined")
    value = holding.setting.assignment
    if not value and classes.is_required(key):
        return Held("shared", "not set")
    if not value and holding.is_default_unknown:
        return Held("shared", "default")
    is_secret = any(origin.is_secret for origin in holding.origins)
    text = format_masked(snapshot, view.service, key, holding.setting.value, is_secret=is_secret)
    if value and value.for_s:
        return Held("temporary", text)
    return Held("override" if any("@" in origin.scope for origin in holding.origins) else "shared", text)


def _identify(configured: Held, holding: Holding) -> object:
    """Return what tells two values apart. Masked or truncated texts can be equal, so an override always differs."""
    return configured.text, frozenset(origin.scope for origin in holding.origins if "@" in origin.scope)

"""Validating the fleet's values against a settings class on a host that is not a worker, such as a CI runner."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.status import Refusal
from tars_settings.settings.fields import fields_of
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.validation.attempt import S
from tars_settings.settings.validation.snapshot import select


class DryRun(NamedTuple):
    """The outcome that the fleet's values would have on a worker."""

    refused: Sequence[Refusal]
    unknown: Sequence[str]
    """Keys that the class does not define, or never accepts from the fleet."""
    missing: Sequence[str]
    """Required settings that have no value. If there are any, pydantic does not run the model validators."""


def dry_run(model: type[S], local: LocalValues, assignments: Sequence[Assignment]) -> DryRun:
    """Validate the fleet's values against a class. Local values are used only for required settings."""
    required = {name for f in fields_of(model).values() if f.info and f.info.is_required() for name in f.inputs}
    values = {name: value for name, value in local.values.items() if name in required}
    snapshot, missing = select(model, replace(local, values=values, above={}), assignments)
    return DryRun(snapshot.refused, (*snapshot.unknown, *snapshot.hidden), missing)

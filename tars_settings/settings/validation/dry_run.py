"""The fleet's values in a settings class, on a computer that is not a worker, such as one of CI."""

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
    """What would become of the fleet's values."""

    refused: Sequence[Refusal]
    unknown: Sequence[str]
    """Keys that the class does not have, or never takes from the fleet."""
    missing: Sequence[str]
    """Required settings without a value. Then pydantic does not reach the validators of the whole class."""


def dry_run(model: type[S], local: LocalValues, assignments: Sequence[Assignment]) -> DryRun:
    """Validate the fleet's values with a class. Those of this process are used only for required settings."""
    required = {name for f in fields_of(model).values() if f.info and f.info.is_required() for name in f.inputs}
    values = {name: value for name, value in local.values.items() if name in required}
    snapshot, missing = select(model, replace(local, values=values, above={}), assignments)
    return DryRun(snapshot.refused, (*snapshot.unknown, *snapshot.hidden), missing)

"""The parts of a change that only the final push of a rollout would make, so that no canary runs them.

A stage is a push to a group, whose dicts and models are merged with the service's at every depth. The final push
replaces the service's instead. So a canary keeps whatever the new value omits, and it keeps the old order of the
entries, with new entries last.
"""

from collections.abc import Iterator, Mapping
from enum import Enum, auto
from typing import Any

from msgspec import UNSET

from tars_settings.fleet.push.cautions import Caution
from tars_settings.fleet.snapshot.desired_state import is_same
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import look_up, overlay, put
from tars_settings.protocol.names import quote_name
from tars_settings.schema.encoding import encode_value
from tars_settings.schema.model import Schema


class _Gap(Enum):
    """How a canary's value differs from the one after the final push."""

    ENTRY = auto()
    ORDER = auto()


def find_untestable(snapshot: FleetSnapshot, service: str, values: Mapping[str, Any]) -> tuple[Caution, ...]:
    """Return a caution for each way in which the canaries would not hold what the final push of *values* gives."""
    names = snapshot.current_names(service, values)
    new: dict[str, Any] = {}
    for key, value in values.items():
        put(new, names.get(key, key), encode_value(key, value))
    staged = overlay(snapshot.values(service), new)
    final = overlay(snapshot.inherited(service), new)

    schema, masked = snapshot.schema(service), snapshot.mask(service, staged)
    labels: dict[_Gap, list[str]] = {gap: [] for gap in _Gap}
    for key in values:
        name = names.get(key, key)
        for gap, place in _find_gaps(schema, name, look_up(staged, name), look_up(final, name)):
            # If a whole dict is secret, the names of its entries are too.
            is_secret = place != name and look_up(masked, place) is UNSET
            labels[gap].append(f"a part of {name}" if is_secret else place)

    cautions = []
    if kept := ", ".join(dict.fromkeys(labels[_Gap.ENTRY])):
        text = f"The canary stages keep {kept}: only the final push removes entries and fields."
        cautions.append(Caution(text, "Roll out the rest, and make the removal without canaries."))
    if reordered := ", ".join(dict.fromkeys(labels[_Gap.ORDER])):
        text = (
            f"The canary stages keep the order of {reordered}, with new entries last: only the final push changes it."
        )
        cautions.append(Caution(text, "Roll out the entries in that order, and reorder them without canaries."))
    return tuple(cautions)


def _find_gaps(schema: Schema, key: str, staged: Any, final: Any) -> Iterator[tuple[_Gap, str]]:
    """Yield each difference between the two values of a key, with the key of the entry or dict that differs."""
    if not (isinstance(staged, dict) and isinstance(final, dict)):
        return
    # A model's fields have the order of its class, and an omitted field has its default.
    is_model = any(part.has_fields for part in schema.find(key))
    if not is_model and [name for name in staged if name in final] != [name for name in final if name in staged]:
        yield _Gap.ORDER, key
    for name, value in staged.items():
        entry_key = f"{key}.{quote_name(name)}"
        if name in final:
            yield from _find_gaps(schema, entry_key, value, final[name])
        elif not (is_model and _is_default(schema, entry_key, value)):
            yield _Gap.ENTRY, entry_key


def _is_default(schema: Schema, key: str, value: Any) -> bool:
    parts = schema.find(key)
    return bool(parts) and all(is_same(part.default, value) for part in parts)

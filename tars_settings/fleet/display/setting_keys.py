"""Keys as people type them: `limits.gpt-4.1`, which is stored as `limits.gpt-4%2E1`."""

from collections.abc import Iterable

from msgspec.structs import replace

from tars_settings.fleet.display.differences import Difference
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot


def format_key(snapshot: FleetSnapshot, scope: str, key: str) -> str:
    """Return a key without escaped dots, unless a command would then read it as another key."""
    typed = key.replace("%2E", ".")
    if typed != key and snapshot.find_keys(scope, [typed])[typed] == key:
        return typed
    return key


def with_typed_labels(snapshot: FleetSnapshot, scope: str, differences: Iterable[Difference]) -> tuple[Difference, ...]:
    """Return differences whose labels start with their key as it is typed."""
    result = []
    for difference in differences:
        label = format_key(snapshot, scope, difference.key) + difference.label.removeprefix(difference.key)
        result.append(replace(difference, label=label))
    return tuple(result)

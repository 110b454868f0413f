"""Client generators accept the OpenAPI document."""

from collections.abc import Iterator
from typing import Any

from tars_settings.ui.api.openapi import describe_routes


def find_arrays(part: Any) -> Iterator[dict[str, Any]]:
    if isinstance(part, dict):
        if part.get("type") == "array":
            yield part
        part = list(part.values())
    if isinstance(part, list):
        for inner in part:
            yield from find_arrays(inner)


def test_every_array_has_a_schema_for_its_items() -> None:
    arrays = list(find_arrays(describe_routes()))
    assert arrays
    assert [array for array in arrays if not isinstance(array.get("items"), dict)] == []

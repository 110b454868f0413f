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


def test_an_error_of_a_push_does_not_promise_that_nothing_has_changed() -> None:
    """If the link stalls once the push has passed it, the server answers 503 while workers run the new values."""
    error = describe_routes()["paths"]["/api/push"]["post"]["responses"]["default"]
    assert "After status 503, a push may still be in effect" in error["description"]


def test_the_places_of_entries_are_internal() -> None:
    schemas = describe_routes()["components"]["schemas"]
    assert "places" not in schemas["Assignment"]["properties"]
    assert "Place" not in schemas

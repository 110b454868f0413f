"""Finding the fields inside a worker's local value, such as a variable that holds JSON, that a release stops reading.

pydantic drops such a field without an error, so a simulated startup does not show the loss.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from tars_settings.protocol.query import LocalInput
from tars_settings.schema.model import OPEN_FORMAT, Schema, options_of, schemas_below, schemas_of_item


class LostField(NamedTuple):
    """A name that the running type declares, and the release's type does not."""

    name: str
    is_certain: bool
    """False if the application's own code gets the value first, and may still read the name."""


def decode(local: LocalInput) -> Any:
    """Return a local value, or the list or object in it if it is a variable that holds JSON."""
    if not local.variable or not isinstance(local.value, str):
        return local.value
    try:
        return json.loads(local.value)
    except ValueError, RecursionError:
        return local.value


def find_lost_fields(
    old: Sequence[Schema], new: Sequence[Schema], value: Any, is_certain: bool = True
) -> Iterator[LostField]:
    """Yield the fields, at any depth of a JSON value, that one of the *old* types reads, but none of the *new* ones."""
    old_options = _flatten(old)
    new_options = _flatten(new)
    if any(part.parser or part.format == OPEN_FORMAT for part in (*new, *new_options)):
        is_certain = False
    if isinstance(value, list):
        for position, item in enumerate(value):
            if new_items := schemas_of_item(new_options, position):
                yield from find_lost_fields(schemas_of_item(old_options, position), new_items, item, is_certain)
    elif isinstance(value, dict):
        for name, inner in value.items():
            old_readers = _find_readers(old_options, name)
            new_readers = _find_readers(new_options, name)
            if new_readers:
                yield from find_lost_fields(old_readers, new_readers, inner, is_certain)
            elif old_readers:
                yield LostField(name, is_certain)


def can_lose_fields(old: Sequence[Schema], new: Sequence[Schema]) -> bool:
    """Return whether `find_lost_fields` would find a field in some value of the *old* types."""
    return any(any(find_lost_fields(old, new, example)) for example in _iter_examples(old))


def _iter_examples(parts: Sequence[Schema]) -> Iterator[Any]:
    """Yield JSON values that together have every field of the types, at any depth."""
    yield None
    for option in _flatten(parts):
        for own_name, part in option.properties.items():
            for inner in _iter_examples([part]):
                yield dict.fromkeys(part.names or [own_name], inner)
        if isinstance(option.additional_properties, Schema):
            for inner in _iter_examples([option.additional_properties]):
                yield {"": inner}
        for position, item in enumerate((*option.prefix_items, option.items or Schema())):
            if item != Schema():
                for inner in _iter_examples([item]):
                    yield [*[None] * position, inner]


def _flatten(parts: Sequence[Schema]) -> list[Schema]:
    # Twice, because a member of a union can be a union, as in an optional tagged one.
    return options_of(options_of(parts))


def _find_readers(options: Sequence[Schema], name: str) -> list[Schema]:
    """Return the types of the fields and dict entries that read a name."""
    readers = []
    # By default, pydantic-settings ignores the case of the names in a variable.
    for spelling in {name, name.lower()}:
        readers += schemas_below(options, spelling)
        for option in options:
            readers += [part for part in option.properties.values() if spelling in part.names]
    return readers

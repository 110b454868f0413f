"""Finding the fields in a list, tuple or set that no model defines. Workers report such fields only outside lists.

A field is unknown only if none of the types that its object can have may read it. Where the schema cannot tell, as for
custom parsing or the inner levels of a recursive model, nothing is unknown.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from tars_settings.limits import MAX_OPTIONS
from tars_settings.schema.model import OPEN_FORMAT, Schema, schemas_of_item


class UnknownField(NamedTuple):
    """A name that no model reads. Both the name and the path are user input, and can be secret."""

    path: tuple[str | int, ...]
    """The names and list positions that lead to its object."""
    name: str
    known: tuple[str, ...]
    """The names and aliases of the fields that the object can have."""


def find_unknown_fields(
    parts: Sequence[Schema], value: Any, path: tuple[str | int, ...] = ()
) -> Iterator[UnknownField]:
    """Yield the unknown fields in the lists of a JSON value, which can have the type of any of *parts*."""
    if not isinstance(value, list | dict):
        return
    options = list(_flatten_unions(parts))
    if len(options) > MAX_OPTIONS or any(option.parser or option.is_any for option in options):
        return
    if isinstance(value, dict):
        yield from _find_in_object([option for option in options if option.type == "object"], value, path)
        return
    for position, item in enumerate(value):
        yield from find_unknown_fields(schemas_of_item(options, position), item, (*path, position))


def _find_in_object(
    options: Sequence[Schema], value: dict[str, Any], path: tuple[str | int, ...]
) -> Iterator[UnknownField]:
    is_in_list = any(isinstance(step, int) for step in path)
    is_accepted = any(option.additional_properties for option in options)  # Otherwise, validation names the field.
    for name, inner in value.items():
        parts = _find_readers(options, name)
        if parts:
            yield from find_unknown_fields(parts, inner, (*path, name))
        elif is_in_list and is_accepted:
            yield UnknownField(path, name, _list_names(options))


def _flatten_unions(parts: Sequence[Schema]) -> Iterator[Schema]:
    """Yield the members of nested unions, such as an optional tagged one. A union with a parser stays whole."""
    for part in parts:
        members = part.any_of or part.one_of
        if members and not part.parser:
            yield from _flatten_unions(members)
        else:
            yield part


def _find_readers(options: Sequence[Schema], name: str) -> list[Schema]:
    """Return the schemas of all fields and dict entries that may read a name."""
    parts = []
    for option in options:
        readers = [part for part in option.properties.values() if name in part.names]
        if own := option.below(name):
            readers.append(own)
        if not readers and option.format == OPEN_FORMAT:
            readers.append(Schema())
        parts += readers
    return parts


def _list_names(options: Sequence[Schema]) -> tuple[str, ...]:
    names: list[str] = []
    for option in options:
        for name, part in option.properties.items():
            names += [name, *part.names]
    return tuple(names)

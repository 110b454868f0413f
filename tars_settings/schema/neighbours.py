"""What a name means beside other classes. A push to a key changes every class that has the key.

- A name that only some of those classes read, such as one class's variable, must not be replaced by the key.
- A key sets separate settings if no variable sets them all. With such a variable, the classes share it on purpose.

Only classes that run in one process are compared, because any other two may be releases of one class.
"""

from collections.abc import Sequence
from enum import Enum, auto
from functools import cached_property
from itertools import product
from typing import NamedTuple

from tars_settings.protocol.names import top_level_field
from tars_settings.schema.aliases import find_field_names, find_names
from tars_settings.schema.lookup import NameIndex, fold_name, index_names
from tars_settings.schema.model import Schema


class _Match(Enum):
    """What a name is to a class."""

    PATH = auto()
    """A path of field names and aliases, exactly as declared."""
    VARIABLE = auto()
    SPELLING = auto()
    """Another spelling of a path or variable."""
    NONE = auto()


class Overreach(NamedTuple):
    """The key for a name, if that key also changes a setting which is not read under the name."""

    key: str
    own_key: str = ""
    """The key for the named setting alone, such as `REPORTS_DB.host`, if it has one."""


class Reader:
    """The names that one class reads, or those of several classes together."""

    def __init__(self, schemas: Sequence[Schema]) -> None:
        # Omit schemas without fields. Like a dict, they accept any key.
        self._schemas = [schema for schema in schemas if schema.properties]

    @cached_property
    def _index(self) -> NameIndex:
        return index_names(self._schemas)

    def has_key(self, key: str) -> bool:
        """Return whether a push to a key reaches the reader, also through an alias."""
        return any(find_names(schema, key) for schema in self._schemas)

    def find_keys(self, name: str) -> set[str]:
        """Return the keys that a name can stand for."""
        return self._index.by_path.get(name) or self._index.by_spelling.get(fold_name(name), set())

    def match(self, name: str, key: str) -> _Match:
        """Return what *name* is to the setting that a push to *key* changes."""
        keys = self.find_keys(name) & self._index.by_path.get(key, set())
        if not keys:
            return _Match.NONE
        if name in self._index.by_path:
            return _Match.PATH
        if any(_is_variable(schema, name, keys) for schema in self._schemas):
            return _Match.VARIABLE
        return _Match.SPELLING


def reaches_other_class(classes: Sequence[Reader], name: str, key: str) -> bool:
    """Return whether *key* reaches classes of one process to which *name* means different things."""
    return len(_list_matches(classes, name, key)) > 1


def reaches_other_service(services: Sequence[Reader], name: str, key: str) -> bool:
    """Return whether *key*, if pushed to `_all`, reaches a service that does not know *name*."""
    matches = _list_matches(services, name, key)
    # An exact alias is pushed under its own name, and so reaches only the services that declare it.
    return _Match.NONE in matches and _Match.PATH not in matches


def find_fallback_overreach(classes: Sequence[Schema], key: str) -> Overreach | None:
    """Return the shared key, if *key* starts with one class's variable that is another's `fallback_name`."""
    first, dot, rest = key.partition(".")
    fields = {schema.properties[first].common for schema in classes if first in schema.properties}
    for schema, field in product(classes, sorted(fields)):
        if field in schema.properties and schema.properties[field].fallback_name == first:
            return Overreach(field + dot + rest)
    return None


def find_separate_settings(classes: Sequence[Schema], key: str) -> list[str]:
    """Return names such as `ORDERS_DB.host` for the settings that a key sets. Empty if they count as one setting."""
    first, dot, rest = key.partition(".")
    variables_by_class = []
    for schema in classes:
        if schema.properties and find_names(schema, key) and (variables := _find_variables(schema, first)):
            variables_by_class.append(variables)
    if not variables_by_class or set.intersection(*map(set, variables_by_class)):
        return []
    return sorted({variables[0] + dot + rest for variables in variables_by_class})


def _list_matches(readers: Sequence[Reader], name: str, key: str) -> set[_Match]:
    return {reader.match(name, key) for reader in readers if reader.has_key(key)}


def _is_variable(schema: Schema, name: str, keys: set[str]) -> bool:
    """Return whether a name is the variable of one of the keys, or starts with that of its section, as `DB.host`."""
    fold = str if schema.env and schema.env.case_sensitive else str.lower
    variable, dot, _ = name.partition(".")
    for key in keys:
        for part in schema.find(top_level_field(key) if dot else key):
            if fold(variable) in map(fold, (part.variable, *part.variables)):
                return True
    return False


def _find_variables(schema: Schema, name: str) -> tuple[str, ...]:
    """Return the variables of the top-level field that has a name or alias, the preferred one first."""
    field = find_field_names([schema], name)[0]
    # A shared name has no variable. The class lists the field again, under its own name.
    for own_name, part in schema.properties.items():
        if part.common == field and own_name != field:
            return part.variables or (own_name,)
    if field not in schema.properties:
        return ()
    part = schema.properties[field]
    if part.common:
        # The field's variable is its own name, as in a case-sensitive class without a prefix.
        return part.variables or (field,)
    return part.variables or ((part.variable,) if part.variable else ())

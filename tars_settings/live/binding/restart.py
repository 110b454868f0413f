"""Finding the restart-only settings whose values have changed since the application read them."""

from collections.abc import Iterator, Mapping, Sequence, Set
from typing import Any, NamedTuple

from pydantic import RootModel

from tars_settings.live.change import field_values
from tars_settings.protocol.names import join_names
from tars_settings.schema.model import Schema
from tars_settings.settings.fields import needs_restart
from tars_settings.settings.model import Settings
from tars_settings.settings.state.object_tree import MISSING, AttributePath, are_equal


class _Declaration(NamedTuple):
    """What the schema says about one value."""

    schemas: Sequence[Schema]
    """Several if the parent is a union, and none if the schema does not describe the value."""
    is_restart_only: bool
    is_field: bool
    """False for a dict's entry or an extra field."""

    def options(self) -> list[Schema]:
        """Return the types that the value can have."""
        options: list[Schema] = []
        for schema in self.schemas:
            options += schema.options
        return options


def pending_restart(schema: Schema, old: Settings, new: Settings) -> list[str]:
    """Return the restart-only keys that differ between two objects. A dict is reported as a whole.

    A value that the schema does not describe, such as a dict entry or an extra field, has the flag of its parent.
    Values that the application has assigned are omitted, because a restart would not change them.
    """
    root = _Declaration(schemas=[schema], is_restart_only=bool(needs_restart(type(new))), is_field=True)
    keys = []
    for path in _iter_changed_paths(root, old, new, path=(), assigned=new.__provenance__.pinned):
        field_name, *rest = path
        # Report the key that operators see. If two classes read the same field name from different environment
        # variables, operators see one key per variable, and `common` holds the shared field name.
        aliases = [name for name, part in schema.properties.items() if part.common == field_name]
        for name in aliases or [field_name]:
            keys.append(join_names((name, *rest)))
    return list(dict.fromkeys(keys))


def _iter_changed_paths(
    declared: _Declaration, old: Any, new: Any, *, path: AttributePath, assigned: Set[AttributePath]
) -> Iterator[AttributePath]:
    """Yield the paths, at or below *path*, of the restart-only values that differ. A path can come more than once."""
    if path in assigned or old is new:
        return
    old_children = _find_children(old)
    new_children = _find_children(new)
    # Compare a value as a whole if its type has changed, because two classes can have equal fields. Never do so for the
    # settings object itself (the empty path), which has no key to report.
    has_other_type = bool(path) and type(old) is not type(new)
    is_leaf = old_children is None or new_children is None or has_other_type
    if is_leaf and declared.is_restart_only:
        if not are_equal(old, new):
            yield path
        return

    # Suppose that an optional model `db` changes from None to a value. Even if `db` itself needs no restart, its field
    # `db.port` may. So treat None as a model without fields, and go on to compare the fields.
    old_children = old_children or {}
    new_children = new_children or {}
    options = declared.options()
    for name in {**old_children, **new_children}:
        child = _declaration_of(name, options, is_parent_restart_only=declared.is_restart_only)
        old_child = old_children.get(name, MISSING)
        new_child = new_children.get(name, MISSING)
        for changed_path in _iter_changed_paths(child, old_child, new_child, path=(*path, name), assigned=assigned):
            if child.is_field:
                yield changed_path
            elif path:
                # The changed value is inside a dict. Report the whole dict rather than the entry, because a validator
                # can rename entries, and the operator would not recognise the new name.
                yield path
            else:
                # This is an undeclared top-level field (`extra="allow"`). No dict encloses it, so report its name.
                yield (name,)


def _declaration_of(name: str, options: Sequence[Schema], *, is_parent_restart_only: bool) -> _Declaration:
    """Return what the schema says about a child, given the types that its parent can have."""
    fields = [option.properties[name] for option in options if name in option.properties]
    if fields:
        return _Declaration(schemas=fields, is_restart_only=any(field.restart for field in fields), is_field=True)
    entries = [option.additional_properties for option in options if isinstance(option.additional_properties, Schema)]
    is_restart_only = is_parent_restart_only or any(entry.restart for entry in entries)
    return _Declaration(schemas=entries, is_restart_only=is_restart_only, is_field=False)


def _find_children(value: Any) -> Mapping[Any, Any] | None:
    """Return the fields or entries of a value. None if it can have neither, as for a list."""
    if isinstance(value, RootModel):
        return _find_children(value.root)
    fields = field_values(value)
    if fields is None and isinstance(value, Mapping):
        return value
    return fields

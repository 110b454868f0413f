"""The pushes as a set of settings classes reads them: under the names of those classes, and grouped by field."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property

from msgspec.structs import replace

from tars_settings.fleet.history.known_pushes import Journals
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import KeySet, top_level_field
from tars_settings.schema.aliases import find_own_name, rename_fields
from tars_settings.schema.model import SettingInfo
from tars_settings.schema.shared_names import SharedNames


class ClassSet:
    """The classes that some workers run. A class that has renamed a field still reads pushes to the old name."""

    def __init__(self, classes: ScopeSchema, pushes: Journals, *, is_known: bool = True) -> None:
        self.classes = classes
        self.is_known = is_known
        """False if the workers have not reported their classes. Those of their service then stand in."""
        self._pushes = pushes
        self._names: dict[str, tuple[str, ...]] = {}
        self._by_field: dict[str, dict[str, list[Assignment]]] = {}

    def defines(self, key: str) -> bool:
        """Return whether the workers are known to have a setting with exactly this name."""
        return self.is_known and bool(self.classes.find(key))

    def own_names(self, key: str) -> tuple[str, ...]:
        """Return the keys of the settings that a push of *key* reaches. Empty if no class reads it."""
        if key not in self._names:
            names = (find_own_name(schema, key) for schema in self.classes.schemas)
            self._names[key] = tuple(dict.fromkeys(filter(None, names)))
        return self._names[key]

    def own_name(self, key: str) -> str:
        """Return what the classes call a pushed key. An unknown key stays as it is."""
        names = self.own_names(key)
        return key if key in names or not names else names[0]

    def rename(self, assignments: Iterable[Assignment]) -> list[Assignment]:
        """Return the assignments under the names of the classes, repeated if classes disagree on a name."""
        renamed = []
        for assignment in assignments:
            for key in self.own_names(assignment.key) or (assignment.key,):
                value = assignment.value
                if isinstance(value, dict):
                    value = rename_fields(self.classes.find(key), value)
                is_unchanged = key == assignment.key and value == assignment.value
                renamed.append(assignment if is_unchanged else replace(assignment, key=key, value=value))
        return renamed

    def field_of(self, key: str) -> str:
        """Return the top-level field of a key. Settings that share a name across classes have one field."""
        name = top_level_field(key)
        return self._shared_names.shared_key(name) or name

    def find_class_keys(self, key: str) -> list[str]:
        """Return *key*, and each class's own key for it if it starts with a name that classes share."""
        return [key, *self._shared_names.own_keys(key)]

    def assignments_by_field(self, scope: str) -> Mapping[str, Sequence[Assignment]]:
        """Return the renamed assignments of a scope, oldest first, including superseded and expired ones."""
        if scope not in self._by_field:
            fields: dict[str, list[Assignment]] = {}
            for assignment in self.rename(self._pushes.assignments([scope])):
                fields.setdefault(self.field_of(assignment.key), []).append(assignment)
            self._by_field[scope] = fields
        return self._by_field[scope]

    def settings_in(self, field: str) -> Mapping[str, SettingInfo]:
        """Return the settings that belong to a field, by key."""
        return self._settings_by_field.get(field, {})

    def find_settings(self, key: str) -> list[str]:
        """Return the keys of the settings that a value at *key* can change."""
        keys = KeySet(self.find_class_keys(key))
        return list(filter(keys.overlaps, self.settings_in(self.field_of(key))))

    @cached_property
    def _settings_by_field(self) -> Mapping[str, Mapping[str, SettingInfo]]:
        fields = defaultdict[str, dict[str, SettingInfo]](dict)
        for key, info in self.classes.settings.items():
            fields[self.field_of(key)][key] = info
        return fields

    @cached_property
    def _shared_names(self) -> SharedNames:
        return SharedNames(self.classes.schemas)

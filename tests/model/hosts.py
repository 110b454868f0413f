"""The workers of the model test: what their applications hold, and what plain pydantic-settings would give them."""

import os
from dataclasses import asdict, dataclass, field, is_dataclass
from functools import cache, reduce
from typing import Annotated, Any
from unittest.mock import patch

from pydantic import AfterValidator, BaseModel, SecretStr, ValidationError
from pydantic_settings import BaseSettings

from tars_settings import Live, Settings, fetch
from tests.model.reference import UNSET, Whole, flatten, look_up, overlay
from tests.model.shapes import SHAPES, Shape


class Plain(BaseSettings, env_prefix="MODEL_", env_nested_delimiter="__"):
    pass


class Joinable(Settings, service="app", env_prefix="MODEL_", env_nested_delimiter="__"):
    pass


@cache
def define(name, base, limit, is_renamed):
    def fits(number):
        if number > limit:
            raise ValueError("too much for this host")
        return number

    shape = next(shape for shape in SHAPES if shape.name == name)
    return shape.define(base, Annotated[int, AfterValidator(fits)], **({"renamed": True} if is_renamed else {}))


def to_key(text):
    return tuple(text.split("."))


@dataclass(frozen=True)
class State:
    """What an application can observe of its settings. Renamed fields have their old names."""

    tree: dict
    fields_set: dict
    probe: Any
    generated: dict

    @property
    def comparable(self):
        """Everything that two objects with the same values have in common."""
        fields = {key: value for key, value in flatten(self.tree).items() if key not in self.generated}
        return fields, self.fields_set, self.probe

    @property
    def values(self):
        return set(flatten(self.tree).values())


@dataclass
class Host:
    shape: Shape
    name: str
    groups: tuple[str, ...]
    limit: int
    """The highest `Number` that is valid here."""
    joins_instance: bool
    has_environment: bool = False
    is_renamed: bool = False
    fetches: bool = False
    """Whether the application creates its object with `fetch`."""
    at_startup: State | None = None
    """What the application read first: before it joined, if it has its own object."""
    live: Live | None = None
    settings: Any = None
    assigned: dict = field(default_factory=dict)
    """What the application has assigned to `settings`."""
    _twins: dict = field(default_factory=dict)
    """The results of `twin` by its input. Most steps leave the values of a host as they were."""

    @property
    def scopes(self):
        return tuple(dict.fromkeys(["_all", "app", *(f"app@{name}" for name in (*self.groups, self.name))]))

    @property
    def environment(self):
        return self.shape.environment if self.has_environment else {}

    def start(self, fleet):
        variables = {"MODEL_" + "__".join(key).upper(): str(it) for key, it in flatten(self.environment).items()}
        target = define(self.shape.name, Joinable, self.limit, self.is_renamed)
        with patch.dict(os.environ, variables | fleet.environment(self.name, self.groups)):
            self.settings = None
            if self.joins_instance or self.shape.copy:
                self.settings = fetch(target, 60) if self.fetches else target()
            if self.shape.copy:
                self.settings = self.settings.model_copy(update=self.shape.copy)
            first = self._observe(self.settings) if self.settings else None
            generated = first.generated if first else {}
            self.live = fleet.join(self.settings or target, instance=self.name, groups=self.groups)
        self.at_startup = first or self.state()
        if self.fetches and not self.shape.copy:  # The update of a copy can make a fetched value invalid.
            assert self.at_startup.comparable == self.state().comparable, "join has changed a value"
        # What is made from a pushed value changes if that value arrives only now.
        kept = [to_key(text) for text, sources in self.shape.generated.items() if not sources]
        assert all(self.state().generated[key] == generated[key] for key in kept if generated), "generated at join"

    def stop(self, fleet):
        self.live.close()
        self.live, self.assigned = None, {}
        fleet.settle()

    def state(self):
        """Return what the application holds."""
        state = self._observe(self.settings or self.live.current)
        if self.settings:
            assert state.comparable == self._observe(self.live.current).comparable, "live.current differs"
            assert not _mutable_parts(self.settings) & _mutable_parts(self.live.current), "mutable state is shared"
        return state

    def twin(self, tree):
        """Return what plain pydantic-settings makes of the fleet's merged values, or None if they are invalid."""
        values = overlay(overlay(tree, self.environment), self.assigned)
        for text, default in self.shape.defaults.items():
            pushed = look_up(values, key := to_key(text))
            if isinstance(pushed, dict) and (text in self.shape.models or not isinstance(pushed, Whole)):
                values = overlay(reduce(lambda inner, name: {name: inner}, reversed(key), default), values)
        values = {self.shape.aliases.get(name, name): value for name, value in values.items()}
        model = define(self.shape.name, Plain, self.limit, self.is_renamed)
        key = model, repr(values)
        if key not in self._twins:
            self._twins[key] = self._validate(model, values)
        return self._twins[key]

    def _validate(self, model, values):
        try:
            return self._observe(model(**values, **self.shape.copy or {}))
        except ValidationError:
            return None

    def _observe(self, settings):
        old_names = {new: old for old, new in self.shape.renames.items()}
        fields_set = {}

        def dump(value, key):
            if isinstance(value, BaseModel):
                fields_set[key] = {old_names.get(name, name) for name in value.model_fields_set}
                value = {old_names.get(name, name): getattr(value, name) for name in type(value).model_fields}
            if is_dataclass(value):
                value = asdict(value)
            if isinstance(value, dict):
                return {name: dump(inner, (*key, name)) for name, inner in value.items()}
            return value.get_secret_value() if isinstance(value, SecretStr) else value

        tree = dump(settings, ())
        generated = {key: reduce(getattr, key, settings) for key in map(to_key, self.shape.generated)}
        is_pushed = {key for key, value in generated.items() if isinstance(value, str) and value.startswith("text")}
        generated = {key: value for key, value in generated.items() if key not in is_pushed}
        return State(tree, fields_set, self.shape.probe(settings), generated)


def _mutable_parts(value):
    inner = {name: getattr(value, name) for name in type(value).model_fields} if isinstance(value, BaseModel) else value
    if not isinstance(inner, dict) or getattr(value, "model_config", {}).get("frozen"):
        return set()
    return {id(value)}.union(*map(_mutable_parts, inner.values()))


def holds(state, key, value):
    """Return whether an application has a pushed value. An object may have more entries than were pushed."""
    present = look_up(state.tree, key)
    if isinstance(value, dict):
        return isinstance(present, dict) and all(holds(state, (*key, name), inner) for name, inner in value.items())
    return present is not UNSET and present == value

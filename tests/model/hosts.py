"""The workers of the model test: what their applications hold, and what plain pydantic-settings would give them."""

import gc
import os
import re
from dataclasses import dataclass, field, fields, is_dataclass, replace
from datetime import timedelta
from enum import Enum
from functools import lru_cache, reduce
from pathlib import Path
from typing import Annotated, Any
from unittest.mock import patch

from pydantic import AfterValidator, BaseModel, SecretStr, TypeAdapter, ValidationError
from pydantic_settings import BaseSettings

from tars_settings import Live, Settings, fetch
from tests.model.reference import UNSET, AmbiguousError, Items, Whole, flatten, look_up, overlay
from tests.model.shapes import VERSION_SUFFIX, Shape

_DURATION = TypeAdapter(timedelta)


class Plain(BaseSettings, env_prefix="MODEL_", env_nested_delimiter="__"):
    pass


class Joinable(Settings, service="app", env_prefix="MODEL_", env_nested_delimiter="__"):
    pass


@lru_cache(maxsize=16)
def define(shape, base, limit, is_renamed):
    def fits(number):
        if number > limit:
            raise ValueError("too much for this host")
        return number

    return shape.define(base, Annotated[int, AfterValidator(fits)], **({"renamed": True} if is_renamed else {}))


def to_key(text):
    return tuple(text.split("."))


@dataclass(frozen=True)
class State:
    """What an application can observe of its settings. Renamed fields have their old names."""

    tree: dict
    fields_set: dict
    types: dict
    """The name of each value's class, by key."""
    probe: Any
    generated: dict
    orders: dict
    """The names of each dict's entries in their order, by key."""

    @property
    def comparable(self):
        """Everything that two objects with the same values have in common."""
        leaves = {key: value for key, value in flatten(self.tree).items() if key not in self.generated}
        return leaves, self.fields_set, self.types, self.probe

    def differences(self, other):
        """Return the parts of `comparable` in which two states differ, for the report of a failure."""
        found = {} if self.probe == other.probe else {"probe": (self.probe, other.probe)}
        for own, others in zip(self.comparable[:-1], other.comparable[:-1], strict=True):
            for key in own.keys() | others.keys():
                if own.get(key, UNSET) != others.get(key, UNSET):
                    found.setdefault(key, (own.get(key), others.get(key)))
        return found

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
        target = define(self.shape, Joinable, self.limit, self.is_renamed)
        with patch.dict(os.environ, variables | fleet.environment(self.name, self.groups)):
            self.settings = None
            if (self.joins_instance and not self.shape.is_frozen) or self.shape.copy:
                self.settings = fetch(target, 60) if self.fetches else target()
            if self.shape.copy:
                self.settings = self.settings.model_copy(update=self.shape.copy)
                gc.collect()  # If the original has rejected a push, the traceback keeps it alive in a cycle.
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
            current = self._observe(self.live.current)
            in_place = {key: state.fields_set[key] for key in _models_updated_in_place(self.settings)}
            state = replace(state, fields_set=current.fields_set | in_place)
            assert state.comparable == current.comparable, f"live.current differs: {state.differences(current)}"
            assert state.orders == current.orders, "live.current has its entries in another order"
            assert not _mutable_parts(self.settings) & _mutable_parts(self.live.current), "mutable state is shared"
        return state

    def twin(self, tree):
        """Return what plain pydantic-settings makes of the fleet's values. None if they are invalid or ambiguous."""
        model = define(self.shape, Plain, self.limit, self.is_renamed)
        key = model, repr((tree, self.assigned))
        if key not in self._twins:
            self._twins[key] = self._validate(model, tree)
        return self._twins[key]

    def _validate(self, model, tree):
        try:
            return self._observe(model(**self._to_arguments(model, tree), **self.shape.copy or {}))
        except ValidationError, AmbiguousError:
            return None

    def _to_arguments(self, model, tree):
        if self.shape.to_arguments:
            environment = {name: value for name, value in self.environment.items() if name not in self.assigned}
            return self.shape.to_arguments(model, overlay(tree, self.assigned), environment)
        values = overlay(overlay(tree, self.environment), self.assigned)
        for text, default in self.shape.defaults.items():
            pushed = look_up(values, key := to_key(text))
            if isinstance(pushed, dict) and (text in self.shape.models or not isinstance(pushed, Whole)):
                values = overlay(reduce(lambda inner, name: {name: inner}, reversed(key), default), values)
        return {self.shape.aliases.get(name, name): value for name, value in values.items()}

    def _observe(self, settings):
        old_names = {new: old for old, new in self.shape.renames.items()}
        fields_set, types, orders = {}, {}, {}

        def dump(value, key):
            if key:
                types[key] = type(value).__name__
            if isinstance(value, dict):
                orders[key] = [str(_as_pushed(name)) for name in value]
            if isinstance(value, BaseModel):
                fields_set[key] = {old_names.get(name, name) for name in value.model_fields_set}
                names = [*type(value).model_fields, *(value.model_extra or ())]
                value = {old_names.get(name, name): getattr(value, name) for name in names}
            if is_dataclass(value):
                value = {it.name: getattr(value, it.name) for it in fields(value)}
            if isinstance(value, list | tuple):
                return Items(dump(item, (*key, position)) for position, item in enumerate(value))
            if not isinstance(value, dict):
                return _as_pushed(value)
            entries = {str(_as_pushed(name)): inner for name, inner in value.items()}
            assert len(entries) == len(value), f"{key} has an entry twice"
            return {name: dump(inner, (*key, name)) for name, inner in entries.items()}

        tree = dump(settings, ())
        generated = {key: reduce(getattr, key, settings) for key in map(to_key, self.shape.generated)}
        is_pushed = {key for key, value in generated.items() if isinstance(value, str) and value.startswith("text")}
        generated = {key: value for key, value in generated.items() if key not in is_pushed}
        return State(tree, fields_set, types, self.shape.probe(settings), generated, orders)


def _as_pushed(value):
    """Return a leaf in the form in which the model pushes it."""
    match value:
        case SecretStr():
            return value.get_secret_value()
        case Enum():
            return value.value
        case timedelta():
            return value.total_seconds()
        case Path():
            return str(value)
    return value


def _models_updated_in_place(model, key=()):
    """Yield their keys. Any other model is replaced only if a value changes, and until then keeps its set fields."""
    if isinstance(model, BaseModel) and not model.model_config.get("frozen"):
        yield key
        for name in type(model).model_fields:
            yield from _models_updated_in_place(getattr(model, name), (*key, name))


def _mutable_parts(value):
    inner = {name: getattr(value, name) for name in type(value).model_fields} if isinstance(value, BaseModel) else value
    if not isinstance(inner, dict) or getattr(value, "model_config", {}).get("frozen"):
        return set()
    return {id(value)}.union(*map(_mutable_parts, inner.values()))


def holds(state, key, value):
    """Return whether an application has a pushed value. An object may have more entries than were pushed."""
    return includes(look_up(state.tree, key), value)


def includes(held, pushed):
    if isinstance(pushed, dict):
        return isinstance(held, dict) and all(includes(held.get(name, UNSET), it) for name, it in pushed.items())
    if isinstance(pushed, list):
        return isinstance(held, list) and len(held) == len(pushed) and all(map(includes, held, pushed, strict=True))
    return normalise(held) == normalise(pushed)


def normalise(leaf):
    """Return a leaf in one form, whether it was pushed, is a published default, or has been validated."""
    if not isinstance(leaf, str):
        return leaf
    if re.fullmatch(r"P[\dDTHMS]+", leaf):
        return _DURATION.validate_python(leaf).total_seconds()
    return int(leaf) if leaf.isdigit() else leaf.removesuffix(VERSION_SUFFIX)

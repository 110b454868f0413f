"""Writing pushed values into the application's own settings object, for `join(settings)` as opposed to a class.

Only what a push changes is assigned, so references to nested models stay valid and the application's own state stays
as it is. The object's fields share no model, dict, list or set with `live.current`.

A dict or list that changes is replaced, so that a running loop over it is not disturbed. The new one *keeps* each model
that has the same fields as before, under the same key or at the same position.
"""

from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from pydantic import BaseModel

from tars_settings.protocol.merge import Assignment
from tars_settings.settings.model import Settings
from tars_settings.settings.provenance import LocalValues, Provenance
from tars_settings.settings.state.assigned import record_assigned
from tars_settings.settings.state.caches import cached_property_names, is_cache_stale, is_lazy_state_stale
from tars_settings.settings.state.changed_inputs import changed_inputs
from tars_settings.settings.state.object_tree import (
    MISSING,
    AttributePath,
    PathSet,
    Tree,
    are_equal,
    are_same,
    cached_names,
    children,
    detached,
    detached_attribute,
    differs_publicly,
    has_type,
    is_cached_property,
    is_immutable,
    is_owner,
    is_private,
    public_parts,
    tree_differences,
)
from tars_settings.settings.validation.attempt import run_attempt
from tars_settings.settings.validation.resolution import Resolution, resolve
from tars_settings.settings.validation.resolver import Purpose

_ADVICE = "Correct the application's assignments, and restart it"
_CONFLICT = f"pushes are validated without them, because they conflict with the fleet's values. {_ADVICE}"


def require_mutable_settings(settings: object) -> None:
    """Raise TypeError unless *settings* is a `Settings` instance whose fields can be assigned."""
    name = type(settings).__name__
    if not isinstance(settings, Settings):
        raise TypeError(f"join() needs a tars_settings.Settings class or instance, not {name}")
    if not _is_mutable_model(settings):
        raise TypeError(f"{name} is frozen, so no push can change this object: join({name}), and read live.current")


def update_instance[S: Settings](
    instance: S,
    local: LocalValues,
    assignments: Sequence[Assignment],
    *,
    previous: Resolution[S] | None,
    last_known_good: Callable[[], Sequence[Assignment]],
    is_outdated: Callable[[], bool] = lambda: False,
) -> tuple[Resolution[S], LocalValues, str | None]:
    """Build the next resolution and apply it to the application's instance. If this raises, nothing has changed.

    Args:
        instance: The object that was passed to `join`.
        local: The local values, including the application's assignments that are already recorded.
        assignments: The fleet's values.
        previous: The resolution to replace. None at startup.
        last_known_good: Returns the assignments that were saved on this host. Called only if they are needed.
        is_outdated: Called after the validation. If it returns True, the instance stays as it is.

    Returns:
        The resolution, the local values that it was built from, and the problem to report if values that the
        application assigned had to be ignored.
    """
    model = type(instance)
    seen = detached(instance)
    before = previous or _rebuild(instance, local)
    local, problem = with_assigned(local, before, seen, is_startup=previous is None)

    resolution = None
    if local.assigned:
        # Validators can raise any exception. If the build fails, it is repeated below without the assigned values.
        with suppress(Exception):
            resolution = resolve(model, local, assignments, previous, last_known_good, carry_over_from=before.settings)
    if resolution is None or resolution.settings is before.settings:
        # There is no new resolution yet: either the application has assigned nothing, or the build with its assigned
        # values has failed. Build without them, so that they cannot block a push.
        if local.assigned:
            problem = _CONFLICT
        local = replace(local, assigned={})
        resolution = resolve(model, local, assignments, previous, last_known_good, carry_over_from=before.settings)

    if not is_outdated():
        replaced = local.assigned.keys() - resolution.settings.__provenance__.pinned
        _apply_changes(instance, seen, before.settings, resolution.settings, replaced)
    return resolution, local, problem


def with_assigned[S: Settings](
    local: LocalValues, built: Resolution[S], instance: S, *, is_startup: bool
) -> tuple[LocalValues, str | None]:
    """Return *local* plus what the application has assigned to its instance since *built*, and a problem or None.

    If validation fails, *local* is returned unchanged. The problem is set only if the assigned values are the cause.
    """
    assigned = record_assigned(local.assigned, built.settings, instance, built.assignments)
    if are_equal(assigned, local.assigned):
        return local, None
    model, extended = type(instance), replace(local, assigned=assigned)
    attempt = run_attempt(model, None, extended, built.assignments, {})
    # At startup, accept the assigned values if they are valid without any pushes. If the application has assigned
    # `low = 8` and a cached push sets `high = 5`, the push must be rejected, not the assignment.
    without_fleet = run_attempt(model, None, extended, (), {}) if is_startup else None
    if attempt.error is None or (without_fleet and without_fleet.error is None):
        return extended, None
    if run_attempt(model, None, local, built.assignments, {}).error is not None:
        # Validation fails even without the newly assigned values, so do not blame them.
        return local, None
    return local, f"pushes are validated without them, because they are invalid: {attempt.message}. {_ADVICE}"


def _rebuild[S: Settings](settings: S, local: LocalValues) -> Resolution[S]:
    """Return a resolution of an instance as first built: with its generated values, but without later assignments.

    If the instance is a copy, *local* stands in for its sources. If its values are no longer valid, or its origin is
    unknown, as after unpickling, the resolution holds a copy of the instance.
    """
    copy = detached(settings)
    if not hasattr(settings, "__provenance__") and not hasattr(settings, "__copied__"):
        return Resolution(copy)
    provenance = getattr(settings, "__provenance__", None) or Provenance(local, getattr(settings, "__copied__", ()))
    local = replace(provenance.local, values=detached(provenance.local.values), assigned={})
    object.__setattr__(copy, "__provenance__", provenance)
    # A validator that passed before can fail now, for example if it checks a file that has since been deleted.
    with suppress(Exception):
        return resolve(type(settings), local, provenance.assignments, carry_over_from=copy, purpose=Purpose.REPRODUCE)
    return Resolution(copy, provenance.assignments)


def _apply_changes[S: Settings](settings: S, seen: S, before: S, new: S, replaced: Set[AttributePath]) -> None:
    """Apply the difference between two resolutions to the application's object. If this raises, nothing was changed.

    Args:
        settings: The application's object.
        seen: A copy of it from before *new* was built. What the application has assigned since then stays.
        before: The previous resolution.
        new: The new resolution.
        replaced: Values that the application had assigned, and that a push has now replaced.
    """
    update = _Update(seen, before, new, replaced)
    update.plan(settings, seen, before, new, update.root)
    update.commit()
    earlier = getattr(getattr(settings, "__provenance__", None), "before_join", None)
    provenance = replace(new.__provenance__, is_live=False, built=new, before_join=seen if earlier is None else earlier)
    object.__setattr__(settings, "__provenance__", provenance)


class _Place(NamedTuple):
    """Where a model is in the application's object."""

    path: AttributePath
    changed: PathSet
    """The changed paths, which decide whether the model's cached results are stale.

    A model that is kept inside a replaced dict or list has its own set, because that replacement does not affect it.
    """
    is_kept: bool = False
    """Whether it is a kept model, or nested in one."""


@dataclass
class _ModelChange:
    """What to change in one model of the application's object."""

    place: _Place
    model: BaseModel
    values: dict[str, Any]
    """The new attributes. MISSING deletes one."""
    fields_set: set[str]
    fresh: Mapping[str, Any]
    """The attributes of the model's counterpart in the new resolution."""


class _Update:
    """A planned change to an object and its nested models. Only `plan` runs the application's code."""

    def __init__(self, seen: Settings, before: Settings, new: Settings, replaced: Set[AttributePath]) -> None:
        differing = new.__provenance__.differing
        updated = tree_differences(Tree(before, differing), Tree(new, differing))
        self._updated = PathSet(updated | replaced)
        """Where the new resolution has something new. Other differences are the application's own doing."""
        names = {path[0] for path in self._updated.paths}
        self._outdated = PathSet(tree_differences(Tree(seen, names), Tree(new, names)))
        """Where the application's object differs from the new resolution, in the attributes that have something new."""
        self._replaced = replaced
        self._recomputed = new.__provenance__.recomputed
        self._changes: list[_ModelChange] = []
        inputs = changed_inputs(type(new), getattr(before, "__provenance__", new.__provenance__), new.__provenance__)
        self.root = _Place(path=(), changed=PathSet(updated | inputs))
        """The place of the whole object.

        A pushed value counts as changed here even if the application had already assigned the same value.
        """
        self._copies: dict[int, Any] = {}
        """The application's counterpart of each part of the resolution, to keep references between parts intact."""
        self._planned: set[int] = set()
        """The IDs of the application's models that `plan` has visited.

        A model that occurs in two places is updated in place only for the first, because the two may now differ.
        """

    def plan(self, model: BaseModel, seen: Any, before: Any, new: Any, place: _Place) -> None:
        """Record what to change in one *model* of the application's object, and in the models nested in it.

        *seen*, *before* and *new* are the model's counterparts at *place*, in the objects that `_apply_changes` takes.
        """
        own_values = children(model)
        seen_values = children(seen)
        old_values = children(before)
        new_values = children(new)
        self._copies[id(new)] = model
        self._planned.add(id(model))
        names = old_values.keys() | new_values.keys()
        # To save time, look only at the values that differ between the resolutions. But look at all values if a push
        # has replaced one that the application assigned, because that change may not show in the resolutions.
        if not self._replaced:
            names = {name for name in names if new_values.get(name, MISSING) is not old_values.get(name, MISSING)}

        changes = {}
        # The application's object gets copies of the new values. Copy fields before private attributes, so that after
        # `self._hosts = self.hosts` in a validator, both names still refer to one list.
        for name in sorted(names, key=is_private):
            child_path = (*place.path, name)
            own_value = own_values.get(name)
            old_value = old_values.get(name, MISSING)
            new_value = new_values.get(name, MISSING)
            is_nested_model = not is_private(name) and _is_mutable_model(new_value)
            is_same_model = is_nested_model and type(own_value) is type(seen_values.get(name)) is type(new_value)
            if is_same_model and id(own_value) not in self._planned:
                # Update the nested model in place, because the application may have kept it, as in `db = settings.db`.
                self.plan(own_values[name], seen_values[name], old_value, new_value, place._replace(path=child_path))
            elif self._is_replaced(child_path, own_value, old_value, new_value, is_kept=place.is_kept):
                if not is_private(name):
                    self._keep_unchanged_models(own_value, seen_values.get(name), old_value, new_value, child_path)
                changes[name] = detached_attribute(name, new_value, self._copies)
                place.changed.add(child_path)

        for name in cached_names(new):
            cached = vars(new)[name]
            # Copy a cached property that was computed while the new values were validated, because it is up to date.
            if cached is not getattr(before, "__dict__", {}).get(name):
                changes[name] = cached
                place.changed.add((*place.path, name))

        assigned_fields = seen.model_fields_set - getattr(before, "model_fields_set", set())
        fields_set = new.model_fields_set | (assigned_fields - changes.keys())
        self._changes.append(
            _ModelChange(place=place, model=model, values=changes, fields_set=fields_set, fresh=new_values)
        )

    def _keep_unchanged_models(self, own: Any, seen: Any, before: Any, new: Any, path: AttributePath) -> None:
        """Plan to keep the models in a replaced value whose fields are unchanged, and with them their connections."""
        if not type(own) is type(seen) is type(before) is type(new):
            return
        if own is before or id(new) in self._copies or id(own) in self._planned:
            # Updating `own` in place is unsafe if it is shared: the update would also change the old resolution, or
            # conflict with the update that is planned for the same object under another path.
            return

        if has_type(new, (dict, list)):
            own_items = public_parts(own) or {}
            seen_items = public_parts(seen) or {}
            old_items = public_parts(before) or {}
            for key, item in (public_parts(new) or {}).items():
                if not is_immutable(item):
                    item_path = (*path, str(key))
                    self._keep_unchanged_models(
                        own_items.get(key), seen_items.get(key), old_items.get(key), item, item_path
                    )
        elif has_type(new, BaseModel) and is_owner(new) and not differs_publicly(own, new):
            place = _Place(path, changed=PathSet(), is_kept=True)
            if own.model_fields_set != new.model_fields_set:
                place.changed.add((*path, "model_fields_set"))
            self.plan(own, seen, before, new, place)

    def _is_replaced(self, path: AttributePath, own: Any, previous: Any, value: Any, *, is_kept: bool) -> bool:
        if is_private(path[-1]) and path in self._recomputed:
            # No changed setting explains why this private attribute differs, so it may hold the application's own
            # state, such as a queue. Keep that state.
            # The application may have modified the old object in place.
            is_shared = own is previous and not is_immutable(own)
            # An empty new value is probably just the initial one, and would erase what the application has stored.
            is_empty = value is None or (has_type(value, (dict, list, set)) and not value)
            if is_shared or is_empty:
                return False
        # This model is reused inside a replaced list or dict. Changes are not tracked by path inside lists, so compare
        # the old and the new value directly.
        if is_kept:
            is_reference = id(value) in self._copies
            return is_reference or not are_same(previous, value)
        return self._outdated.overlaps(path) and self._updated.overlaps(path)

    def commit(self) -> None:
        for change in self._changes:
            self._reset_lazy_state(change)
        for change in self._changes:
            owner = type(change.model)
            # Delete each outdated cached property, even if it has no value yet, because another thread may be computing
            # it from the old settings. Deleting replaces `__dict__`, which discards that thread's result.
            for name in cached_property_names(change.model) - change.values.keys():
                if is_cache_stale(owner, change.place.path, name, change.place.changed):
                    change.values[name] = MISSING
        for change in self._changes:
            _assign(change.model, change.values)
            object.__setattr__(change.model, "__pydantic_fields_set__", change.fields_set)

    def _reset_lazy_state(self, change: _ModelChange) -> None:
        """Give the private attributes that a getter has filled from the old settings their initial values again."""
        path, changed = change.place.path, change.place.changed
        for name in children(change.model).keys() - change.model.__pydantic_fields__.keys() - change.values.keys():
            initial = change.fresh.get(name, MISSING)
            if is_private(name) and is_lazy_state_stale(change.model, path, name, initial, changed):
                change.values[name] = detached_attribute(name, initial, self._copies)
                changed.add((*path, name))


def _assign(model: BaseModel, changes: dict[str, Any]) -> None:
    """Set attributes, or delete those whose value is MISSING. Other threads see all fields change at once.

    `__dict__` is replaced, and last. A cached property that is still running stores its result in the old one.
    """
    parts: dict[str, dict[str, Any]] = {"__pydantic_private__": {}, "__pydantic_extra__": {}, "__dict__": {}}
    for name, value in changes.items():
        parts[_part_for(model, name)][name] = value
    for part, values in parts.items():
        if values:
            merged = {**(getattr(model, part) or {}), **values}
            object.__setattr__(model, part, {name: value for name, value in merged.items() if value is not MISSING})


def _part_for(model: BaseModel, name: str) -> str:
    """Return the dict in which pydantic keeps an attribute."""
    if name in model.__private_attributes__ and name not in vars(model):
        return "__pydantic_private__"
    is_in_dict = is_private(name) or name in model.__pydantic_fields__ or name in vars(model)
    if is_in_dict or model.model_extra is None or is_cached_property(type(model), name):
        return "__dict__"
    return "__pydantic_extra__"


def _is_mutable_model(value: object) -> bool:
    """Return whether a value is a model that can be updated in place."""
    if not isinstance(value, BaseModel) or not is_owner(value):
        return False
    infos = type(value).model_fields.values()
    return not (value.model_config.get("frozen") or any(info.frozen for info in infos))

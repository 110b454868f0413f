"""Running the validation attempts for one snapshot, and carrying values over from the previous settings."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Generic

from pydantic import BaseModel
from pydantic_core import PydanticUndefined

from tars_settings.protocol.merge import (
    Assignment,
    effective,
    merge,
)
from tars_settings.protocol.names import join_names
from tars_settings.settings.fields import fields_of, input_at, path_to
from tars_settings.settings.provenance import LocalValues, Provenance
from tars_settings.settings.state.carry_over import CarryOver
from tars_settings.settings.state.object_tree import MISSING, Path, are_equal, value_at
from tars_settings.settings.validation.attempt import Attempt, S, top_level_field
from tars_settings.settings.validation.inputs import build_input


class Resolver(Generic[S]):
    """Runs validation attempts with different sets of assignments, for one class and its local values.

    A value that was accepted earlier is not revalidated until a push changes it, even if it would now fail: for
    example, because a file has been deleted or a date has passed.
    """

    def __init__(
        self, model: type[S], local: LocalValues, previous: S | None, carry_over_from: S | None, settings: S | None
    ) -> None:
        self._model = model
        self._local = local
        self._previous = previous
        self._carry_over_from = carry_over_from if previous is None else previous
        self._settings = settings
        self._kept: dict[str, Any] = {}
        """Accepted values that are no longer valid, by top-level field."""
        self._accepted: Provenance | None = getattr(previous, "__provenance__", None)
        self.has_new_local_values = self._accepted is None or not are_equal(self._accepted.local, local)

    def keep_accepted(self) -> Sequence[Assignment] | None:
        """Exempt previous values that are no longer valid from validation, and return the accepted assignments.

        Returns None if the values cannot be kept, because a model validator rejects them or their local input has
        changed.
        """
        if self._previous is None or self._accepted is None:
            return ()
        before, now = self._accepted.local.values, self._local.values
        fields = [field_ for field_ in fields_of(self._model).values() if field_.inputs]
        same = {f.name for f in fields if are_equal(before.get(f.input_in(before)), now.get(f.input_in(now)))}
        while (current := self.attempt(self._accepted.assignments)).error is not None:
            # An error such as KeyError identifies no field. It can also come from validating a default.
            suspects = (current.invalid_fields(), self._previous.model_fields_set, same)
            names = next((new for some in suspects if (new := same & some - self._kept.keys())), None)
            if names is None:
                return None
            self._kept |= {name: getattr(self._previous, name) for name in names}
        return self._accepted.assignments if self._kept else ()

    def attempt(self, assignments: Iterable[Assignment]) -> Attempt[S]:
        """Validate the local values together with *assignments*."""
        assignments = list(assignments)
        now = effective(assignments) if self._kept else ()
        kept = {name: value for name in self._kept if (value := self._keep(name, now)) is not PydanticUndefined}
        return Attempt(self._model, self._settings, self._local, assignments, kept)

    def finish(self, chosen: Attempt[S]) -> Attempt[S]:
        """Return a valid attempt with the generated values and cached properties of the previous settings."""
        if self._carry_over_from is None:
            return chosen
        before: Provenance = getattr(self._carry_over_from, "__provenance__", None) or Provenance(self._local)
        after: Provenance = chosen.settings.__provenance__  # type: ignore[attr-defined]

        def again(settings: S | None = None, pins: Mapping[Path, Any] | None = None) -> Attempt[S]:
            return Attempt(self._model, settings, self._local, chosen.assignments, chosen.kept, pins)

        carry_over = CarryOver(
            self._carry_over_from,
            chosen.settings,
            lambda path: (_input_at(self._model, before, path), _input_at(self._model, after, path)),
            lambda: twin.settings if (twin := again()).error is None else None,
            before.displaced,
        )
        if pins := carry_over.pins():
            pinned = again(self._settings, pins)
            chosen = pinned if pinned.error is None else again(self._settings)
        carry_over.finish(chosen.settings)
        object.__setattr__(chosen.settings, "__provenance__", replace(after, displaced=carry_over.displaced))
        return chosen

    def _keep(self, name: str, assignments: Iterable[Assignment]) -> Any:
        """Return the value to keep for a field, or PydanticUndefined if it was set again and must be revalidated.

        If only some parts of an object were set, only those parts are validated.
        """
        accepted = self._accepted.assignments if self._accepted else ()
        before, now = ([a for a in some if top_level_field(a.key) == name] for some in (accepted, assignments))
        changes = [assignment for assignment in now if assignment not in before]
        if before == now or not changes:
            return self._kept[name] if before == now else PydanticUndefined
        if any("." not in change.key or change.is_unset for change in changes) or effective([*before, *changes]) != now:
            return PydanticUndefined
        input_name = fields_of(self._model)[name].input_in(self._local.values)
        local = replace(self._local, values={**self._local.values, input_name: self._kept[name]})
        value = build_input(self._model, merge(changes), local).values[input_name]
        return value if type(value) is type(self._kept[name]) and not isinstance(value, dict) else PydanticUndefined


def _input_at(model: type[BaseModel], provenance: Provenance, path: Path) -> tuple[Any, Any] | None:
    """Return what the fleet and the local sources set at a path, or None if neither does."""
    local = input_at(provenance.local.values, [field_.inputs for field_ in path_to(model, join_names(path))] or [("",)])
    pushed = value_at(provenance.requested, path)
    return None if local is MISSING and pushed is MISSING else (pushed, local)

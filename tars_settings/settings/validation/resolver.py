"""Running the validation attempts for one snapshot, and carrying values over from the previous settings."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import Any, Generic

from pydantic_core import PydanticUndefined

from tars_settings.protocol.merge import (
    Assignment,
    effective,
    merge,
)
from tars_settings.protocol.names import top_level_field
from tars_settings.settings.fields import fields_of
from tars_settings.settings.provenance import LocalValues, Provenance
from tars_settings.settings.state.carry_over import carry_over
from tars_settings.settings.state.construction import fields_behind
from tars_settings.settings.state.object_tree import AttributePath, are_equal, detached
from tars_settings.settings.validation.attempt import Attempt, S
from tars_settings.settings.validation.inputs import build_input


class Purpose(Enum):
    """What a snapshot is built for."""

    APPLY = auto()
    DRY_RUN = auto()
    """Only its rejections matter, so it takes over nothing from the settings in use."""
    REPRODUCE = auto()
    """It shows what the application's own object held when it was created."""


class Resolver(Generic[S]):
    """Runs validation attempts with different sets of assignments, for one class and its local values.

    A value that was accepted earlier is not revalidated until a push changes it, even if it would now fail: for
    example, because a file has been deleted or a date has passed.
    """

    def __init__(
        self,
        model: type[S],
        local: LocalValues,
        previous: S | None,
        carry_over_from: S | None,
        settings: S | None,
        purpose: Purpose = Purpose.APPLY,
    ) -> None:
        self._purpose = purpose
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
        kept = {}
        for name in self._kept:
            value = self._keep(name, now)
            if value is not PydanticUndefined and not self._has_new_sources(name, now):
                kept[name] = detached(value)
        return Attempt(self._model, self._settings, self._local, assignments, kept)

    def finish(self, chosen: Attempt[S]) -> S:
        """Return the settings of a valid attempt, with the generated values and cached properties that they keep."""
        if self._carry_over_from is None or self._purpose is Purpose.DRY_RUN:
            return chosen.settings

        def validate(pins: Mapping[AttributePath, Any]) -> S | None:
            settings = None if self._settings is None else self._model.__new__(self._model)
            attempt = Attempt(self._model, settings, self._local, chosen.assignments, chosen.kept, pins)
            return attempt.settings if attempt.error is None else None

        before: Provenance = getattr(self._carry_over_from, "__provenance__", None) or Provenance(self._local)
        is_reproduction = self._purpose is Purpose.REPRODUCE
        return carry_over(self._carry_over_from, before, chosen.settings, validate, is_reproduction=is_reproduction)

    def _has_new_sources(self, name: str, assignments: Iterable[Assignment]) -> bool:
        """Return whether a push changes another field that the value of a field is computed from."""
        sources = fields_behind(self._model, name) - {name}
        accepted = self._accepted.assignments if self._accepted else ()
        before = [assignment for assignment in accepted if top_level_field(assignment.key) in sources]
        return before != [assignment for assignment in assignments if top_level_field(assignment.key) in sources]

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

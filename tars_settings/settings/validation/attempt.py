"""One validation attempt with a subset of the fleet's values, and attributing its errors to those values."""

from collections.abc import Container, Iterable, Mapping, Sequence
from functools import cached_property
from itertools import chain
from typing import Any, Generic, NamedTuple, TypeVar

from pydantic import BaseModel, ValidationError
from pydantic_settings import BaseSettings

from tars_settings.limits import MAX_STATUS_TEXT_LENGTH
from tars_settings.protocol.merge import (
    Assignment,
    PushId,
    build_origins,
    effective,
    merge,
    merge_effective,
    origins_at,
    whole_keys_of,
)
from tars_settings.protocol.names import is_at_or_above, keys_above, names_in, quote_name, top_level_field
from tars_settings.protocol.status import Refusal
from tars_settings.settings.constructor import Call, run_init
from tars_settings.settings.fields import fields_of, is_secret, key_at, path_to, variables
from tars_settings.settings.provenance import LocalValues, Provenance
from tars_settings.settings.redact import ErrorId, Redactor, error_id
from tars_settings.settings.state.assigned import active, overridden_leaves
from tars_settings.settings.state.object_tree import AttributePath, children, detached, value_at
from tars_settings.settings.validation.inputs import build_input
from tars_settings.settings.validation.partial_update import partial_validator

S = TypeVar("S", bound=BaseSettings)
AssignmentId = tuple[str, PushId]


class _Problem(NamedTuple):
    """One entry of a validation error, with secrets masked."""

    key: str
    """Empty if the error is not about a particular setting."""
    is_missing: bool
    """Whether the problem is that a required value is missing."""
    message: str
    id: ErrorId | None = None
    """None if the error has no location."""


class Attempt(Generic[S]):
    """One validation of the local values together with some of the fleet's assignments."""

    def __init__(
        self,
        model: type[S],
        settings: S | None,
        local: LocalValues,
        assignments: Iterable[Assignment],
        kept: Mapping[str, Any],
        pins: Mapping[AttributePath, Any] | None = None,
    ) -> None:
        self.kept = kept
        self._local = local
        self.assignments = tuple(effective(assignments))
        whole_keys = whole_keys_of(self.assignments)
        self.input = build_input(model, merge_effective(self.assignments), local, whole_keys)
        assigned = active(local.assigned, self._origins) if local.assigned else {}
        own = {path: detached(local.assigned[path].value) for path in assigned}
        if assigned:
            self.input.hidden += overridden_leaves(local.assigned, assigned, self._origins)
        unvalidated = self.input.pin({**(pins or {}), **own}, merge(chain(*assigned.values())))
        self.settings = model.__new__(model) if settings is None else settings
        # Validators may modify their input, and a model among the local values is part of every snapshot's input.
        values = detached(self.input.values) if settings is None else self.input.values
        self.error = _validate(self.settings, values, {**kept, **unvalidated}, local.call)
        for name, value in unvalidated.items() if self.error is None else ():
            # A constructor may have extended an assigned list again.
            if (name,) in own and vars(self.settings).get(name) is value:
                vars(self.settings)[name] = detached(local.assigned[name,].value)
        if self.error is None:
            provenance = Provenance(
                local,
                self.assignments,
                is_live=settings is None,
                requested=self.input.requested,
                unused=frozenset((*self.input.hidden, *self.input.unknown)),
                pinned=frozenset(assigned),
            )
            object.__setattr__(self.settings, "__provenance__", provenance)

    def raise_local_errors(self, without_fleet: "Attempt[S]") -> None:
        """Raise the errors that the fleet did not cause: those with a location that also occur without its values."""
        remaining = {problem.id for problem in without_fleet._problems if problem.id}
        local_errors = {
            problem.id for problem in self._problems if problem.id in remaining and not self._causes_of(problem)
        }
        if local_errors:
            raise self.masked_error(local_errors)

    def masked_error(self, only: Container[ErrorId] | None = None) -> Exception:
        """Return the error, or *only* some of its entries, with secrets masked and hints added."""
        assert self.error is not None
        hints = {problem.id: text for problem in self._problems if problem.id and (text := self._hint_for(problem))}
        return self._redactor.mask_error(self.error, only, hints)

    def _hint_for(self, problem: _Problem) -> str:
        """Return a hint that identifies the push behind a problem, or explains how to set a missing value."""
        if causes := self._causes_of(problem):
            return f" (revision {causes[-1].epoch} of {causes[-1].scope})"
        model = type(self.settings)
        service, names = model.model_config.get("service"), variables(model, problem.key)
        if not (problem.is_missing and service and names):
            return ""
        # Without a value, `push` prompts for it, which keeps a secret out of the shell history.
        has_secret = any(is_secret(field.annotation) for field in path_to(model, problem.key)[-1:])
        argument = problem.key if has_secret else f"{problem.key}=..."
        return f": set {names[0]}, or run `tars-settings push {service} {argument}`"

    @property
    def missing(self) -> list[str]:
        """The required settings that have no value, except where a push is the cause."""
        return [problem.key for problem in self._problems if problem.is_missing and not self._causes_of(problem)]

    @property
    def problems(self) -> Sequence[_Problem]:
        """The entries of the error, with secrets masked."""
        return self._problems

    @property
    def is_valid_so_far(self) -> bool:
        """Whether the only errors, if any, are missing values that a later push may supply."""
        return len(self.missing) == len(self._problems)

    def reject(self, push: Iterable[Assignment]) -> dict[AssignmentId, Refusal]:
        """Return rejections for the assignments of a push that caused the error, or for all if none is identified."""
        causes = {
            assignment_id(cause): _to_refusal(cause, cause.key, problem)
            for problem in self._problems
            for cause in self._causes_of(problem)
        }
        named = {id_: causes[id_] for id_ in map(assignment_id, push) if id_ in causes}
        return named or self.reject_all(push)

    def reject_all(self, assignments: Iterable[Assignment]) -> dict[AssignmentId, Refusal]:
        """Return a rejection for each assignment, with the first error as the reason."""
        return {assignment_id(assignment): _to_refusal(assignment, "", self._problems[0]) for assignment in assignments}

    def dropped_keys(self) -> list[str]:
        """Return the pushed keys that valid settings lack, such as a field of another member of a union."""
        dropped = []
        contents: dict[AttributePath, Mapping[str, Any]] = {}
        for assignment in (a for a in self.assignments if "." in a.key and not a.is_unset):
            *parents, name = names_in(assignment.key)
            path = tuple(parents)
            if path not in contents:
                parent = value_at(self.settings, path)
                contents[path] = children(parent) if isinstance(parent, BaseModel) else {}
            if contents[path] and name not in contents[path]:
                dropped.append(assignment.key)
        return dropped

    def in_use(self) -> set[AssignmentId]:
        """Return the assignments in effect: those that no higher-precedence scope or local value overrides."""
        return {assignment_id(a) for name in self._origins for a in self._assignments_at(quote_name(name))}

    @property
    def message(self) -> str:
        """The message of the first error, with secrets masked."""
        return _describe(self._problems[0], "")

    def invalid_fields(self) -> set[str]:
        """Return the top-level fields that failed validation."""
        return {top_level_field(problem.key) for problem in self._problems if problem.key}

    @cached_property
    def _redactor(self) -> Redactor:
        return Redactor(type(self.settings), self.input.values, self.assignments, local=self._local)

    @cached_property
    def _problems(self) -> list[_Problem]:
        if self.error is None:
            return []
        if not isinstance(self.error, ValidationError):
            return [_Problem("", False, self._redactor.mask(f"{type(self.error).__name__}: {self.error}"))]
        model, lines = type(self.settings), self.error.errors(include_url=False, include_input=False)
        return [
            _Problem(
                key_at(model, line["loc"]),
                line["type"] == "missing",
                self._redactor.mask(line["msg"].removeprefix("Value error, ")),
                error_id(line) if line["loc"] else None,
            )
            for line in lines
        ]

    def _causes_of(self, problem: _Problem) -> list[Assignment]:
        """Return the assignments that may have caused a problem. Empty if the fleet did not cause it."""
        if not problem.is_missing:
            return self._assignments_at(problem.key)
        # A push either unset the value, or set the enclosing object without it.
        unset = [other for other in self.assignments if other.is_unset and is_at_or_above(other.key, problem.key)]
        return unset or self._assignments_at(problem.key.rpartition(".")[0])

    @cached_property
    def _origins(self) -> dict[str, Any]:
        return build_origins(self.assignments)

    def _assignments_at(self, key: str) -> list[Assignment]:
        """Return the assignments at or below a key that are part of the validated input."""
        unused = {*self.input.hidden, *self.input.unknown}
        leaves = origins_at(self._origins, key) if key else {}
        return [assignment for leaf, assignment in leaves.items() if unused.isdisjoint(keys_above(leaf))]


def assignment_id(assignment: Assignment) -> AssignmentId:
    """Return an ID that is unique among the fleet's assignments."""
    return assignment.key, assignment.push


def _to_refusal(assignment: Assignment, key: str, problem: _Problem) -> Refusal:
    return Refusal(assignment.scope, assignment.epoch, key, _describe(problem, key))


def _describe(problem: _Problem, key: str) -> str:
    place = "" if problem.key in ("", key) else f"{problem.key}: "
    return (place + problem.message)[:MAX_STATUS_TEXT_LENGTH]


def _validate(
    settings: BaseModel, values: dict[str, Any], kept: Mapping[str, Any], call: Call | None
) -> Exception | None:
    """Initialise *settings* and return the error, if any. The fields in *kept* get these values without validation."""
    model = type(settings)

    def initialise(_arguments: object = None) -> None:
        if not kept:
            BaseModel.__init__(settings, **values)
            return
        for name, value in kept.items():
            values[fields_of(model)[name].input_in(values)] = value
        partial_validator(model, tuple(kept)).validate_python(values, self_instance=settings)

    try:
        if call is None:
            initialise()
        else:
            run_init(settings, call, initialise)
    except Exception as error:  # Validators can raise anything.
        return error
    except KeyboardInterrupt:
        raise
    except BaseException as error:  # such as SystemExit, or a panic in a Rust extension
        return RuntimeError(f"a validator tried to exit the process: {error!r}")
    return None

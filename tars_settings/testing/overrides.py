"""`override`: other settings for the duration of a test."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

from pydantic import BaseModel, ValidationError

from tars_settings.protocol.merge import Assignment, merge
from tars_settings.settings.fields import require_field
from tars_settings.settings.model import Settings
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.redact import Redactor, error_id
from tars_settings.settings.state.object_tree import are_equal
from tars_settings.settings.testing_state import bindings, objects, overrides
from tars_settings.settings.validation.inputs import build_input
from tars_settings.settings.validation.snapshot import build_snapshot

S = TypeVar("S", bound=Settings)


@contextmanager
def override(model: type[Settings], values: Mapping[str, Any] | None = None, /, **fields: Any) -> Iterator[None]:
    """Change settings for the duration of a `with` block, or of the function that this decorates.

    The values are stronger than all others. Every object of the class has them, also if it existed before, and so has
    `live.current`. Loops over changes and callbacks see the change. The setting `audio.gain` is written `audio__gain`,
    or with its key in *values*.

    Example::

        with override(SttSettings, vad_threshold=0.9, audio__gain=3):
            ...

    Raises:
        KeyError: the class has no such setting.
        ValidationError: a value is not valid, or not together with the other settings of an object.
    """
    keys = {**(values or {}), **{name.replace("__", "."): value for name, value in fields.items()}}
    for key in keys:
        require_field(model, key)
    tree = merge(Assignment("", key, value, 0, "", "", 0) for key, value in keys.items())

    existing = _rebuild_all(model)
    states = [(settings, settings.__getstate__()) for settings, _ in existing]
    entry = (model, tree)
    overrides.append(entry)
    try:
        _validate_overrides(model)
        for settings, before in existing:
            _apply_difference(settings, before)
        for binding in _open_bindings():
            if isinstance(binding.snapshot.settings, model):
                _rebuild(binding.snapshot.settings)  # Raises the error that it would only report to its fleet.
            binding.update()
        yield
    finally:
        current = _rebuild_all(model)  # Objects that were made inside the block do not keep the values.
        overrides[:] = [other for other in overrides if other is not entry]
        for settings, before in current:
            with suppress(Exception):  # It may need a value that only the override had.
                _apply_difference(settings, before)
        for settings, state in states:
            settings.__setstate__(state)
        for binding in _open_bindings():
            binding.update()


def _validate_overrides(model: type[Settings]) -> None:
    """Raise ValidationError if a value is not valid by itself."""
    values = build_input(model, {}, LocalValues({}, {}, {})).values
    invalid = None
    try:
        BaseModel.__init__(model.__new__(model), **values)
    except ValidationError as error:
        # Missing values, and rules for several fields, depend on the other sources of an object.
        lines = {error_id(line) for line in error.errors() if line["loc"] and line["type"] != "missing"}
        invalid = Redactor(model, values).mask_error(error, lines) if lines else None
    except Exception:  # A validator of the user can also need the values that are missing here.
        pass
    if invalid:
        raise invalid


def _rebuild(settings: S) -> S:
    """Return a new object from the same sources, with the present overrides."""
    model, provenance = type(settings), settings.__provenance__
    new = model.__new__(model)
    return build_snapshot(
        model, provenance.local, provenance.assignments, settings=new, carry_over_from=settings
    ).settings


def _open_bindings() -> list[Any]:
    """Return all classes that joined their fleet and did not leave it."""
    return [binding for binding in list(bindings) if not binding.is_closed]


def _rebuild_all(model: type[S]) -> list[tuple[S, S]]:
    """Return all objects of a class, each with a new one from the same sources.

    Those that follow a fleet are missing: they change as `live.current` does.
    """
    result = []
    joined_ids = {id(binding.instance) for binding in _open_bindings()}
    for settings in list(objects.values()):
        if isinstance(settings, model) and id(settings) not in joined_ids:
            with suppress(Exception):  # For example, a file that the settings name does not exist any more.
                result.append((settings, _rebuild(settings)))
    return result


def _apply_difference(settings: S, before: S) -> None:
    """Change the fields that have other values than *before*, which was made with the previous overrides.

    Other fields stay as they are, because a test may have assigned them.
    """
    after = _rebuild(settings)
    current, old = vars(settings), vars(before)
    fields = {
        name: current[name] if name in current and are_equal(value, old.get(name)) else value
        for name, value in vars(after).items()
    }
    state = {"__dict__": fields, "__pydantic_private__": settings.__pydantic_private__}
    settings.__setstate__(after.__getstate__() | state)

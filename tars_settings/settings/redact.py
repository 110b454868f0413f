"""Masking secrets in values and errors."""

import json
import re
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Self, get_args

from pydantic import BaseModel, ValidationError
from pydantic_core import InitErrorDetails, PydanticCustomError, PydanticUndefined, to_jsonable_python
from pydantic_core.core_schema import ErrorType

from tars_settings.mask import MASK, has_secret_name, mask_passwords, mask_value
from tars_settings.settings.fields import ModelField, all_types_in, fields_of, input_at, is_secret, path_to, types_in
from tars_settings.settings.nested_secrets import NestedSecrets, read_nested_secrets
from tars_settings.settings.provenance import SECRETS_DIR, SOURCE_NAMES, LocalValues, local_values_of

if TYPE_CHECKING:
    from tars_settings.protocol.merge import Assignment

ErrorId = tuple[str, tuple[int | str, ...]]
_ERROR_TYPES = frozenset(get_args(ErrorType))
_SECRET_SOURCES = {
    SECRETS_DIR,
    "NestedSecretsSettingsSource",
    "AWSSecretsManagerSettingsSource",
    "AzureKeyVaultSettingsSource",
    "GoogleSecretManagerSettingsSource",
}
"""The sources whose values are secret whatever their type and name, spelled as in `Origin.source`."""


class Redactor:
    """Masks the secrets among a settings class's *values* wherever they occur in application output, such as errors.

    *assignments* are the fleet's values. Pushed strings are left unmasked unless they are secrets themselves. Otherwise
    an operator could push a word list and see which word gets masked.

    *previous_secrets* are replaced secrets that the application may still use. *local* adds the values from secret
    sources, such as a secrets directory.
    """

    def __init__(
        self,
        model: type[BaseModel],
        values: Mapping[str, Any],
        assignments: "Iterable[Assignment]" = (),
        previous_secrets: Iterable[str] = (),
        local: LocalValues | None = None,
    ) -> None:
        self._model = model
        self._assignments = tuple(assignments)
        # An older version of the class may declare a secret as a plain `str`.
        signed = (a.value for a in self._assignments if a.is_secret and isinstance(a.value, str))
        secrets = {*iter_secrets(model, values), *signed, *previous_secrets, *iter_source_secrets(model, local)}
        # Unlike the outer class, a nested class reads its files again on validation, and they may have changed since.
        current = tuple(read_nested_secrets(model))
        secrets.update(_iter_nested_secrets(current))
        self.nested_secrets = (*current, *(local.nested_secrets if local else ()))
        forms = {form for text in secrets for form in (text, text.strip(), repr(text)[1:-1]) if form}
        # A short secret is masked only where it is a whole word. Otherwise `a` would be masked in every word.
        patterns = [re.escape(text) if len(text) > 3 else rf"(?<!\w){re.escape(text)}(?!\w)" for text in forms]
        patterns.sort(key=len, reverse=True)
        self._pattern = re.compile("|".join(patterns), re.IGNORECASE) if patterns else None
        self._hide_input = model.model_config.get("hide_input_in_errors", False)
        self._own_names = {name for field in fields_of(model).values() for name in (field.name, *field.inputs)}
        fields = [field for type_ in all_types_in(model) for field in fields_of(type_).values()]
        self._known_names = {name for field in fields for name in (field.name, *field.inputs)}

    @classmethod
    def for_settings(
        cls, settings: BaseModel, assignments: "Iterable[Assignment]" = (), previous_secrets: Iterable[str] = ()
    ) -> Self:
        """Return a redactor for the secrets of a settings object, or of a copy of one."""
        return cls(type(settings), vars(settings), assignments, previous_secrets, local_values_of(settings))

    def mask(self, value: Any) -> Any:
        """Return the value, with each secret in it masked."""
        if value is None or isinstance(value, bool):
            return value
        if isinstance(value, Mapping):
            return {key: self.mask(inner) for key, inner in value.items()}
        if isinstance(value, list | tuple | set | frozenset):
            return [self.mask(inner) for inner in value]
        text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
        masked = mask_passwords(self._mask_secrets(text))
        return value if masked == text else masked

    def _mask_secrets(self, text: str) -> str:
        if self._pattern is None or not self._pattern.search(text):
            return text
        parts = [part for part in self._pushed_strings if part in text]
        pushed = [match.span() for part in parts for match in re.finditer(re.escape(part), text)]

        def replace(secret: re.Match[str]) -> str:
            is_pushed = any(start <= secret.start() and secret.end() <= end for start, end in pushed)
            return secret[0] if is_pushed else MASK

        return self._pattern.sub(replace, text)

    @cached_property
    def _pushed_strings(self) -> set[str]:
        """The pushed values of settings that are not secret."""
        public = (a for a in self._assignments if not a.is_secret)
        return {text for a in public for text in _public_strings(self._model, a.key, a.value)}

    def mask_error(
        self, error: Exception, only: Container[ErrorId] | None = None, hints: Mapping[ErrorId, str] = {}
    ) -> Exception:
        """Return the error with secrets masked in messages and inputs.

        For a ValidationError, *only* selects the entries to keep, and *hints* are appended to their messages.

        Raise the result outside the `except` block. Otherwise the unmasked error becomes its `__context__`.
        """
        if isinstance(error, ValidationError):
            lines = [line for line in error.errors(include_url=False) if only is None or error_id(line) in only]
            masked = [self._mask_line(line, hints.get(error_id(line), "")) for line in lines]
            return ValidationError.from_exception_data(error.title, masked, hide_input=self._hide_input)
        cause: BaseException | None = error
        while cause is not None:
            cause.args = tuple(self.mask(argument) for argument in cause.args)
            cause = cause.__cause__ or cause.__context__
        return error

    def _mask_line(self, line: Any, hints: str) -> InitErrorDetails:
        details = InitErrorDetails(type=line["type"], loc=line["loc"], input=self._mask_input(line))
        message, context = self.mask(line["msg"]) + hints, line.get("ctx")
        if message != line["msg"] or self.mask(context) != context:
            details["type"] = PydanticCustomError(line["type"], message)
        elif line["type"] not in _ERROR_TYPES:
            details["type"] = PydanticCustomError(line["type"], message, context)
        elif context is not None:
            details["ctx"] = context
        return details

    def _mask_input(self, line: Any) -> Any:
        """Mask an error's input, including unknown names: a dotenv file can hold other applications' secrets."""
        if line["type"] == "extra_forbidden":
            return MASK
        value = self._mask_unknown(self.mask(line["input"]))
        # If a top-level value is missing, the input is the whole input of the class.
        is_whole_input = len(line["loc"]) == (1 if line["type"] == "missing" else 0)
        if is_whole_input and isinstance(value, Mapping):
            return {name: inner if name in self._own_names else MASK for name, inner in value.items()}
        return value

    def _mask_unknown(self, value: Any) -> Any:
        if not isinstance(value, Mapping):
            return value
        return {name: self._mask_unknown(inner) if name in self._known_names else MASK for name, inner in value.items()}


def error_id(line: Any) -> ErrorId:
    """Return an ID that matches an entry of `ValidationError.errors()` across validations of the same class."""
    return line["type"], line["loc"]


def iter_secrets(annotation: Any, value: Any, key: str = "") -> Iterator[str]:
    """Yield the secrets in a value as strings, given the annotation and key of its field.

    If a list or dict mixes secrets with other values, all of its values count as secrets.
    """
    values = vars(value) if isinstance(value, BaseModel) else value
    fields = [field for type_ in types_in(annotation) for field in fields_of(type_).values()]
    if fields and isinstance(values, Mapping):
        for field in fields:
            for name in {field.name, *field.inputs} & values.keys():
                yield from iter_field_secrets(field, values[name], f"{key}.{field.name}" if key else field.name)
    elif is_secret(annotation) or has_secret_name(key):
        yield from _strings(value)
    elif isinstance(values, Mapping):
        for name, inner in values.items():
            yield from iter_secrets(_item_type(annotation), inner, f"{key}.{name}" if key else str(name))
    elif isinstance(values, list | tuple):
        for inner in values:
            yield from iter_secrets(_item_type(annotation), inner, key)


def _item_type(annotation: Any) -> Any:
    """Return the model in a type such as `list[Account]` or `dict[str, Account]`. `Any` unless there is exactly one."""
    items = [item for type_ in types_in(annotation) for argument in get_args(type_) for item in types_in(argument)]
    models = [item for item in items if fields_of(item)]
    return models[0] if len(models) == 1 else Any


def iter_field_secrets(field: ModelField, value: Any, key: str) -> Iterator[str]:
    """Yield the secrets in a field's value as strings."""
    return iter_secrets(field.annotation, value, key if field.can_mask_by_name else "")


def is_from_secret_source(field: ModelField, source: str) -> bool:
    """Return whether a field's value is secret because of its source, such as a secrets directory."""
    return source in _SECRET_SOURCES and not field.is_public


def iter_source_secrets(model: type[BaseModel], local: LocalValues | None) -> Iterator[str]:
    """Yield the local values that are secret because of their source, as strings. Overridden values are included."""
    for class_name, values in local.by_source.items() if local else ():
        if (source := SOURCE_NAMES.get(class_name, class_name)) in _SECRET_SOURCES:
            yield from _iter_secrets_from(source, model, values)
    yield from _iter_nested_secrets(local.nested_secrets if local else ())


def _iter_nested_secrets(nested: Iterable[NestedSecrets]) -> Iterator[str]:
    return (text for model, values in nested for text in _iter_secrets_from(SECRETS_DIR, model, values))


def has_nested_secret(path: Sequence[ModelField], nested: Iterable[NestedSecrets]) -> bool:
    """Return whether a nested class reads a setting, or a part of it, from the class's own secrets directory."""
    for it in nested:
        if it.model in all_types_in(path[-1].annotation) and any(_iter_nested_secrets([it])):
            return True
        below = (path[depth:] for depth, field in enumerate(path[:-1], 1) if it.model in types_in(field.annotation))
        if any(input_at(it.values, [field.inputs for field in rest]) is not PydanticUndefined for rest in below):
            return is_from_secret_source(path[-1], SECRETS_DIR)
    return False


def _iter_secrets_from(source: str, annotation: Any, value: Any) -> Iterator[str]:
    fields = [field for type_ in types_in(annotation) for field in fields_of(type_).values()]
    if not (fields and isinstance(value, Mapping)):
        yield from _strings(value)
        return
    by_name = {name: field for field in fields for name in (field.name, *field.inputs)}
    for name, inner in value.items():
        field = by_name.get(name) or ModelField(name, Any, ())
        if is_from_secret_source(field, source):
            yield from _iter_secrets_from(source, field.annotation, inner)


def is_secret_input(model: type[BaseModel], key: str, source: str, value: Any) -> bool:
    """Return whether the value that a local source supplies for a key is secret, or contains a secret."""
    path, forms = path_to(model, key), [value]
    if is_secret(path[-1].annotation) or is_from_secret_source(path[-1], source):
        return True
    with suppress(ValueError, TypeError, RecursionError):
        forms.append(json.loads(value))  # The entries of a JSON object can have secret names.
    return any(mask_value(form, key=secret_name(path, key)) != form for form in forms)


def secret_name(path: Sequence[ModelField], key: str) -> str:
    """Return the name that decides whether a key looks secret. Mirrors `Schema.secret_name` for a path of fields."""
    if not path[-1].can_mask_by_name:
        return ""
    is_in_public_dict = len(path) > 1 and path[-2].is_public and path[-1].info is None
    return path[-1].name if is_in_public_dict else key


def mask_setting(path: Sequence[ModelField], key: str, value: Any) -> Any:
    """Return the value of a setting with its secrets masked. An object that contains a secret becomes JSON data."""
    mask = partial(mask_value, is_secret=is_secret(path[-1].annotation), key=secret_name(path, key))
    masked = mask(value)
    data = to_json_data(masked)
    return masked if mask(data) == data else mask(data)


def to_json_data(value: Any) -> Any:
    """Return any value as JSON data, or as its string form if it cannot be serialised."""
    try:
        return to_jsonable_python(value, fallback=str, inf_nan_mode="strings")
    except Exception:  # User types can raise anything.
        return str(value)


def _public_strings(model: type[BaseModel], key: str, value: Any) -> set[str]:
    """Return the strings in a pushed value that are not secret. An unknown key has none."""
    path = path_to(model, key)
    if not path or is_secret(path[-1].annotation):
        return set()
    return set(_strings(value)) - set(iter_secrets(path[-1].annotation, value, secret_name(path, key)))


def _strings(value: Any) -> Iterator[str]:
    if hasattr(value, "get_secret_value"):
        value = value.get_secret_value()
    if isinstance(value, BaseModel):
        value = vars(value)
    if isinstance(value, Mapping):
        value = list(value.values())
    if isinstance(value, list | tuple | set | frozenset):
        for inner in value:
            yield from _strings(inner)
    elif value is not None and not isinstance(value, bool):
        yield value.decode(errors="replace") if isinstance(value, bytes) else str(value)

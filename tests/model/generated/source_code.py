"""The source code of a generated class, and running it."""

import dataclasses
import textwrap
from datetime import timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Annotated, Literal

import pydantic
from pydantic.alias_generators import to_camel
from pydantic_settings import BaseSettings

from tests.model.generated.declarations import Call, Kind
from tests.model.shapes import VERSION_SUFFIX


class Speed(Enum):
    SLOW = "slow"
    FAST = "fast"
    AUTO = "auto"


def add_version(url):
    """A validator that is not idempotent, so that a second validation shows."""
    return f"{url}{VERSION_SUFFIX}"


_PYDANTIC_NAMES = "AfterValidator AliasChoices BaseModel BeforeValidator Field SecretStr TypeAdapter model_validator"
_TYPES = (Annotated, BaseSettings, Decimal, Literal, Path, Speed, timedelta)
_GLOBALS = {
    "__name__": __name__,
    **{name: getattr(pydantic, name) for name in _PYDANTIC_NAMES.split()},
    **{value.__name__: value for value in (*_TYPES, add_version, dataclasses, pydantic, to_camel)},
}


def run_source(source, base, number):
    """Return the class `App` that the source defines on a base class. `evaluate` can use the names around it."""
    namespace = _GLOBALS | {"base": base, "Number": number}
    exec(source, namespace)
    namespace["App"].__namespace__ = namespace
    return namespace["App"]


def evaluate(model, code):
    """Return the value of source code in the module of a class from `run_source`."""
    return eval(code, model.__namespace__)


def render_class(model, base=""):
    options = ", ".join(f"{name}={value}" for name, value in model.config.items())
    parent = model.parent.name if model.parent else base
    if model.kind is Kind.PYDANTIC_DATACLASS:
        config = ", ".join(f"{name}={value}" for name, value in model.config.items() if name != "frozen")
        options = f"frozen={'frozen' in model.config}, config=dict({config})"
    if model.kind.is_dataclass:
        lines = [f"@{model.kind.value}(kw_only=True, {options})", f"class {model.name}({parent}):"]
    else:
        lines = [f"class {model.name}({parent or model.kind.value}, {options}):"]
    for name, field in model.fields.items():
        if not (model.parent and field is model.parent.fields.get(name)):
            lines.append(f"    {name}: {field.type.annotation}{_render_default(field, model.kind)}")
    lines.append(textwrap.indent(model.validator, "    "))
    return "\n".join(lines).replace(", )", ")").rstrip()


def _render_default(field, kind):
    """Return what follows the annotation of a field."""
    function = "dataclasses.field" if kind is Kind.DATACLASS else "Field"
    arguments = list(field.options)
    if field.default is not None:
        code = field.type.render(field.default)
        if not field.has_factory:
            if not arguments:
                return f" = {code}"
            arguments.insert(0, code)
        elif isinstance(field.default, Call) and not field.default.arguments:
            arguments.insert(0, f"default_factory={field.default.model.name}")
        else:
            factory = {"{}": "dict", "[]": "list"}.get(code, f"lambda: {code}")
            arguments.insert(0, f"default_factory={factory}")
    return f" = {function}({', '.join(arguments)})" if arguments else ""

"""Which attributes a derived value of a model depends on, read from the model's bytecode.

A connection pool or a random key cannot be compared with a rebuilt one, so only the code that makes it can tell whether
a push concerns it. The answer errs towards "depends": if `self` is used in any way other than `self.name`, the code is
taken to read everything.
"""

import dis
import inspect
from collections.abc import Iterator, Sequence
from functools import cached_property, lru_cache
from itertools import takewhile
from types import CodeType, FunctionType
from typing import Any, Literal, NamedTuple

from pydantic import BaseModel
from pydantic_settings import BaseSettings

EVERYTHING = "*"
"""Stands for all attributes in a set of dependencies."""
_INITIALISERS = ("model_post_init", "__init__")
_LIBRARIES = ("pydantic", "pydantic_settings", "tars_settings", "builtins")


class Dependencies(NamedTuple):
    """The attributes that a value is derived from during validation."""

    direct: frozenset[str]
    """Those in the expressions that are assigned to it."""
    possible: frozenset[str]
    """Also those that can decide whether it is assigned, or that can modify it afterwards."""


class _Step(NamedTuple):
    kind: Literal["read", "store", "local", "jump", "string"]
    name: str
    line: int


@lru_cache(maxsize=1024)
def property_dependencies(model: type[BaseModel], name: str) -> frozenset[str]:
    """Return the attributes that a cached property reads, also through other properties and methods."""
    return _resolve(model, {name})


@lru_cache(maxsize=1024)
def attribute_dependencies(model: type[BaseModel], name: str) -> Dependencies:
    """Return what validators, `model_post_init` and `__init__` derive a field or private attribute from."""
    direct, possible = _named_by_raw_validators(model, name)
    info = model.__private_attributes__.get(name) or model.__pydantic_fields__.get(name)
    has_factory = info is not None and info.default_factory is not None
    for function, steps in _initialisers(model):
        # The `__init__` of a nested model also gets the fields as arguments.
        has_fields = function == "__init__" and not issubclass(model, BaseSettings)
        everything = {EVERYTHING} if has_fields else _reads(steps)
        for position, step in enumerate(steps):
            if step.name == name and step.kind == "store":
                statement = list(takewhile(lambda other: other.line >= step.line, steps[position::-1]))  # noqa: B023
                earlier = steps[: position + 1 - len(statement)]
                direct |= everything if any(other.kind == "local" for other in statement) else _reads(statement)
                possible |= everything if any(other.kind == "jump" for other in earlier) else set()
            elif step.name == name or (step.name == EVERYTHING and not has_factory):
                possible |= everything
    return Dependencies(_resolve(model, direct) - {name}, _resolve(model, direct | possible) - {name})


def _named_by_raw_validators(model: type[BaseModel], name: str) -> tuple[set[str], set[str]]:
    """Return direct and possible dependencies from code that gets the other fields as a dict, and so names them."""
    decorators, info = model.__pydantic_decorators__, model.__pydantic_fields__.get(name)
    own: list[Any] = [it.func for it in decorators.field_validators.values() if name in it.info.fields]
    own += [info.default_factory] if info and info.default_factory_takes_validated_data else []
    of_model = [_strings(it.func) for it in decorators.model_validators.values() if it.info.mode != "after"]
    direct = {string for function in own for string in _strings(function)}
    possible = {string for strings in of_model if name in strings for string in strings}
    # A wrap validator has the instance in a local variable, so what it reads is unknown.
    wraps = [it.func for it in decorators.model_validators.values() if it.info.mode == "wrap"]
    unknown = {EVERYTHING for function in wraps for step in _steps(function) if step[:2] == ("store", name)}
    return direct & model.__pydantic_fields__.keys(), possible & model.__pydantic_fields__.keys() | unknown


def _strings(function: Any) -> set[str]:
    return {step.name for step in _steps(function) if step.kind == "string"}


@lru_cache(maxsize=256)
def _initialisers(model: type[BaseModel]) -> list[tuple[str, Sequence[_Step]]]:
    """Return the methods that run on a new instance, and those that they call, with their names."""
    validators = model.__pydantic_decorators__.model_validators
    names = {*_INITIALISERS, *(name for name, validator in validators.items() if validator.info.mode == "after")}
    return [(name, _steps(function)) for name in _reachable(model, names) for function in _definitions(model, name)]


def _resolve(model: type[BaseModel], names: set[str]) -> frozenset[str]:
    """Replace methods and properties by what they read. pydantic's own, such as `model_dump`, read everything."""
    reached = _reachable(model, names) - set(_INITIALISERS)
    return frozenset(EVERYTHING if hasattr(BaseModel, name) else name for name in reached)


def _reachable(model: type[BaseModel], names: set[str]) -> set[str]:
    found, pending = set(names), list(names)
    while pending:
        new = {name for function in _definitions(model, pending.pop()) for name in _reads(_steps(function))} - found
        found |= new
        pending += new
    return found


def _definitions(model: type[BaseModel], name: str) -> Iterator[Any]:
    """Yield the application's functions behind a method or property, in all base classes."""
    for base in model.__mro__:
        attribute = vars(base).get(name)
        if isinstance(attribute, cached_property):
            attribute = attribute.func
        elif isinstance(attribute, property):
            attribute = attribute.fget
        elif not (isinstance(attribute, FunctionType) or (callable(attribute) and hasattr(attribute, "__wrapped__"))):
            continue
        if isinstance(attribute, staticmethod) or attribute is None:
            continue
        if str(getattr(inspect.unwrap(attribute), "__module__", "")).partition(".")[0] not in _LIBRARIES:
            yield attribute


def _reads(steps: Sequence[_Step]) -> set[str]:
    return {step.name for step in steps if step.kind == "read"}


def _steps(function: Any) -> Sequence[_Step]:
    code = getattr(inspect.unwrap(function), "__code__", None)
    if code is None or not code.co_argcount:
        return [_Step("read", EVERYTHING, 0)]
    return _steps_of(code, code.co_varnames[0])


@lru_cache(maxsize=1024)
def _steps_of(code: CodeType, self_name: str) -> Sequence[_Step]:
    """Return what some code does with `self`, with other local variables, and where it branches."""
    steps = [_Step("read", name, 0) for name in code.co_names] if "super" in code.co_names else []
    instructions = [it for it in dis.get_instructions(code) if it.opname != "EXTENDED_ARG"]
    for instruction, following in zip(instructions, [*instructions[1:], instructions[-1]], strict=True):
        operation, argument = instruction.opname, instruction.argval
        line = (instruction.positions and instruction.positions.lineno) or 0
        if isinstance(argument, CodeType):
            steps += [step._replace(line=line) for step in _steps_of(argument, self_name)]
        elif operation == "LOAD_CONST" and isinstance(argument, str):
            steps.append(_Step("string", argument, line))
        elif operation == "STORE_ATTR":
            steps.append(_Step("store", argument, line))
        elif "JUMP" in operation or operation == "FOR_ITER":
            steps.append(_Step("jump", "", line))
        elif "LOAD_FAST" in operation or operation == "LOAD_DEREF":
            steps += _load(instruction, following, code, self_name, line)
    return steps


def _load(load: dis.Instruction, following: dis.Instruction, code: CodeType, self_name: str, line: int) -> list[_Step]:
    """Return the steps of an instruction that loads one or two variables."""
    names = load.argval if isinstance(load.argval, tuple) else (load.argval,)
    names = names[1:] if load.opname.startswith("STORE") else names
    others = {*code.co_varnames, *code.co_cellvars} - {self_name}
    steps = [_Step("local", "", line) for name in names if name in others]
    is_closure = load.opname != "LOAD_DEREF" and self_name in (*code.co_cellvars, *code.co_freevars)
    if self_name not in names or is_closure:
        return steps
    if self_name not in names[:-1] and following.opname in ("LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER_ATTR"):
        return [*steps, _Step("read", following.argval, line)]
    if self_name not in names[:-1] and following.opname in ("STORE_ATTR", "RETURN_VALUE"):
        return steps
    return [*steps, _Step("read", EVERYTHING, line)]

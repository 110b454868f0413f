"""Digests of the code in a settings class, which tell `check` whether a release changes a validator.

They are computed from source text, so they do not depend on the Python version or on values from the environment. A
digest also covers the application's functions and constants that the validator refers to by name.
"""

import ast
import hashlib
import inspect
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from tokenize import TokenError
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

from pydantic import BaseModel

from tars_settings.settings.fields import fields_of
from tars_settings.settings.fingerprints.source_code import function_source, module_source
from tars_settings.settings.fingerprints.statements import Statement, defined_names, outline

FILES = "files"
"""The name of the entry for the options that select dotenv files and secrets directories."""
MAX_HELPERS = 30
"""How many called functions a digest covers. Workers compute digests at startup."""
_LIBRARIES = {"pydantic", "pydantic_core", "pydantic_settings", "tars_settings", *sys.stdlib_module_names}
_READS_ALL = {"model_dump", "model_dump_json", "model_fields", "vars", "__dict__", "items", "values"}
_BOUNDS = ("gt", "ge", "lt", "le")
_UNPUBLISHED = ("multiple_of", "max_digits", "decimal_places", "allow_inf_nan", "tz_constraint", "now_op")
_UNPUBLISHED_BY_TYPE = {"dict": ("min_length", "max_length")} | dict.fromkeys(
    ("date", "time", "datetime", "timedelta"), _BOUNDS
)
_KEY_RULES = ("type", "expected", "members", "pattern", "min_length", "max_length", *_BOUNDS)
_FILE_OPTIONS = {"env_file", "secrets_dir"}
_READS_ENVIRONMENT = re.compile(r"getenv|environ\b|\b(config|env)[(.]")


class Fingerprint(NamedTuple):
    """The digest of some code, and the top-level fields that the code mentions."""

    digest: str
    reads: frozenset[str] = frozenset()


def record_source_code(model: type[BaseModel]) -> None:
    """Read the modules of a new class and its validators now, before a deployment can replace the files."""
    schema = model.__pydantic_core_schema__ if model.__pydantic_complete__ else {}
    functions = (it for it in _iter_validators(schema, {}, set()) if not isinstance(it, str))
    for module in {base.__module__ for base in model.__mro__} | {it.__module__ or "" for it in functions}:
        if module.partition(".")[0] not in _LIBRARIES:
            module_source(module)


def digests(model: type[BaseModel]) -> dict[str, str]:
    """Return the digests of `fingerprints`, for the schema."""
    return {name: it.digest for name, it in fingerprints(model).items()}


def fingerprints(model: type[BaseModel]) -> dict[str, Fingerprint]:
    """Return a fingerprint for each part of a class that JSON Schema cannot describe.

    The names are `field:NAME` for the validators and unpublished constraints of a top-level field, `model:NAME` for a
    model validator or constructor, `default:NAME` for a default that is read from the environment, and `FILES`.
    """
    found = {}
    for name, schema in _field_schemas(model.__pydantic_core_schema__).items():
        parts = list(_iter_validators(schema, _definitions(model), set()))
        if parts:
            found[f"field:{name}"] = _fingerprint(model, parts)
    hooks = {name: it.func for name, it in model.__pydantic_decorators__.model_validators.items()}
    hooks |= {name: getattr(model, name) for name in ("__init__", "model_post_init")}
    for name, hook in hooks.items():
        if _is_own(function := _unwrap(hook)):
            found[f"model:{name}"] = _fingerprint(model, [function])
    files: list[str] = []
    for base in reversed(model.__mro__):
        source = _own_source(base.__module__)
        if _READS_ENVIRONMENT.search(source) or any(option in source for option in _FILE_OPTIONS):
            for statement in outline(source).classes.get(base.__name__, ()):
                found |= _environment_defaults(statement)
                files += _file_options(statement)
    return found | ({FILES: Fingerprint(_digest(files))} if files else {})


def _environment_defaults(statement: Statement) -> dict[str, Fingerprint]:
    """Return the fingerprints of the fields that a class's statement defines with a default from the environment."""
    if statement.depth > 1 or not _READS_ENVIRONMENT.search(statement.text):
        return {}
    items = statement.parse()
    if not statement.depth:  # The body of a class can be on the line of its header.
        items = [item for node in items if isinstance(node, ast.ClassDef) for item in node.body]
    return {
        f"default:{name}": Fingerprint(_digest([text]))
        for item in items
        if isinstance(item, ast.AnnAssign) and item.value
        if _READS_ENVIRONMENT.search(text := statement.text_of(item.value))
        for name in defined_names(item)
    }


def _file_options(statement: Statement) -> list[str]:
    """Return the source of the options in a statement that select dotenv files and secrets directories."""
    nodes = statement.parse() if any(option in statement.text for option in _FILE_OPTIONS) else ()
    parts: list[ast.AST] = []
    for node in nodes:
        for inner in ast.walk(node):
            parts += [inner, *_as_keywords(inner)]
    return [ast.unparse(part) for part in parts if defined_names(part) & _FILE_OPTIONS]


def _as_keywords(node: ast.AST) -> list[ast.keyword]:
    """Return the entries of a dict literal as keyword arguments, so that both spellings have the same digest."""
    if not isinstance(node, ast.Dict):
        return []
    keywords = []
    for key, value in zip(node.keys, node.values, strict=True):
        if isinstance(key, ast.Constant):
            keywords.append(ast.keyword(str(key.value), value))
    return keywords


def _definitions(model: type[BaseModel]) -> dict[str, Any]:
    schema: Any = model.__pydantic_core_schema__
    return {it["ref"]: it for it in schema.get("definitions", ())}


def _field_schemas(schema: Any) -> Mapping[str, Any]:
    definitions = {it["ref"]: it for it in schema.get("definitions", ())}
    while schema and schema["type"] != "model-fields":
        schema = definitions.get(schema["schema_ref"]) if "schema_ref" in schema else schema.get("schema")
    return schema["fields"] if schema else {}


def _iter_validators(schema: Any, definitions: Mapping[str, Any], seen: set[str]) -> Iterator[FunctionType | str]:
    """Yield the application's functions in a core schema, and the constraints that `Schema` has no keyword for."""
    if isinstance(schema, dict):
        if isinstance(reference := schema.get("schema_ref"), str) and reference not in seen:
            seen.add(reference)
            yield from _iter_validators(definitions.get(reference), definitions, seen)
        if schema.get("post_init") and _is_own(hook := _unwrap(getattr(schema.get("cls"), "model_post_init", None))):
            yield hook
        is_node = isinstance(schema.get("type"), str)
        if is_node:
            yield from _iter_constraints(schema)
        for name, inner in schema.items():
            if not (is_node and name in ("metadata", "serialization", "default", "config", "computed_fields")):
                yield from _iter_validators(inner, definitions, seen)
    elif isinstance(schema, list | tuple):
        for inner in schema:
            yield from _iter_validators(inner, definitions, seen)
    elif callable(schema) and _is_own(function := _unwrap(schema)):
        yield function


def _iter_constraints(node: Mapping[str, Any]) -> Iterator[str]:
    for name in (*_UNPUBLISHED, *_UNPUBLISHED_BY_TYPE.get(node["type"], ())):
        if node.get(name) is not None:
            yield f"{name}={node[name]}"
    if node["type"] == "dict" and (keys := node.get("keys_schema", {})).get("type") not in (None, "any"):
        rules = [f"{name}={keys[name]}" for name in _KEY_RULES if name in keys]
        if rules != ["type=str"]:
            yield f"keys {rules}"


def _unwrap(value: Any) -> Any:
    """Return the function behind a method, property, partial or decorator."""
    if isinstance(value, partial | property):
        return _unwrap(value.func if isinstance(value, partial) else value.fget)
    if inspect.ismethod(value) or isinstance(value, classmethod | staticmethod):
        return _unwrap(value.__func__)
    return inspect.unwrap(value) if isinstance(value, FunctionType) else value


def _is_own(value: Any) -> bool:
    return isinstance(value, FunctionType) and (value.__module__ or "").partition(".")[0] not in _LIBRARIES


def _fingerprint(model: type[BaseModel], parts: Sequence[FunctionType | str]) -> Fingerprint:
    queue = [part for part in dict.fromkeys(parts) if not isinstance(part, str)]
    texts, mentioned = [part for part in parts if isinstance(part, str)], set[str]()
    limit = len(queue) + MAX_HELPERS
    for function in queue:  # The list grows during the loop.
        names = sorted(_iter_names(function.__code__))
        mentioned.update(names)
        try:
            texts.append(function_source(function))
        except (OSError, SyntaxError, TokenError):
            texts.append(repr(names))
        module_outline = outline(_own_source(function.__module__))
        modules = [it for name in names if isinstance(it := function.__globals__.get(name), ModuleType)]
        spaces = [function.__globals__, *map(vars, model.__mro__)]
        with suppress(ValueError):  # A closure variable may not have a value yet.
            spaces.append(inspect.getclosurevars(function).nonlocals)
        spaces += [vars(module) for module in modules if module.__name__.partition(".")[0] not in _LIBRARIES]
        for name in dict.fromkeys(names):
            assigned = module_outline.assignments(name)
            texts += assigned
            for value in (_unwrap(space[name]) for space in spaces if name in space):
                if _is_own(value) and value not in queue and len(queue) < limit:
                    queue.append(value)
                elif not assigned and type(value) in (int, float):  # A string could be a secret.
                    texts.append(repr(value))
    fields = fields_of(model).values()
    reads = (f.name for f in fields if mentioned & _READS_ALL or not mentioned.isdisjoint((f.name, *f.inputs)))
    return Fingerprint(_digest(texts), frozenset(reads))


def _iter_names(code: CodeType) -> Iterator[str]:
    """Yield the names and string constants in a function."""
    yield from (*code.co_names, *code.co_freevars)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _iter_names(constant)
        else:
            items = constant if isinstance(constant, tuple | frozenset) else [constant]
            yield from (item for item in items if isinstance(item, str))


def _own_source(module: str) -> str:
    """Return the source of one of the application's modules. Empty for a library."""
    return "" if module.partition(".")[0] in _LIBRARIES else module_source(module)


def _digest(texts: Iterable[str]) -> str:
    # Short on purpose: source code can contain a password, and a collision only hides one change in four billion.
    return hashlib.sha256(" ".join("\n".join(texts).split()).encode(errors="replace")).hexdigest()[:8]

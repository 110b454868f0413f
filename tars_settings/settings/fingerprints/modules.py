"""What a validator may depend on beyond the code that it names: the whole modules around that code."""

import ast
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from importlib.util import resolve_name
from types import FunctionType, ModuleType

from pydantic import BaseModel

from tars_settings.settings.annotations import all_types_in
from tars_settings.settings.fingerprints.source_code import is_library, own_source
from tars_settings.settings.fingerprints.statements import Statement, outline

_IMPORT = re.compile(r"(?:from|import)\s+(\w+)")
_ANNOTATED_NAME = re.compile(r"(\w+)\s*:")
_DOCSTRING_STARTS = ('"""', 'r"""', "'''")


def find_modules(function: FunctionType, names: Collection[str]) -> set[str]:
    """Return the module of a function, and those from which it gets any of the *names* that it mentions."""
    modules = {function.__module__}
    # Leave out what a function imports when it runs: a worker may have imported that, while `check` has not.
    global_names = function.__globals__.keys() & names
    for name in global_names:
        value = function.__globals__[name]
        if isinstance(value, ModuleType):
            modules.add(value.__name__)
        elif isinstance(value, type):
            modules.add(value.__module__)
    # A constant does not know where it was defined, so read the import that has brought it here.
    package = function.__globals__.get("__package__")
    for node in _iter_imports(function.__module__):
        if any((alias.asname or alias.name) in global_names for alias in node.names):
            # A relative import can be invalid, if the module catches the error and tries another one.
            with suppress(ImportError):
                modules.add(resolve_name("." * node.level + (node.module or ""), package))
    return modules


def _iter_imports(module: str) -> Iterator[ast.ImportFrom]:
    """Yield a module's `from` imports, except for those from libraries."""
    for statement in outline(own_source(module)).statements:
        if statement.text.startswith("from ") and not _is_library_import(statement):
            yield from (node for node in statement.parse() if isinstance(node, ast.ImportFrom))


def list_fields_by_class(model: type[BaseModel]) -> dict[str, set[str]]:
    """Return the fields of a settings class and of the models in it, by the name of each class and base."""
    fields: dict[str, set[str]] = {}
    for type_ in all_types_in(model):
        if isinstance(type_, type) and issubclass(type_, BaseModel):
            for base in type_.__mro__:
                fields.setdefault(base.__name__, set()).update(type_.model_fields)
    return fields


def list_code(module: str, fields_by_class: Mapping[str, Collection[str]]) -> list[str]:
    """Return the statements of a module, each with its indentation.

    Docstrings, imports from libraries and the given fields are left out, or adding a setting would cast doubt on every
    validator. The schema shows how a field has changed.
    """
    module_outline = outline(own_source(module))
    # Identify a statement by `id`, because another class may have an equal one.
    fields: set[int] = set()
    for class_name, names in fields_by_class.items():
        body = module_outline.classes.get(class_name, ())
        fields.update(id(statement) for statement in body if _is_plain_field(statement, names))
    texts = []
    for statement in module_outline.statements:
        if id(statement) in fields or statement.text.startswith(_DOCSTRING_STARTS) or _is_library_import(statement):
            continue
        texts.append(f"{statement.depth} {statement.text}")
    return texts


def _is_plain_field(statement: Statement, names: Collection[str]) -> bool:
    """Return whether a statement of a class declares a field, without a validator that may have arguments."""
    target = _ANNOTATED_NAME.match(statement.text)
    return statement.depth == 1 and target is not None and target[1] in names and "Validator(" not in statement.text


def _is_library_import(statement: Statement) -> bool:
    match = _IMPORT.match(statement.text)
    return match is not None and is_library(match[1])

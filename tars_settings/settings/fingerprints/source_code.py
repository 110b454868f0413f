"""The application's source code as it was when first read. A deployment can replace the files of a running process."""

import inspect
import sys
from types import FunctionType

_LIBRARIES = {"pydantic", "pydantic_core", "pydantic_settings", "tars_settings", *sys.stdlib_module_names}
_sources: dict[str, tuple[object, str]] = {}
"""Each module's spec and source, by name. `importlib.reload` replaces the spec, which marks the source as stale."""


def module_source(name: str) -> str:
    """Return the source of an imported module. Empty if the application is deployed without it."""
    module = sys.modules.get(name)
    spec = getattr(module, "__spec__", None) or module
    if name not in _sources or _sources[name][0] is not spec:
        try:
            source = inspect.getsource(module) if module else ""
        except Exception:
            # A module's loader can raise anything. Ignore the error, or defining a settings class would fail.
            source = ""
        _sources[name] = spec, source
    return _sources[name][1]


def is_library(module: str) -> bool:
    """Return whether a module belongs to Python, pydantic or this library, and so has no code of the application."""
    return module.partition(".")[0] in _LIBRARIES


def own_source(module: str) -> str:
    """Return the source of one of the application's modules. Empty for a library."""
    return "" if is_library(module) else module_source(module)


def function_source(function: FunctionType) -> str:
    """Return the source of a function. Raises OSError, SyntaxError or TokenError if it is unavailable."""
    code = function.__code__
    is_in_module = code.co_filename == getattr(sys.modules.get(function.__module__), "__file__", None)
    lines = module_source(function.__module__).split("\n")[code.co_firstlineno - 1 :] if is_in_module else []
    return "".join(inspect.getblock([f"{line}\n" for line in lines])) if any(lines) else inspect.getsource(function)

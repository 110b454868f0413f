"""The members without an underscore that a release's public classes have, documented or not.

Every release can run this file as `python members.py CLASS...`, so it imports nothing from the package or the tests.
"""

import ast
import inspect
import json
import sys
from collections.abc import Iterable, Iterator
from pkgutil import resolve_name
from textwrap import dedent


def list_members(paths: Iterable[str]) -> set[str]:
    """Return names such as `tars_settings.Fleet.push`, for those *paths* that are classes in this release."""
    members = set()
    for path in paths:
        try:
            class_ = resolve_name(path)
        except (AttributeError, ImportError):
            continue
        for base in getattr(class_, "__mro__", ()):
            if base.__module__.startswith("tars_settings"):
                names = (*vars(base), *inspect.get_annotations(base), *_iter_instance_attributes(base))
                members |= {f"{path}.{name}" for name in names if not name.startswith("_")}
    return members


def _iter_instance_attributes(class_: type) -> Iterator[str]:
    for member in vars(class_).values():
        function = inspect.unwrap(member) if inspect.isfunction(member) else None
        if function is None or not function.__code__.co_filename.endswith(".py"):  # A dataclass generates methods.
            continue
        for node in ast.walk(ast.parse(dedent(inspect.getsource(function)))):
            match node:
                case ast.Attribute(ast.Name("self"), name, ast.Store()):
                    yield name


if __name__ == "__main__":
    print(json.dumps(sorted(list_members(sys.argv[1:]))))

"""Test helpers for applications that use tars-settings: an in-memory fleet, overrides and a pytest plugin."""

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tars_settings.testing.fleet import InMemoryFleet as InMemoryFleet
    from tars_settings.testing.overrides import override as override

# pytest imports this package on every run to load the plugin. `__getattr__` imports these modules only on first use, so
# that test runs that do not need them start faster.
_MODULES = {"InMemoryFleet": "fleet", "override": "overrides"}
__all__ = list(_MODULES)


# Hide `__getattr__` from type checkers. If they saw it, they would accept any misspelt name from this module.
if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(f"{__name__}.{_MODULES[name]}"), name)


def __dir__() -> list[str]:
    return [*globals(), *_MODULES]

"""Live, signed settings for a fleet of Python workers over MQTT, without a server."""

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tars_settings.errors import BrokerError as BrokerError
    from tars_settings.errors import ConfigurationError as ConfigurationError
    from tars_settings.errors import ConflictError as ConflictError
    from tars_settings.errors import PushError as PushError
    from tars_settings.errors import StorageError as StorageError
    from tars_settings.errors import TarsSettingsError as TarsSettingsError
    from tars_settings.fleet.fleet import Fleet as Fleet
    from tars_settings.fleet.fleet import Setting as Setting
    from tars_settings.fleet.history.log import PastPush as PastPush
    from tars_settings.fleet.push.pending import PushResult as PushResult
    from tars_settings.fleet.push.pending import WorkerKey as WorkerKey
    from tars_settings.fleet.snapshot.workers import Worker as Worker
    from tars_settings.live.fetch import fetch as fetch
    from tars_settings.live.live import Live as Live
    from tars_settings.live.live import join as join
    from tars_settings.live.watch import Change as Change
    from tars_settings.protocol.status import Status as Status
    from tars_settings.settings.explain import Explanation as Explanation
    from tars_settings.settings.explain import Origin as Origin
    from tars_settings.settings.explain import explain as explain
    from tars_settings.settings.model import FleetSettingsSource as FleetSettingsSource
    from tars_settings.settings.model import Settings as Settings
    from tars_settings.settings.model import SettingsConfigDict as SettingsConfigDict

# Loaded when they are used. So a program that only reads its settings does not load the MQTT client.
_NAMES = {
    "errors": "BrokerError ConfigurationError ConflictError PushError StorageError TarsSettingsError",
    "fleet.fleet": "Fleet Setting",
    "fleet.history.log": "PastPush",
    "fleet.push.pending": "PushResult WorkerKey",
    "fleet.snapshot.workers": "Worker",
    "live.fetch": "fetch",
    "live.live": "Live join",
    "live.watch": "Change",
    "protocol.status": "Status",
    "settings.explain": "Explanation Origin explain",
    "settings.model": "FleetSettingsSource Settings SettingsConfigDict",
}
_MODULES = {name: module for module, names in _NAMES.items() for name in names.split()}
__all__ = list(_MODULES)


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = getattr(importlib.import_module(f"{__name__}.{_MODULES[name]}"), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return [*globals(), *_MODULES]

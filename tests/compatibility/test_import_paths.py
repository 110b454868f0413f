"""Every import path that the documentation of a release named still resolves, wherever the code moves."""

from pkgutil import resolve_name

import pytest

DOCUMENTED_NAMES = {
    "tars_settings": (
        "Change Explanation Fleet FleetSettingsSource Live Origin PastPush PushResult Settings SettingsConfigDict "
        "explain fetch join"
    ),
    "tars_settings.errors": (
        "BrokerError ConfigurationError FrozenSettingsError LoginRefusedError PushError StorageError TarsSettingsError"
    ),
    "tars_settings.fleet.fleet": "Setting",
    "tars_settings.fleet.history": "PastPush",
    "tars_settings.fleet.observer": "Worker",
    "tars_settings.fleet.push": "PushResult WorkerKey",
    "tars_settings.protocol.status": "Status",
    "tars_settings.settings.explain": "Explanation Origin",
    "tars_settings.settings.schema": "SettingInfo",
    "tars_settings.testing": "InMemoryFleet override",
    "tars_settings.ui": "create_app",
    "tars_settings.ui.answers": "ServiceAnswer SettingAnswer SettingsAnswer WorkerAnswer WorkersAnswer",
}
"""Only add to this table. `interface.json` covers the names that the packages export."""


@pytest.mark.parametrize(
    "path", [f"{module}:{name}" for module, names in DOCUMENTED_NAMES.items() for name in names.split()]
)
def test_a_documented_import_path_resolves(path: str) -> None:
    assert callable(resolve_name(path))

"""The services and settings with values that this host has stored. A shell proposes them after Tab, also offline."""

from tars_settings.errors import TarsSettingsError
from tars_settings.fleet.credentials import MESSAGES_FILE, load_operator_config
from tars_settings.protocol.names import Topics
from tars_settings.protocol.store import JournalStore
from tars_settings.storage.replica import Replica


def find_services(_: str) -> list[str]:
    """Return services, groups and workers."""
    store = _load_store()
    return sorted(store.scopes) if store else []


def find_keys(service: str) -> list[str]:
    """Return the settings of a service."""
    store = _load_store()
    return sorted({assignment.key for assignment in store.assignments([service])}) if store else []


def diff_values(service: str) -> list[str]:
    """Return the beginnings of KEY=VALUE."""
    return [f"{key}=" for key in find_keys(service)]


def _load_store() -> JournalStore | None:
    """Return the journals that the last command has stored, or None without a fleet."""
    try:
        config = load_operator_config()
    except TarsSettingsError:
        return None
    assert config.fleet_key
    topics = Topics(config.prefix)
    messages = Replica(config.fleet_dir / MESSAGES_FILE).load()
    store = JournalStore(config.fleet_key, topics, topics.find_scopes(messages))
    store.load(messages)
    return store

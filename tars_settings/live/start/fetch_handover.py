"""What `fetch` leaves behind for a later `join`, and for the next process on the host.

`fetch` soon gives up on a silent network if the host has cached values. The network may only be slow, though, and the
cached values may crash the application before it can join and learn of a rollback. Giving up is therefore recorded as a
*stale start*. Until a process joins, later processes wait for their full timeout.
"""

import os
from contextlib import suppress
from pathlib import Path
from weakref import WeakValueDictionary

from tars_settings.config import FleetConfig
from tars_settings.errors import StorageError
from tars_settings.storage.private_files import write_private_file

unsaved_messages: dict[tuple[Path, str], dict[str, bytes]] = {}
"""The messages that `fetch` has read but could not store, by fleet directory and service."""

warned_objects = WeakValueDictionary[int, object]()
"""The objects that `fetch` has returned with a warning that they receive no live updates, by ID."""

_own_stale_starts: set[Path] = set()


def has_stale_start(config: FleetConfig, service: str) -> bool:
    """Return whether another process gave up on the broker early, and none has joined since."""
    path = _path(config, service)
    return path not in _own_stale_starts and os.path.exists(path)


def set_stale_start(config: FleetConfig, service: str, *, is_stale: bool) -> None:
    """Record a stale start, or clear the record. Write errors are ignored."""
    path = _path(config, service)
    with suppress(OSError, StorageError):
        if is_stale:
            _own_stale_starts.add(path)
            write_private_file(path, b"", sync=False)
        else:
            path.unlink()


def _path(config: FleetConfig, service: str) -> Path:
    return config.fleet_dir / f"{service}.stale-start"

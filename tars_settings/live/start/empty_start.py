"""The warning for a process that starts on its defaults, because neither the broker nor the cache gave it values."""

from collections.abc import Sequence
from pathlib import Path

from tars_settings.config import FleetConfig
from tars_settings.logs import GuardedLogger
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import ALL
from tars_settings.settings.stored_values import has_last_known_good

_log = GuardedLogger()
_warned: set[tuple[Path, str]] = set()
"""By fleet directory and service. `fetch` and a server can both start a service, which can have several classes."""


def warn_if_empty(config: FleetConfig, service: str, assignments: Sequence[Assignment]) -> None:
    """Log once if a start that has not read the broker has no *assignments*, unless the cache shows that none exist."""
    has_values = any(it.scope != ALL for it in assignments)  # Another service on this host may have cached `_all`.
    if has_values or (config.fleet_dir, service) in _warned or has_last_known_good(config, service):
        return
    _warned.add((config.fleet_dir, service))
    _log.warning("%s starts without pushed values, because none are cached: using local values and defaults", service)

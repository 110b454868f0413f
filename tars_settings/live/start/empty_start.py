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
"""The fleet directories and services for which the warning was logged.

Otherwise, `fetch` and a server could both log it, and so could each class of a service.
"""


def warn_if_empty(config: FleetConfig, service: str, assignments: Sequence[Assignment]) -> None:
    """Warn once that a service starts without pushed values. Call this only if the broker has not been read.

    A last-known-good file suppresses the warning, because it shows that this host has read the service's values before.
    """
    # Ignore values pushed to `_all`. Another service on this host may have cached those, so they do not show that this
    # service's own values were ever read.
    has_values = any(it.scope != ALL for it in assignments)
    if has_values or (config.fleet_dir, service) in _warned or has_last_known_good(config, service):
        return
    _warned.add((config.fleet_dir, service))
    _log.warning("%s starts without pushed values, because none are cached: using local values and defaults", service)

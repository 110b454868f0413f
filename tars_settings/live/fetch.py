"""`fetch()`: a one-off read of the fleet's latest settings."""

import logging
from functools import partial
from typing import TypeVar

from tars_settings.connection.handler import ClientHandler
from tars_settings.connection.runtime import resolve_runtime
from tars_settings.errors import BrokerError
from tars_settings.live.worker import log_no_live_updates, new_client
from tars_settings.settings.model import (
    Settings,
    config_of,
    log_rejections,
    read_sources,
    require_fleet_source,
    service_name,
)
from tars_settings.settings.stored_values import load_last_known_good, unfreeze
from tars_settings.settings.testing_state import objects
from tars_settings.settings.validation.snapshot import build_snapshot

S = TypeVar("S", bound=Settings)

_log = logging.getLogger("tars_settings")


def fetch(model: type[S], timeout_s: float = 5.0) -> S:
    """Connect, return the latest settings and disconnect. Intended for cron jobs and scripts.

    If the broker is unreachable within *timeout_s*, logs a warning and returns the values from the local cache.
    Temporary overrides are ignored, because the process would not notice when they expire.
    """
    service, local = service_name(model), read_sources(model)
    config = config_of(model, local)
    if not config.follows_fleet:
        log_no_live_updates(model, config)
        return model()
    require_fleet_source(model, local)
    unfreeze(config, service)
    client = new_client(config.require_fleet(), service, resolve_runtime(config.broker))
    reader = ClientHandler()
    reader.continues_after_fork = False  # Only this thread needs the result, and a forked child does not inherit it.
    client.start(reader)
    try:
        client.catch_up(timeout_s, max_duration_s=timeout_s)
    except BrokerError as error:
        _log.warning("the settings of %s may be stale: %s", service, error)
    finally:
        client.close()
    assignments = client.peer.store.assignments(config.scopes_of(service))
    settings = model.__new__(model)
    last_known_good = partial(load_last_known_good, config, service)
    log_rejections(build_snapshot(model, local, assignments, None, last_known_good, settings).refused)
    objects[id(settings)] = settings
    return settings

"""`fetch()`: creating a settings object from the fleet's latest values."""

import logging
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from secrets import token_hex
from typing import Any, TypeVar

from tars_settings.config import FleetConfig
from tars_settings.connection.client import Client
from tars_settings.connection.handler import ClientHandler
from tars_settings.connection.probe import FreshnessGuard
from tars_settings.connection.problems import INCOMPLETE_READ
from tars_settings.connection.runtime import Runtime, resolve_runtime
from tars_settings.errors import StorageError
from tars_settings.live.startup import has_stale_start, set_stale_start, unsaved_messages
from tars_settings.live.worker import log_no_live_updates, new_client
from tars_settings.protocol.merge import Assignment, effective
from tars_settings.protocol.temporary import ends_at
from tars_settings.settings.constructor import Call, capture_arguments
from tars_settings.settings.model import (
    Settings,
    config_of,
    has_own_init,
    log_rejections,
    read_with_arguments,
    require_fleet_source,
    service_name,
)
from tars_settings.settings.stored_values import (
    encode_assignments,
    fill_gaps,
    load_last_known_good,
    open_last_known_good,
    unfreeze,
)
from tars_settings.settings.testing_state import objects, overrides
from tars_settings.settings.validation.snapshot import build_snapshot
from tars_settings.text import printable

S = TypeVar("S", bound=Settings)

_log = logging.getLogger("tars_settings")


def fetch(model: type[S], timeout_s: float = 5.0, *, arguments: Mapping[str, Any] | None = None) -> S:
    """Return a new settings object with the fleet's latest values, and save them in the local cache.

    Use it in place of `Settings()`, and pass the result to `join` for live updates. A script needs only `fetch`.

    Blocks for up to *timeout_s*. A host with cached values gives up sooner if connecting fails or takes more than a
    second per server. If the broker does not respond, `fetch` logs a warning and uses the cache, or else the defaults.

    Temporary overrides are included and logged. They expire in the returned object only if you pass it to `join`.

    Args:
        model: The settings class.
        timeout_s: How long to wait for the broker at most.
        arguments: Keyword arguments for the constructor, such as `{"_env_file": "prod.env", "debug": True}`.

    Raises:
        ConfigurationError: a `TARS_SETTINGS_*` environment variable or a key file is unusable.
        ValidationError: the local settings are invalid or incomplete.
    """
    service, arguments = service_name(model), dict(arguments or {})
    call = Call((), arguments)
    captured = capture_arguments(model, call) if has_own_init(model) else None
    if captured is None and has_own_init(model) and arguments:
        return model(**arguments)  # Raises the error that ended the capture.
    passed = arguments if captured is None else captured
    local = read_with_arguments(model, passed, None if captured is None else call)
    config = config_of(model, local)
    if not config.follows_fleet:
        log_no_live_updates(model, config)
        return model(**arguments)
    require_fleet_source(model, local)
    if _is_isolated_test(model, config):
        return model(**arguments)
    unfreeze(config, service)
    runtime = resolve_runtime(config.broker)
    assignments, is_fresh = _read_fleet(config, service, runtime, timeout_s)
    settings = model.__new__(model)
    last_known_good = partial(load_last_known_good, config, service)
    snapshot = build_snapshot(model, local, assignments, None, last_known_good, settings)
    log_rejections(snapshot.refused)
    _log_temporary(service, snapshot.assignments, runtime)
    if is_fresh:
        _save_last_known_good(config, service, snapshot.assignments, runtime)
    object.__setattr__(settings, "__arguments__", passed)
    objects[id(settings)] = settings
    return settings


def _is_isolated_test(model: type[Settings], config: FleetConfig) -> bool:
    """Return whether pytest is only importing modules or the class is overridden, and the fleet is a real one."""
    is_collecting = "PYTEST_VERSION" in os.environ and "PYTEST_CURRENT_TEST" not in os.environ
    is_overridden = any(issubclass(model, overridden) for overridden, _ in overrides)
    is_in_memory = config.require_fleet().broker.startswith("memory:")
    return ((is_collecting and "pytest" in sys.modules) or is_overridden) and not is_in_memory


def _read_fleet(
    config: FleetConfig, service: str, runtime: Runtime, timeout_s: float
) -> tuple[Sequence[Assignment], bool]:
    """Return the assignments in effect, and whether the broker has confirmed that they are the latest."""
    client = new_client(config.require_fleet(), service, runtime)
    # The replica is shared, so only a journal or a file of this service shows that it has been here before.
    has_cache = bool(client.peer.store.journals(service)) or _has_last_known_good(config, service)
    reader = ClientHandler()
    reader.continues_after_fork = False  # Only this thread needs the result, and a forked child does not inherit it.
    guard = FreshnessGuard(runtime, client.peer.store.topics, lambda: [service])
    reader.accept_server = guard.check
    client.start(reader)
    try:
        is_complete = _wait_for_values(client, guard, config, service, timeout_s, has_cache=has_cache)
        reason = "; ".join(client.problems) or f"{client.server} is not responding: {INCOMPLETE_READ}"
    finally:
        if client.peer.is_connected:
            client.close()
        else:  # `close` would wait for a thread that is blocked in `connect`.
            client.end()
            client.wake()
    scopes = config.scopes_of(service)
    with client.signal.lock:
        store, assignments = client.peer.store, client.peer.assignments(scopes)
    if is_fresh := is_complete and store.trust.document is not None:
        guard.warn_if_unchecked()
        _save_messages(client, config, service)
    else:
        _log.warning("the settings of %s may be stale: %s", service, reason)
    if store.has_gaps:
        return fill_gaps(assignments, store, scopes, load_last_known_good(config, service)), is_fresh
    return assignments, is_fresh


def _wait_for_values(
    client: Client, guard: FreshnessGuard, config: FleetConfig, service: str, timeout_s: float, *, has_cache: bool
) -> bool:
    """Block until the client has caught up, or waiting is no longer worthwhile. Return whether it has caught up."""
    peer, end_s = client.peer, time.monotonic() + timeout_s

    def has_failed() -> bool:  # Without cached values, it is better to wait for the next attempt.
        return has_cache and bool(client.problems) and not peer.is_connected

    if has_cache and timeout_s > (connect_wait_s := client.runtime.cached_connect_wait_s):
        if _wait_per_server(
            client, lambda: peer.is_connected or guard.has_probed or has_failed(), connect_wait_s, end_s
        ):
            set_stale_start(config, service, is_stale=False)
        elif not has_stale_start(config, service):
            set_stale_start(config, service, is_stale=True)
            return False
    client.signal.wait(lambda: peer.completed_catch_ups or has_failed(), max(0.0, end_s - time.monotonic()))
    return bool(peer.completed_catch_ups) and not peer.is_truncated


def _wait_per_server(client: Client, condition: Callable[[], bool], wait_s: float, end_s: float) -> bool:
    """Return whether *condition* holds within *wait_s* of the client's first attempt on its latest server."""
    left_s = wait_s
    while not client.signal.wait(condition, left_s):
        switched_s = transport.switched_s if (transport := client.transport) else 0.0
        if (left_s := min(switched_s + wait_s, end_s) - time.monotonic()) <= 0:
            return condition()
    return True


def _save_messages(client: Client, config: FleetConfig, service: str) -> None:
    """Make sure that a `join` in this process starts from what the client has read, even if the disk is unusable."""
    with client.signal.lock:
        topics = [client.peer.store.topics.trust, *client.peer.store.journal_topics()]
        messages = client.peer.messages(topics)
    try:
        client.save_now(topics)
    except StorageError:
        unsaved_messages[config.fleet_dir, service] = messages


def _has_last_known_good(config: FleetConfig, service: str) -> bool:
    return os.path.isdir(config.fleet_dir) and open_last_known_good(config, service).load(service) is not None


def _save_last_known_good(
    config: FleetConfig, service: str, assignments: Sequence[Assignment], runtime: Runtime
) -> None:
    files = open_last_known_good(config, service, token_hex(8), sync=runtime.sync_to_disk)
    try:
        for name, content in encode_assignments(config, service, assignments).items():
            files.save(name, content)
    except StorageError as error:
        _log.warning("%s. Until this is fixed, starting without the broker uses stale settings", error)
    finally:
        files.close()


def _log_temporary(service: str, assignments: Sequence[Assignment], runtime: Runtime) -> None:
    if temporary := [assignment for assignment in effective(assignments) if assignment.for_s]:
        _log.warning(
            "%s starts with a temporary override of %s, which expires in %.0f s only if the object is passed to join()",
            service,
            printable(", ".join(sorted({assignment.key for assignment in temporary}))),
            min(map(ends_at, temporary)) - runtime.clock.time(),
        )

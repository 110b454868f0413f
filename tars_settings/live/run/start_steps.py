"""The steps with which a handle starts a run.

`Live.start_as` takes them in this order, and holds the handle's lock meanwhile:

1. `join_fleet` finds the worker. Until it returns, the handle is not running, and `close` has nothing to close.
2. `load_settings` builds the first settings. From here on, another thread or a signal handler can close the run.
3. `report_start` tells the worker of them.
4. `start_lasting_callbacks` starts the callbacks, and lets a server wait for the fleet.
5. `prepare_refusal` decides whether a server may go on.
"""

import asyncio
import logging
import time
from collections.abc import Sequence
from typing import Any, NamedTuple, cast

from tars_settings.errors import BrokerError, NotReady
from tars_settings.live.binding.binding import Binding
from tars_settings.live.callbacks.callback import Subscription
from tars_settings.live.callbacks.early_reads import is_forked_child, lacks_only_temporary_values, rebuild_first_object
from tars_settings.live.change import Change
from tars_settings.live.holders import Starter
from tars_settings.live.process.crash_detection import detect_ending
from tars_settings.live.process.ending import MAX_STARTUP_WAIT_S
from tars_settings.live.run.run import Run
from tars_settings.live.start.empty_start import frozen_start_error, is_empty, unread_start_error
from tars_settings.live.start.fetch_handover import set_stale_start, warned_objects
from tars_settings.live.start.required_values import explain_unread, load_first_settings
from tars_settings.live.worker import FrozenWorker, LocalWorker, join_worker, leave_worker, log_no_live_updates
from tars_settings.logs import GuardedLogger
from tars_settings.settings.model import Settings
from tars_settings.settings.provenance import Provenance
from tars_settings.settings.stored_values import unfreeze_worker

CACHED_WAIT_S = 1.0
"""How long a starting server waits for the broker if it already has values.

The wait is short, because uvicorn abandons a reload after 5 s.
"""
FIRST_CALLS_WAIT_S = 1.0
"""How long a starting server waits for the first calls of its callbacks, before it goes on to serve or fork."""

_log = GuardedLogger()


class BeforeStart[S: Settings](NamedTuple):
    """What the application had before a start replaced it."""

    current: S | NotReady
    """The last settings of the handle's earlier runs, or a `NotReady` if none has loaded any."""
    provenance: Provenance | None
    """That of the joined object. None for a joined class, and for an object that has skipped validation."""


def join_fleet(binding: Binding[Any], starter: Starter) -> LocalWorker | None:
    """Connect a binding to its service's worker, and return the worker. Return None if there are no live updates.

    Blocks after a crash. If this raises, the binding has no worker.
    """
    if not binding.config.follows_fleet:
        _report_no_live_updates(binding)
        return None
    worker = join_worker(binding)
    try:
        binding.notifier = worker.client.notifier
        # If the previous process crashed, wait for the broker before loading the settings. A cached value may have
        # caused the crash, and the broker may hold a correction.
        if starter is not Starter.POOL:
            worker.wait_after_crash()
    except BaseException as error:
        # Undo `join_worker`. Otherwise the worker would wait forever for this class's settings, and never publish its
        # status.
        leave_worker(worker, binding, ending=detect_ending(error))
        raise
    return worker


def _report_no_live_updates(binding: Binding[Any]) -> None:
    # If the instance came from `fetch`, `fetch` has already logged this warning, so do not repeat it.
    if id(binding.instance) not in warned_objects:
        log_no_live_updates(binding.model, binding.config)
    if binding.config.has_fleet:
        # The kill switch has turned off live updates. Connect once anyway, only to report that to operators.
        frozen = FrozenWorker(binding.config, binding.service, binding.runtime)
        frozen.client.start(frozen)


def load_settings(run: Run[Any], began_s: float) -> None:
    """Build the first settings, or raise the validation error.

    *began_s* is the monotonic time before `join_fleet`, whose wait for the broker counts towards this one's limit.
    """
    load_first_settings(run.binding, run.client, began_s + MAX_STARTUP_WAIT_S)


def report_start(run: Run[Any]) -> None:
    """Have the worker log, save and report the first settings. Without a worker, warn if nothing is cached."""
    binding, worker = run.binding, run.worker
    if worker is None:
        if _is_empty(run):
            _log.warning("%s starts without pushed values, because none are cached", binding.service)
        return
    if binding.resolution and _log.isEnabledFor(logging.DEBUG):
        worker.unlogged_starts.append(binding.resolution)
    # `fetch` may have left a marker file that makes the next start wait longer for the broker, in case the cached
    # values crash the application. Delete the file, because this worker is now running, and will receive
    # whatever `fetch` has missed.
    set_stale_start(binding.config, binding.service, is_stale=False)
    # The worker saves the last-known-good values after each catch-up with the broker. If it has caught up before
    # this class was loaded, this class's values are not saved yet.
    if worker.client.peer.completed_catch_ups:
        worker.client.request_save()
    # Have the worker publish its status, which must now list the values that this class has rejected.
    run.wake()


def start_lasting_callbacks[S: Settings](
    run: Run[S],
    lasting: Sequence[Subscription[S]],
    loop: asyncio.AbstractEventLoop | None,
    starter: Starter,
    before: BeforeStart[S],
) -> None:
    """Start the callbacks that were added before this run, and block briefly if *starter* is a server.

    The callbacks get any change from the settings that the application has read. Async ones run on *loop*.
    """
    seen = _find_seen(run, before)
    read = rebuild_first_object(run.binding) if seen is None else seen
    is_missed = isinstance(before.current, NotReady) and not _repeats_at_restart(run, before.provenance)
    run.binding.first_readable = read if is_missed and read is not None else run.current

    if seen is None and starter.is_server:
        # The application has not read `current` yet, so values that arrive during the wait count as its initial ones.
        try:
            _wait_for_fleet(run, starter)
        finally:
            # An exception during the wait, such as Ctrl-C, leaves the handle running, so its callbacks must start too.
            _start_from_first_values(run, lasting, loop, read)
        return
    # The callbacks come first, because a server may fork as soon as its wait ends.
    run.start_callbacks(lasting, loop, run.current if read is None else read)
    if starter.is_server:
        _wait_for_fleet(run, starter)


def _find_seen[S: Settings](run: Run[S], before: BeforeStart[S]) -> S | None:
    """Return the settings that the application could read before this start. None if it had none."""
    if not isinstance(before.current, NotReady):
        # The handle has run before, so the application could read the settings of that run.
        return before.current
    if run.binding.instance is not None:
        return cast("S | None", run.binding.instance.__provenance__.before_join)
    return None


def _repeats_at_restart(run: Run[Any], provenance: Provenance | None) -> bool:
    """Return whether the next start would find the same change since the application's first read.

    A late callback must not get such a change: if it restarted the program, it would do so for ever. *provenance* is
    that of the joined instance, from before this start.
    """
    if is_forked_child():
        return True
    if provenance is None:
        return False
    if provenance.before_join is not None:  # An earlier handle has updated the instance.
        return True
    return not run.is_fetched and lacks_only_temporary_values(provenance.assignments, run.binding)


def _wait_for_fleet(run: Run[Any], starter: Starter) -> None:
    """Block briefly, so that a server begins its work with the fleet's values."""
    cached_s, empty_s = (0.0, CACHED_WAIT_S) if starter is Starter.POOL else (CACHED_WAIT_S, MAX_STARTUP_WAIT_S)
    wait_s = empty_s if _is_empty(run) else cached_s
    if run.client:
        run.client.hurry_until(time.monotonic() + wait_s)
    run.wait_until_ready(wait_s)


def _start_from_first_values[S: Settings](
    run: Run[S], lasting: Sequence[Subscription[S]], loop: asyncio.AbstractEventLoop | None, read: S | None
) -> None:
    """Start callbacks after a server's wait, and wait briefly for their first calls.

    If the application has instantiated the class, it may have *read* older values. The callbacks are then offered the
    change from those values to the current ones. Otherwise, they wait for the next change.
    """
    first = run.current
    change = None if read is None else Change(read, first)
    callbacks = run.start_callbacks(lasting, loop, first, change)
    end_s = time.monotonic() + FIRST_CALLS_WAIT_S
    for callback in callbacks:
        callback.wait_for_first_values(end_s - time.monotonic())


def prepare_refusal(run: Run[Any]) -> BrokerError | None:
    """Return the error for a server whose host has still never read the service's values. None if it may serve.

    The caller must close the run and raise the error.
    """
    binding, client = run.binding, run.client
    has_read = client is not None and client.state == "ready"
    if has_read or run.is_closed or not _is_empty(run):
        return None
    if client:
        return unread_start_error(binding.config, binding.service, explain_unread(client))
    # This start has pinned the empty cache. A later start would use that pin, even if the cache is filled.
    unfreeze_worker(binding.config, binding.service)
    return frozen_start_error(binding.config, binding.service)


def _is_empty(run: Run[Any]) -> bool:
    """Return whether the class may lack pushed values, because this host has never read all of them."""
    binding, client = run.binding, run.client
    assignments = () if client and client.is_first_read_partial else binding.assignments
    return binding.config.has_fleet and is_empty(binding.config, binding.service, assignments)

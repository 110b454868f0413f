"""The ways in which the CLI and the web UI make a `Fleet` read or wait less than it does for a script."""

import threading
from copy import copy

from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.observer.observer import Focus
from tars_settings.protocol.names import ALL, is_scope, service_of


def focused(fleet: Fleet, scope: str, *, discovers_scopes: bool = True) -> Fleet:
    """Make an unopened fleet read only the service of *scope*, and `_all`. Return the fleet.

    The fleet still reads everything if *scope* is `_all`, invalid, unreadable or without workers.

    Mask secrets with the service as the scope, even in values that were pushed to `_all`. Masking for `_all` needs the
    schemas of all services, which a focused fleet does not read.

    Without *discovers_scopes*, the fleet may miss a group or worker scope that this host has not cached and that no
    online worker uses. A push needs those scopes, because its `order` must sort it after their pushes (W8).
    """
    key = fleet.config.fleet_key
    if scope != ALL and is_scope(scope) and key and key.keys_for(service_of(scope)):
        fleet.focus = Focus(scope, discovers_scopes)
    return fleet


def for_revocation(fleet: Fleet) -> Fleet:
    """Make an unopened fleet open even if the broker drops messages. Return the fleet."""
    fleet.tolerates_drops = True
    return fleet


def for_roll_call(fleet: Fleet) -> Fleet:
    """Make an unopened fleet read the broker's uptime while it opens, for an immediate roll call. Return the fleet."""
    fleet.expects_roll_call = True
    return fleet


def without_callback_wait(fleet: Fleet) -> Fleet:
    """Return a `Fleet` on the same connection whose pushes return once workers have acknowledged them."""
    view = copy(fleet)
    view.awaits_callbacks = False
    return view


def interruptible(fleet: Fleet, interrupted: threading.Event) -> Fleet:
    """Return a `Fleet` on the same connection whose rollouts raise KeyboardInterrupt once *interrupted* is set."""
    view = copy(fleet)
    view.interrupted = interrupted
    return view

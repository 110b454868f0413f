"""A value is not missing until the broker has been asked.

`fetch` and `join` can start from the local cache, which may lack a pushed value that the class requires. If validation
fails, they wait for the broker and validate again, unless no push could have helped. If they cannot ask the broker,
the error says so, because the value may have been pushed already.

They also wait if another service on this host has learnt that an operator was removed. The shared cache then drops that
operator's values, and only the broker has them under their new signature.
"""

import time
from typing import Any

from tars_settings.connection.client import Client
from tars_settings.live.binding.binding import Binding, read_values
from tars_settings.live.joined_classes import update_binding
from tars_settings.settings.missing_values import may_need_pushed_value, note_unasked_broker
from tars_settings.settings.stored_values import warn_if_operator_removed

FROZEN = "TARS_SETTINGS_FOLLOW has turned off live updates. Remove that variable, or set the value locally"
"""Why a process under the kill switch does not ask the broker."""


def load_first_settings(binding: Binding[Any], client: Client | None, end_s: float) -> None:
    """Build the first settings of a joined class, or raise the validation error.

    Blocks until the monotonic time *end_s* at most, and only if the settings may need a value from the broker.
    """
    if client and not _has_caught_up(client) and read_values(binding, client, None).revoked:
        _wait_for_broker(binding, client, end_s)
        if not _has_caught_up(client):
            warn_if_operator_removed(binding.config, binding.service, read_values(binding, client, None))
    if client and not _has_caught_up(client):
        try:
            update_binding(binding, client, is_first=True)
            return
        except Exception as error:  # The application's validators can raise any type of exception.
            if not may_need_pushed_value(error, binding.local):
                raise
            _wait_for_broker(binding, client, end_s)
            if binding.is_closed:
                raise
    obstacle = _find_obstacle(binding, client)
    try:
        update_binding(binding, client, is_first=True)
    except Exception as error:
        if obstacle and may_need_pushed_value(error, binding.local):
            note_unasked_broker(error, obstacle)
        raise


def _wait_for_broker(binding: Binding[Any], client: Client, end_s: float) -> None:
    client.hurry_until(end_s)
    client.notifier.wait(lambda: binding.is_closed or _has_caught_up(client), end_s - time.monotonic())


def _has_caught_up(client: Client) -> bool:
    """Return whether a client is connected and has read all that it can, so that waiting brings nothing more."""
    return client.state in ("ready", "degraded") and not (client.peer.is_stalled or client.peer.missing_journals)


def _find_obstacle(binding: Binding[Any], client: Client | None) -> str | None:
    """Return why a joined class may lack the fleet's latest values. None if it has them, or there is no fleet."""
    if not binding.config.has_fleet:
        return None
    if client is None:
        return FROZEN
    if client.state == "ready":
        return None
    return explain_unread(client)


def explain_unread(client: Client) -> str:
    """Return why a client has not read the fleet's values."""
    if problems := client.problems:
        return "; ".join(problems)
    if client.peer.is_connected:
        # The client is connected, but has not waited long enough to diagnose a problem. So list the likely causes.
        return f"{client.server} has not sent this fleet's values: check the fleet key, the prefix and the network"
    return f"{client.server} is not responding: check the network and the broker"

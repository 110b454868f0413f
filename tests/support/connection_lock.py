"""Access to the connection of an open operator, for tests of code that must not use it."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from tars_settings import Fleet


@contextmanager
def connection_withheld(fleet: Fleet) -> Iterator[None]:
    """Inside the block, other threads wait for the lock of the operator's connection, and sending raises."""
    client = fleet.session.client
    with client.notifier.lock, patch.object(client, "send", side_effect=AssertionError("a message was sent")):
        yield

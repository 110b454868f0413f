"""Where the package words the problems that `status` shows."""

from typing import Any

from tars_settings.connection.client import Client
from tars_settings.connection.fork import diagnose_fork
from tars_settings.fleet.history.inversions import find_order_problems
from tars_settings.fleet.observer import Observer
from tars_settings.live.worker import LocalWorker
from tars_settings.protocol.gossip.peer import Peer
from tars_settings.protocol.store import JournalStore

SOURCES: tuple[Any, ...] = (
    Client._report,
    LocalWorker._own_problems,
    LocalWorker.update_settings,
    Observer.problems,
    Peer.problems,
    Peer.denials,
    Peer.key_problem.fget,  # type: ignore[attr-defined]
    JournalStore.skipped_pushes,
    diagnose_fork,
    find_order_problems,
)
"""The functions that write problems as free text."""

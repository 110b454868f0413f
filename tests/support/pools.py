"""Hosts with several processes in an in-memory fleet."""

from collections.abc import Iterable
from typing import Any
from unittest.mock import patch

from tars_settings import Live, Settings
from tars_settings.config import resolve_config
from tars_settings.testing import InMemoryFleet

TIMEOUT_S = 10


def add_process(fleet: InMemoryFleet, model: type[Settings], instance: str, groups: Iterable[str] = ()) -> Live[Any]:
    """Start a worker as another process of a host would, with its own connection and the lowest free number."""
    fleet.settle()  # A process that is closing still holds its number.
    with patch.dict("tars_settings.live.worker._workers", clear=True):
        live = Live(model, config=resolve_config({}, fleet.environment(instance, groups))).start()
    assert live.wait_until_ready(TIMEOUT_S)
    fleet.settle()
    return live

"""Delay the client's threads at random, as a busy machine does: `pytest -p tests.support.busy_machine`.

A test that fails with this, and passes without it, does not wait for what it needs.
"""

import random
import time
from collections.abc import Callable
from functools import wraps
from typing import Any

from tars_settings import Live
from tars_settings.connection.client import Client
from tars_settings.live.worker import LocalWorker

MAX_DELAY_S = 0.5
LATE_START_S = 0.3
_random = random.Random()


def _delay(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def delayed(*arguments: Any) -> Any:
        time.sleep(MAX_DELAY_S * _random.random() ** 20)
        return method(*arguments)

    return delayed


def _start_late(run: Callable[[Client], None]) -> Callable[[Client], None]:
    """Let every worker come online after the operator's next push, unless the test waits for the worker."""

    @wraps(run)
    def delayed(client: Client) -> None:
        if isinstance(client._handler, LocalWorker):
            time.sleep(LATE_START_S)
        run(client)

    return delayed


def _reload_late(reload: Callable[[Live[Any]], None]) -> Callable[[Live[Any]], None]:
    """Let a reload read its sources after the test's next steps, unless the test waits for the reload."""

    @wraps(reload)
    def delayed(live: Live[Any]) -> None:
        time.sleep(LATE_START_S)
        reload(live)

    return delayed


Live._reload = _reload_late(Live._reload)
Client._run = _start_late(Client._run)
for _name in "_run", "_connect", "_report":
    setattr(Client, _name, _delay(getattr(Client, _name)))

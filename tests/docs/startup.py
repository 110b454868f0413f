"""Wait until the programs that a page starts are ready for its next command."""

import os
import re
import socket
from pathlib import Path
from unittest.mock import patch

from dotenv import dotenv_values

from tars_settings import Fleet
from tests.support.waiting import wait_until

TIMEOUT_S = 60.0


def count_workers(command: str) -> int:
    """Return how many workers a command of a page keeps running."""
    if pool := re.match(r"celery .*--concurrency (\d+)", command):
        return 1 + int(pool[1])
    if pool := re.match(r"gunicorn .*--workers (\d+)", command):
        return int(pool[1])
    if re.match(r"python (worker|stt|listen)\.py|gunicorn |uvicorn app:", command):
        return 1
    return 0


def wait_for_workers(home: Path, count: int) -> None:
    """Wait until operators see this many ready workers, with their settings, in the fleet of the file `.env`."""
    variables = {name: str(value) for name, value in dotenv_values(home / ".env").items()}
    variables["TARS_SETTINGS_STATE_DIR"] = str(home / ".observer")
    with patch.dict(os.environ, variables), Fleet() as fleet:

        def are_ready() -> bool:
            statuses = [worker.status for worker in fleet.workers() if worker.is_online]
            return len([status for status in statuses if status.state == "ready" and status.schemas]) >= count

        wait_until(are_ready, TIMEOUT_S)


def wait_for_port(port: int) -> None:
    """Wait until a local server accepts connections."""

    def is_open() -> bool:
        with socket.socket() as connection:
            return connection.connect_ex(("127.0.0.1", port)) == 0

    wait_until(is_open, TIMEOUT_S)

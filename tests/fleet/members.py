"""The owner, colleagues and reported workers of an in-memory fleet."""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from msgspec import structs

from tars_settings import Fleet, Settings, Signer, Status, Worker
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.events import Publish
from tars_settings.protocol.status import encode_status
from tars_settings.testing import InMemoryFleet
from tars_settings.testing import fleet as in_memory
from tests.support.command_line import TOPICS

DAY_S = 24 * 60 * 60


class ApiSettings(Settings, service="api", env_prefix="API_"):
    rate: int = 1
    burst: int = 1
    label: str = ""


@contextmanager
def owned_fleet() -> Iterator[InMemoryFleet]:
    """Open an in-memory fleet whose operator, `test`, has the root key in `root.key`."""
    keys = in_memory.create_keys(TOPICS, "test")
    with patch.object(in_memory, "create_keys", return_value=keys), InMemoryFleet() as fleet:
        path = fleet.config.state_dir / "root.key"
        path.touch(0o600)
        path.write_text(f"{keys.root}\n")
        yield fleet


def new_signer() -> Signer:
    return Signer(os.urandom(32))


def other_host(fleet: Fleet, name: str, backup: Sequence[bytes] = (), **changes: Any) -> Fleet:
    """Return an unopened operator with a state directory of its own. *changes* are fields of `FleetConfig`."""
    return Fleet(replace(fleet.config, state_dir=fleet.config.state_dir.with_name(name), **changes), backup)


@contextmanager
def colleague(owner: InMemoryFleet, name: str, *grants: str) -> Iterator[Fleet]:
    """Add a writer, by default with all grants. The owner has seen its pushes when the block ends."""
    signer = new_signer()
    owner.keys.add(name, signer.public_key, grants or ("*",))
    with other_host(owner, name, writer_key=signer) as operator:
        yield operator
    owner.settle()


@contextmanager
def shifted_clock(seconds: float) -> Iterator[None]:
    """Move the wall clock of this process inside the block."""
    real_time = time.time
    with patch.object(time, "time", lambda: real_time() + seconds):
        yield


def get_worker(fleet: Fleet, process: str) -> Worker:
    return next(worker for worker in fleet.workers() if worker.process == process)


def report(fleet: InMemoryFleet, process: str, status: Status, **changes: Any) -> Worker:
    """Publish *status* with *changes* for a worker of `api`, and return that worker as the operator sees it."""
    topic, cipher = TOPICS.status("api", process), Cipher(fleet.config.require_fleet_key(), TOPICS)
    fleet.broker.publish(Publish(topic, cipher.encrypt(topic, encode_status(structs.replace(status, **changes)))))
    fleet.settle()
    return get_worker(fleet, process)

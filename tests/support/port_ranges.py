"""Loopback ports for servers that start some time after their port was chosen.

Probing a port does not reserve it. So each process claims a range, and uses its ports in turn. The claim is a socket
that is bound to the range's first port: it also holds against other test runs, and ends with the process.
"""

import contextlib
import functools
import itertools
import os
import random
import socket
from collections.abc import Iterator

RANGE_SIZE = 250
RANGE_STARTS = range(10_000, 32_000, RANGE_SIZE)
"""Below the ports that the system gives to outgoing connections, so that a restarted server gets its port back."""
MAX_TEST_PROCESSES = 32
"""The limit of `pytest -n auto`. It leaves ranges for the programs that tests start, and for a second run."""


def free_port() -> int:
    """Return the next port in this process's range on which a server can listen."""
    for port in itertools.islice(_claim_range(os.getpid()), RANGE_SIZE):
        # Unlike a plain `bind`, this accepts a port whose old connections are in TIME_WAIT, as servers do.
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise AssertionError("no free port")


@functools.cache
def _claim_range(_pid: int) -> Iterator[int]:
    """Return an endless cycle over a range. The cache is by process, so that a forked child claims its own."""
    # In random order, because the clients of a process that has just ended may still be reconnecting.
    for start in random.SystemRandom().sample(RANGE_STARTS, len(RANGE_STARTS)):
        with contextlib.suppress(OSError), socket.socket() as claim:
            claim.bind(("127.0.0.1", start))
            claim.detach()
            return itertools.cycle(range(start + 1, start + RANGE_SIZE))
    raise AssertionError("no free range of ports")

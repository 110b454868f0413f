"""No two servers of the tests get the same port, however many processes run tests."""

import socket
import subprocess
import sys

import pytest

from tests.support.history import ROOT
from tests.support.port_ranges import RANGE_SIZE, RANGE_STARTS, free_port

WITH_ONE_RANGE = """
import sys
from tests.support import port_ranges
port_ranges.RANGE_STARTS = [int(sys.argv[1])]
port_ranges.free_port()
"""

BEFORE_AND_AFTER_FORK = """
import os
from tests.support.port_ranges import free_port
print(free_port(), flush=True)
if os.fork():
    os.wait()
else:
    print(free_port(), flush=True)
"""


def run(program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", program, *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def range_start(port: int) -> int:
    return port - port % RANGE_SIZE


def test_unused_ports_are_not_handed_out_again_soon() -> None:
    assert len({free_port() for _ in range(100)}) == 100


def test_a_process_stays_in_its_range() -> None:
    assert len({range_start(free_port()) for _ in range(3 * RANGE_SIZE)}) == 1


def test_the_port_of_a_running_server_is_skipped() -> None:
    port = free_port()
    with socket.create_server(("127.0.0.1", port)):
        assert port not in {free_port() for _ in range(RANGE_SIZE)}


def test_closed_connections_do_not_use_up_the_range() -> None:
    port = free_port()
    with socket.create_server(("127.0.0.1", port)) as server, socket.create_connection(("127.0.0.1", port)):
        connection, _ = server.accept()
        connection.close()  # The side that closes first stays in TIME_WAIT.
    assert port in {free_port() for _ in range(RANGE_SIZE)}


def test_another_process_cannot_claim_the_same_range() -> None:
    assert "no free range of ports" in run(WITH_ONE_RANGE, str(range_start(free_port()))).stderr


@pytest.mark.posix
def test_a_forked_child_claims_its_own_range() -> None:
    parent_port, child_port = map(int, run(BEFORE_AND_AFTER_FORK).stdout.split())
    assert range_start(parent_port) != range_start(child_port)


def test_two_runs_on_a_large_machine_have_enough_ranges(pytestconfig, monkeypatch) -> None:
    monkeypatch.setenv("PYTEST_XDIST_AUTO_NUM_WORKERS", "64")  # xdist takes this as the number of cores.
    processes = pytestconfig.hook.pytest_xdist_auto_num_workers(config=pytestconfig)
    assert 2 * processes < len(RANGE_STARTS)

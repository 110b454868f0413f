"""gevent replaces the standard library's sockets, TLS and threads, and may do so at any point of a worker's life."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.support.brokers import Mosquitto

pytestmark = [pytest.mark.new_interpreter, pytest.mark.posix]

PATCH = """
from gevent import monkey
monkey.patch_all()
"""
IMPORT = """
import os, time
from tars_settings import Settings, join
from tars_settings.connection import backoff, mqtt

backoff.FIRST_DELAY_S = 0.05

class WebSettings(Settings, service="web"):
    volume: int = 5
"""
START = """
live = join(WebSettings).start()
"""
FORK = """
if os.fork():
    os.wait()
"""
READY = """
assert live.wait_until_ready(30)
"""
SERVE = """
print("serving", flush=True)
end_s = time.monotonic() + 30
while live.current.volume == 5 and time.monotonic() < end_s:
    time.sleep(0.01)
print(live.current.volume, flush=True)
"""


@pytest.fixture
def broker():
    with Mosquitto("mqtts") as running:
        yield running


@contextmanager
def start(program):
    command = [sys.executable, "-c", program]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        try:
            yield process
        finally:
            os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize(
    "startup",
    [
        pytest.param(PATCH + IMPORT + START + READY, id="before the import"),
        pytest.param(IMPORT + PATCH + START + READY, id="after the import"),
        pytest.param(IMPORT + START + READY + PATCH, id="after the start"),
        pytest.param(IMPORT + START + READY + FORK + READY + PATCH, id="after a fork"),
    ],
)
def test_a_worker_reconnects_over_tls_whenever_gevent_patches(fleet, startup):
    with start(startup + SERVE) as process:
        assert process.stdout.readline() == "serving\n"
        fleet.broker.restart()
        with fleet.operator() as operator:
            operator.push("web", {"volume": 6}, force=True, timeout_s=0)
        assert process.stdout.readline() == "6\n"


def test_a_callback_keeps_running_beside_another_greenlets_event_loop(operator):
    # gunicorn's master runs such a loop for its control socket.
    program = """
import asyncio

async def serve():
    live.on_change(lambda change: print(change.new.volume, flush=True))
    print("serving", flush=True)
    await asyncio.sleep(30)

asyncio.run(serve())
"""
    with start(PATCH + IMPORT + START + READY + program) as process:
        assert process.stdout.readline() == "serving\n"
        for volume in (6, 7):
            operator.push("web", {"volume": volume}, force=True, timeout_s=0)
            assert process.stdout.readline() == f"{volume}\n"

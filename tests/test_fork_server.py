"""A program that the fork server starts behaves like one in a new interpreter."""

import os
import signal
import subprocess
import sys
from contextlib import nullcontext

import pytest

from tests.support.fork_server.client import ForkServers

pytestmark = [pytest.mark.new_interpreter, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]

PROGRAM = """
import atexit, os, sys, threading
print(sys.argv[1:], sys.path, os.getcwd(), os.environ["ROOM"], __name__, input(), sys.stdout.line_buffering)
threading.Thread(target=lambda: threading.main_thread().join() or print("thread")).start()
atexit.register(lambda: print("atexit", repr(sys.last_value)))
print("pydantic" in sys.modules, "tars_settings" in sys.modules, file=sys.stderr)
raise ValueError("crash")
"""


@pytest.fixture(scope="module")
def servers():
    servers = ForkServers()
    yield servers
    servers.close()


@pytest.mark.parametrize("arguments", [["-c", PROGRAM], ["-P", "-c", PROGRAM], ["-m", "program"], ["program.py"]])
def test_it_has_the_same_arguments_streams_and_shutdown(servers, arguments, tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)
    options = {"env": os.environ | {"ROOM": "attic", "PYTHONPATH": "lib"}, "cwd": tmp_path, "input": b"typed\n"}
    results = []
    for context in (nullcontext(), servers.installed()):
        with context:
            results.append(
                subprocess.run([sys.executable, *arguments, "x"], **options, capture_output=True, check=False)
            )
    new, forked = results
    assert (forked.returncode, forked.stdout) == (1, new.stdout)
    assert new.stdout.endswith(b"thread\natexit ValueError('crash')\n")
    assert (new.stderr.splitlines()[0], forked.stderr.splitlines()[0]) == (b"False False", b"True False")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_signal_ends_it(servers, number):
    command = [sys.executable, "-c", "print(flush=True); input()"]
    with servers.installed(), subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.send_signal(number)
        assert process.wait() == -number

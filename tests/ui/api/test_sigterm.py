"""The hook that runs before a server's handler of SIGTERM, in real processes."""

import signal
import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, os, signal, sys, threading
from tars_settings.ui.api.sigterm import SigtermHook

lock = threading.Lock()

def close():
    print("closed" if lock.acquire(blocking=False) else "deadlock", flush=True)

def stop(*_):
    print("server", flush=True)
    sys.exit()

async def main():
    {set_up}
    hook = SigtermHook(close)
    hook.install()
    hook.install()
    {action}

asyncio.run(main())
signal.raise_signal(signal.SIGTERM)
"""
HANDLER = "signal.signal(signal.SIGTERM, stop)"
LOOP_HANDLER = "asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop)"
SIGNAL_UNDER_LOCK = "lock.acquire(); signal.raise_signal(signal.SIGTERM); lock.release(); await asyncio.Future()"
SIGNAL_IN_CHILD = (
    "os.fork() or (signal.raise_signal(signal.SIGTERM), os._exit(0)); "
    "print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)"
)


@pytest.mark.parametrize(
    ("set_up", "action", "output", "exit_code"),
    [
        pytest.param(HANDLER, SIGNAL_UNDER_LOCK, "closed server", 0, id="a handler runs afterwards"),
        pytest.param(LOOP_HANDLER, SIGNAL_UNDER_LOCK, "closed server", 0, id="so does one of the loop"),
        pytest.param("pass", SIGNAL_UNDER_LOCK, "closed", -signal.SIGTERM, id="the default still ends the process"),
        pytest.param("signal.signal(signal.SIGTERM, signal.SIG_IGN)", "pass", "", 0, id="ignored stays ignored"),
        pytest.param(HANDLER, "pass", "closed server", 0, id="the loop has ended"),
        pytest.param("pass", SIGNAL_IN_CHILD, "-15 closed", -signal.SIGTERM, id="a forked child only ends"),
    ],
)
def test_sigterm_closes_and_then_has_its_usual_effect(set_up: str, action: str, output: str, exit_code: int) -> None:
    program = PROGRAM.format(set_up=set_up, action=action)
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)
    assert (result.stdout.split(), result.returncode) == (output.split(), exit_code), result.stderr

"""Running the release's code in a child process, so that it cannot affect the output or exit code of `check`."""

import json
import os
import pickle
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import IO, TYPE_CHECKING, Any, NamedTuple

from tars_settings.cli.usage import UsageError
from tars_settings.config import PREFIX
from tars_settings.errors import ConfigurationError

if TYPE_CHECKING:
    from tars_settings.cli.compat_check.verdict import Finding, Kind

TIMEOUT_S = 120.0
"""How long the child may run without sending a message."""
_PROGRAM = """
import json, sys
sys.path[:] = json.loads(sys.argv.pop(1))
from tars_settings.cli.compat_check.child import main
sys.path.insert(0, "")
main()
"""

Findings = dict[str, dict[str, list["Finding"]]]
"""The findings by service and worker."""


def kinds_in(findings: Findings) -> set[Kind]:
    """Return the kinds of all findings, of any service and worker."""
    kinds: set[Kind] = set()
    for workers in findings.values():
        for of_worker in workers.values():
            kinds.update(finding.kind for finding in of_worker)
    return kinds


class Request(NamedTuple):
    """The child's request for the evidence about a service's workers."""

    service: str
    variables: Sequence[str]


class CheckFailure(NamedTuple):
    """Why the child cannot check the release."""

    message: str
    is_configuration: bool = False


def check_in_child(
    paths: Sequence[str], respond: Callable[[Request], object], timeout_s: float = TIMEOUT_S
) -> Findings:
    """Check the classes at *paths*, such as `app.config:Stt`. Raises UsageError if one cannot be loaded."""
    # The imported application must not join the real fleet as a worker. So remove the TARS_SETTINGS_* variables, and
    # set an empty broker URL, which also disables a fleet that a dotenv file configures.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(PREFIX)}
    environment[f"{PREFIX}BROKER"] = ""
    command = [sys.executable, "-P", "-c", _PROGRAM, json.dumps(sys.path), *paths]
    pipe, messages = subprocess.PIPE, SimpleQueue[Any]()
    child = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, env=environment)
    assert child.stdin is not None
    threading.Thread(target=_receive, args=(child.stdout, messages), daemon=True).start()
    names = ", ".join(paths)
    try:
        while isinstance(message := messages.get(timeout=timeout_s), Request):
            response = pickle.dumps(respond(message))
            # The write fails if the child has exited. `_receive` then queues None, which is reported below.
            with suppress(OSError):
                child.stdin.write(response)
                child.stdin.flush()
    except Empty:
        hint = 'move code that blocks under `if __name__ == "__main__":`'
        raise UsageError(f"{names} cannot be loaded: timed out after {timeout_s:g} seconds: {hint}") from None
    finally:
        child.kill()
        child.wait()
        with suppress(OSError):
            child.stdin.close()
    if message is None:
        raise UsageError(f"{names} cannot be loaded: the process that imports it exited or crashed")
    if isinstance(message, CheckFailure):
        raise ConfigurationError(message.message) if message.is_configuration else UsageError(message.message)
    findings: Findings = message
    return findings


def _receive(stream: IO[bytes], messages: SimpleQueue[Any]) -> None:
    # Reading raises when the child closes the pipe, possibly in the middle of a message. None then marks the end.
    with stream, suppress(Exception):
        while True:
            messages.put(pickle.load(stream))
    messages.put(None)

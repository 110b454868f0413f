"""Makes `subprocess` fork Python programs from a server that has already imported the dependencies.

Importing them is most of the cost of a short program. The result is an ordinary child process with its own ID,
streams, signals and exit code. Anything unusual, such as an option of the interpreter, gets a new interpreter. So does
every program of a test that is marked `new_interpreter`, and of `pytest --release`.
"""

import ctypes
import inspect
import json
import os
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

SERVER = Path(__file__).with_name("server.py")
CONSOLE_SCRIPT = str(Path(sys.executable).with_name("tars-settings"))
PR_SET_CHILD_SUBREAPER = 36
MAX_REQUEST_BYTES = 100_000
DEFAULT_OPTIONS = {
    "executable": None,
    "preexec_fn": None,
    "close_fds": True,
    "pass_fds": (),
    "shell": False,
    "gid": None,
    "gids": None,
    "uid": None,
    "umask": -1,
    "start_new_session": False,
    "process_group": -1,
}
"""The arguments of `Popen._execute_child` that a forked program cannot honour unless they have these values."""
PIPES = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")

_execute_child = subprocess.Popen._execute_child
_signature = inspect.signature(_execute_child)


class ForkServers:
    """One server for each combination of the variables that Python reads only when it starts."""

    def __init__(self) -> None:
        self._servers: dict[frozenset[tuple[str, str]], tuple[subprocess.Popen[bytes], socket.socket]] = {}
        self._owner = os.getpid()
        self._lock = threading.Lock()

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Fork suitable programs inside the block. This needs Linux, and has no effect elsewhere."""
        if sys.platform != "linux":
            yield
            return

        def execute_child(process: subprocess.Popen[Any], *arguments: Any) -> None:
            if not self._try_to_fork(process, _signature.bind(process, *arguments).arguments):
                _execute_child(process, *arguments)

        with patch.object(subprocess.Popen, "_execute_child", execute_child):
            yield

    def close(self) -> None:
        """End the servers. The programs that they have forked are not affected."""
        for server, control in self._servers.values():
            control.close()
            server.kill()
            server.wait()

    def _try_to_fork(self, process: subprocess.Popen[Any], options: Mapping[str, Any]) -> bool:
        if os.getpid() != self._owner or any(options[name] != value for name, value in DEFAULT_OPTIONS.items()):
            return False
        environment = os.environ if options["env"] is None else options["env"]
        environment = {name: os.fsdecode(value) for name, value in environment.items()}
        arguments = _find_python_arguments(options["args"], environment)
        if not arguments:
            return False
        directory = os.path.abspath(options["cwd"] or os.curdir)
        request = json.dumps({"arguments": arguments, "environment": environment, "directory": directory}).encode()
        if len(request) > MAX_REQUEST_BYTES:
            return False

        pipes = options["p2cread"], options["c2pwrite"], options["errwrite"]
        streams = [inherited if pipe == -1 else pipe for inherited, pipe in enumerate(pipes)]
        with self._lock:
            control = self._connect(environment)
            with _adopting_orphans():
                socket.send_fds(control, [request], streams)
                process.pid = int(control.recv(32))
        process._child_created = True
        process._close_pipe_fds(*(options[name] for name in PIPES))
        return True

    def _connect(self, environment: Mapping[str, str]) -> socket.socket:
        variables = {name: value for name, value in environment.items() if _is_read_at_startup(name)}
        key = frozenset(variables.items())
        if key not in self._servers:
            control, other_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
            with other_end:
                command = [sys.executable, "-P", SERVER, str(other_end.fileno())]
                streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
                server = subprocess.Popen(command, env=variables, pass_fds=[other_end.fileno()], cwd="/", **streams)
            self._servers[key] = server, control
        return self._servers[key][1]


def _is_read_at_startup(name: str) -> bool:
    return name != "PYTHONPATH" and name.startswith(("PYTHON", "LANG", "LC_", "TZ"))


def _find_python_arguments(command: Any, environment: Mapping[str, str]) -> list[str]:
    """Return the arguments for Python, if a command runs a module, a string or a script with this interpreter."""
    if not isinstance(command, list | tuple):
        return []
    program, *arguments = map(os.fsdecode, command)
    program = shutil.which(program, path=environment.get("PATH"))
    if program == CONSOLE_SCRIPT:
        return [program, *arguments]
    if program != sys.executable or not arguments:
        return []
    first = arguments[1] if arguments[0] == "-P" else arguments[0]
    return arguments if first in ("-c", "-m") or first.endswith(".py") else []


@contextmanager
def _adopting_orphans() -> Iterator[None]:
    """Make this process the parent of any descendant whose own parent exits inside the block."""
    prctl = ctypes.CDLL(None).prctl
    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)

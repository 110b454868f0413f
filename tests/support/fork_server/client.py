"""Makes `subprocess` fork Python programs from a server that has already imported the dependencies.

Importing them is most of the cost of a short program. The result is an ordinary child process with its own ID,
streams, signals and exit code. Anything unusual, such as an option of the interpreter, gets a new interpreter. So does
every program of a test that is marked `new_interpreter`, and of `pytest --release`.

Some differences remain. The programs of one server share a hash seed, and `/proc` shows the server's command line and
environment for them. Tracebacks include the server's frames, and a program that is not found fails with one. A module
that runs with `-m` is no longer `__main__` while the interpreter shuts down.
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
from typing import Any, NamedTuple
from unittest.mock import patch

from tests.support.fork_server.server import PRELOADED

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


class Startup(NamedTuple):
    """What a process gets only when it starts, so that a forked program has it from its server."""

    variables: frozenset[tuple[str, str]]
    inherited: tuple[str, ...]
    """The umask, user, ignored signals and resource limits of the test's process."""


def is_installed() -> bool:
    """Return whether `subprocess` uses a fork server at this moment."""
    return subprocess.Popen._execute_child is not _execute_child


class ForkServers:
    """One server for each `Startup`."""

    def __init__(self) -> None:
        self._servers: dict[Startup, tuple[subprocess.Popen[bytes], socket.socket]] = {}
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
        for startup in list(self._servers):
            self._stop(startup)

    def _stop(self, startup: Startup) -> None:
        server, control = self._servers.pop(startup)
        control.close()
        server.kill()
        server.wait()

    def _try_to_fork(self, process: subprocess.Popen[Any], options: Mapping[str, Any]) -> bool:
        if os.getpid() != self._owner or any(options[name] != value for name, value in DEFAULT_OPTIONS.items()):
            return False
        environment = os.environ if options["env"] is None else options["env"]
        environment = {os.fsdecode(name): os.fsdecode(value) for name, value in environment.items()}
        arguments = _find_python_arguments(options["args"], environment)
        if not arguments:
            return False
        directory = os.path.abspath(options["cwd"] or os.curdir)
        if not os.path.isdir(directory) or _changes_startup(environment, directory):
            return False
        request = json.dumps({"arguments": arguments, "environment": environment, "directory": directory}).encode()
        if len(request) > MAX_REQUEST_BYTES:
            return False

        pipes = options["p2cread"], options["c2pwrite"], options["errwrite"]
        streams = [inherited if pipe == -1 else pipe for inherited, pipe in enumerate(pipes)]
        with self._lock:
            process.pid = self._fork(_describe_startup(environment), request, streams)
        process._child_created = True
        process._close_pipe_fds(*(options[name] for name in PIPES))
        return True

    def _fork(self, startup: Startup, request: bytes, streams: list[int]) -> int:
        """Return the ID of a new child of this process."""
        control = self._connect(startup)
        try:
            with _adopting_orphans():
                socket.send_fds(control, [request], streams)
                return int(control.recv(32))
        except BaseException:
            # After a test's timeout, the next request would otherwise get the response to this one.
            self._stop(startup)
            raise

    def _connect(self, startup: Startup) -> socket.socket:
        if startup not in self._servers:
            variables = dict(startup.variables)
            control, other_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
            with other_end:
                command = [sys.executable, "-P", SERVER, str(other_end.fileno())]
                streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
                server = subprocess.Popen(command, env=variables, pass_fds=[other_end.fileno()], cwd="/", **streams)
            self._servers[startup] = server, control
        return self._servers[startup][1]


def _describe_startup(environment: Mapping[str, str]) -> Startup:
    variables = frozenset((name, value) for name, value in environment.items() if _is_read_at_startup(name))
    status = Path("/proc/self/status").read_text().splitlines()
    inherited = [line for line in status if line.startswith(("Umask:", "Uid:", "Gid:", "SigIgn:"))]
    return Startup(variables, (*inherited, Path("/proc/self/limits").read_text()))


def _is_read_at_startup(name: str) -> bool:
    if name in ("PYTHONPATH", "PYTHONUNBUFFERED"):  # Each child applies these itself.
        return False
    return name.startswith(("PYTHON", "PYDANTIC_", "LANG", "LC_", "LD_", "TZ"))


def _changes_startup(environment: Mapping[str, str], directory: str) -> bool:
    """Return whether PYTHONPATH has a `sitecustomize`, or its own version of a module that the server has imported."""
    names = ["sitecustomize", *(name.partition(".")[0] for name in PRELOADED)]
    for folder in filter(None, environment.get("PYTHONPATH", "").split(os.pathsep)):
        for name in names:
            if Path(directory, folder, f"{name}.py").exists() or Path(directory, folder, name).is_dir():
                return True
    return False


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

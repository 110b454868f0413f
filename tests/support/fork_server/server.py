"""The fork server: a Python process that has imported the dependencies, and forks a copy of itself for each request.

It never imports `tars_settings`. Each child does that itself, from whichever release its search path leads to.
"""

import gc
import importlib
import io
import json
import os
import runpy
import socket
import sys
import types
from typing import Any, TextIO

PRELOADED = (
    "asyncio",
    "click",
    "diskcache",
    "msgspec",
    "nacl.bindings",
    "paho.mqtt.client",
    "pydantic_settings",
    "sqlite3",
    "ssl",
    "yaml",
)
MAX_REQUEST_BYTES = 1 << 20


def preload() -> None:
    for name in PRELOADED:
        importlib.import_module(name)

    class Example(sys.modules["pydantic_settings"].BaseSettings):
        number: int = 1

    Example().model_json_schema()  # pydantic imports much of itself on first use.
    gc.freeze()  # Otherwise a child's garbage collector would copy every page of this process.


def serve(control: socket.socket) -> dict[str, Any]:
    """Fork for each request until the socket closes. Only the children return, each with its request."""
    while True:
        message, streams, _, _ = socket.recv_fds(control, MAX_REQUEST_BYTES, 3)
        if not message:
            os._exit(0)
        # The child's parent exits at once, so that the test's process adopts the child and can wait for it.
        reader, writer = os.pipe()
        parent = os.fork()
        if not parent:
            if child := os.fork():
                os.write(writer, str(child).encode())
                os._exit(0)
            for number, stream in enumerate(streams):
                os.dup2(stream, number)
            for descriptor in (*streams, reader, writer, control.detach()):
                os.close(descriptor)
            return json.loads(message)
        for descriptor in (*streams, writer):
            os.close(descriptor)
        os.waitpid(parent, 0)
        control.send(os.read(reader, 32))
        os.close(reader)


def reopen(stream: TextIO, mode: str) -> TextIO:
    """Return a standard stream as Python would have opened it. Its buffering depends on what it is connected to."""
    is_unbuffered = mode == "wb" and bool(os.environ.get("PYTHONUNBUFFERED"))
    binary = open(stream.fileno(), mode, buffering=0 if is_unbuffered else -1, closefd=False)  # noqa: SIM115
    by_line = not is_unbuffered and (binary.isatty() or stream is sys.stderr)
    return io.TextIOWrapper(binary, stream.encoding, stream.errors, "\n", by_line, is_unbuffered)


def become(request: dict[str, Any]) -> None:
    """Take on the directory, environment and streams of the requested process."""
    os.chdir(request["directory"])
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.stdin = sys.__stdin__ = reopen(sys.stdin, "rb")
    sys.stdout = sys.__stdout__ = reopen(sys.stdout, "wb")
    sys.stderr = sys.__stderr__ = reopen(sys.stderr, "wb")
    search_path = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    sys.path[:0] = [os.path.abspath(folder) for folder in search_path if folder]
    importlib.invalidate_caches()


def run(arguments: list[str]) -> None:
    """Do what `python` does with these arguments. The interpreter then shuts down as usual."""
    sys.orig_argv = [sys.executable, *arguments]
    is_safe_path = arguments[0] == "-P"
    first, *rest = arguments[1:] if is_safe_path else arguments
    folders = {"-c": "", "-m": os.getcwd()}
    if not is_safe_path:
        sys.path.insert(0, folders.get(first, os.path.dirname(os.path.realpath(first))))
    main = sys.modules["__main__"] = types.ModuleType("__main__")
    if first == "-m":
        sys.argv = [first, *rest[1:]]
        runpy.run_module(rest[0], run_name="__main__", alter_sys=True)
    elif first == "-c":
        sys.argv = [first, *rest[1:]]
        exec(compile(rest[0], "<string>", "exec"), vars(main))
    else:
        sys.argv = [first, *rest]
        main.__file__ = os.path.abspath(first)
        with open(first, "rb") as script:
            code = compile(script.read(), main.__file__, "exec")
        exec(code, vars(main))


if __name__ == "__main__":
    preload()
    _request = serve(socket.socket(fileno=int(sys.argv[1])))
    become(_request)
    run(_request["arguments"])

"""Lets the commands `python` and `tars-settings` of a shell reach the fork server.

Both names lead to `relay.py`, which asks the test's process to start the real program with `subprocess`. The program
has the relay's streams, so it sees the same pipes or terminal, and it is killed when the relay ends. It is not in the
shell's session, so it cannot open the shell's terminal as `/dev/tty`.
"""

import marshal
import os
import shlex
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread

from tests.support.fork_server.client import CONSOLE_SCRIPT, is_installed

RELAY = Path(__file__).with_name("relay.py")
PROGRAMS = {"python": sys.executable, "tars-settings": CONSOLE_SCRIPT}
MAX_REQUEST_BYTES = 1 << 20


@contextmanager
def python_search_path() -> Iterator[str]:
    """Yield the start of a PATH with this environment's programs. Relayed programs do not outlive the block.

    A test that bypasses the fork server gets the real programs.
    """
    real_programs = str(Path(sys.executable).parent)
    if not is_installed():
        yield real_programs
        return
    with TemporaryDirectory() as directory, socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        address = f"{directory}/socket"
        listener.bind(address)
        listener.listen()
        for name, program in PROGRAMS.items():
            command = shlex.join([sys.executable, "-IS", str(RELAY), address, program])
            Path(directory, name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            Path(directory, name).chmod(0o700)
        server = Thread(target=_serve, args=(listener,))
        server.start()
        try:
            yield f"{directory}:{real_programs}"
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            server.join()


def _serve(listener: socket.socket) -> None:
    """Run a program for each relay until the listener is shut down. Then kill those that still run."""
    threads: dict[socket.socket, Thread] = {}
    while True:
        try:
            connection, _ = listener.accept()
        except OSError:
            break
        threads[connection] = Thread(target=_run_program, args=(connection,))
        threads[connection].start()
    for connection, thread in threads.items():
        with connection:
            connection.shutdown(socket.SHUT_RD)
            thread.join()


def _run_program(connection: socket.socket) -> None:
    """Start the program of a relay, and pass on its signals until it disconnects."""
    request, streams, _, _ = socket.recv_fds(connection, MAX_REQUEST_BYTES, 3)
    if not request:
        return
    command, directory, environment = marshal.loads(request)
    stdin, stdout, stderr = streams
    try:
        process = subprocess.Popen(command, cwd=directory, env=environment, stdin=stdin, stdout=stdout, stderr=stderr)
    finally:
        for stream in streams:
            os.close(stream)
    reporter = Thread(target=_report_exit_code, args=(process, connection))
    reporter.start()
    with suppress(ConnectionError):
        while message := connection.recv(1):
            process.send_signal(ord(message))
    process.kill()
    reporter.join()


def _report_exit_code(process: subprocess.Popen[bytes], connection: socket.socket) -> None:
    exit_code = process.wait()
    with suppress(ConnectionError):  # The relay was killed.
        connection.send(str(exit_code).encode())

"""Stands in for a program that a shell starts: `python relay.py SOCKET PROGRAM ARGUMENTS...`. See `shells.py`.

It passes its streams, directory, environment and signals to the test's process, and exits with the program's code.
"""

import marshal  # `json` would double the startup time.
import os
import signal
import socket
import sys

FORWARDED = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)


def relay(address: str, command: list[str]) -> int:
    """Return the exit code of the command, as a shell would report it."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
        connection.connect(address)
        # A signal must neither overtake the request, nor find the program running and this process unprepared.
        signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED)
        for number in FORWARDED:
            signal.signal(number, lambda number, _: connection.send(bytes([number])))
        socket.send_fds(connection, [marshal.dumps((command, os.getcwd(), dict(os.environ)))], [0, 1, 2])
        signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED)
        exit_code = int(connection.recv(32))
    return exit_code if exit_code >= 0 else 128 - exit_code


if __name__ == "__main__":
    sys.exit(relay(sys.argv[1], sys.argv[2:]))

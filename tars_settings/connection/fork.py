"""Fork safety and exit handling for all clients in a process.

Client threads stop before a fork, and new ones start afterwards. Otherwise a lock held by a thread would stay locked in
the child, and Python would warn about forking a multi-threaded process.

C code can fork without running Python's hooks. Such a child receives no updates until `recover_from_fork` is called.
"""

import atexit
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any
from weakref import WeakSet

TIMEOUT_S = 1.0
MAX_WORK_S = 30.0
"""How much longer a fork waits for a thread that is working, rather than connecting.

Such work can be slow: a validator may import a module from an SD card.
"""


clients: WeakSet[Any] = WeakSet()
"""Every started `Client`. That class documents the fork hooks called here."""
process_lock = threading.RLock()
"""Held during a fork, and while clients start and stop."""
_process_id = os.getpid()


def recover_from_fork() -> None:
    """Restart the clients if this process was forked without Python's hooks. Otherwise do nothing."""
    if os.getpid() == _process_id:
        return
    # Use a timeout: a thread of the parent may have held the lock during the fork, and would never release it here.
    is_locked = process_lock.acquire(timeout=TIMEOUT_S)
    if os.getpid() != _process_id:
        _restart_clients()
    if is_locked:
        process_lock.release()


def get_session_id() -> int:
    """Return this process's session, which changes when it daemonises. Returns 0 on Windows."""
    return os.getsid(0) if hasattr(os, "getsid") else 0


def diagnose_fork() -> str:
    """Return why children forked from this process will not receive updates, or an empty string.

    uWSGI loads the application in one process and forks its workers without running Python's hooks.
    """
    uwsgi: Any = sys.modules.get("uwsgi")
    will_fork = uwsgi and not uwsgi.worker_id() and (uwsgi.masterpid() or uwsgi.numproc > 1)
    if will_fork and "py-call-uwsgi-fork-hooks" not in uwsgi.opt:
        return "uWSGI processes do not receive live updates: add `lazy-apps = true` to the uWSGI configuration"
    return ""


def join_before_fork(thread: threading.Thread, end_s: float, is_connecting: Callable[[], bool]) -> None:
    """Wait for a client's thread to exit, until the monotonic time *end_s* if it is connecting.

    Only a connecting thread may outlast the wait, because it is blocked on the network. Otherwise a thread may hold a
    lock or be midway through an import, and the child would inherit that state permanently.
    """
    if thread is threading.current_thread():
        return
    while thread.is_alive() and time.monotonic() < end_s + (0 if is_connecting() else MAX_WORK_S):
        thread.join(0.01)
    # Also wait for the OS thread to end. OpenSSL's cleanup runs after the Python thread has exited, and holds a lock
    # that a fork would leave locked in the child.
    while os.path.exists(f"/proc/self/task/{thread.native_id}") and time.monotonic() < end_s:
        time.sleep(0.0001)


def _before_fork() -> None:
    process_lock.acquire()
    end_s = time.monotonic() + TIMEOUT_S
    for client in clients:
        client.pause()
    for client in clients:
        client.hold(end_s - time.monotonic())


def _after_fork_in_parent() -> None:
    try:
        for client in clients:
            client.resume()
    finally:
        process_lock.release()


def _after_fork_in_child() -> None:
    try:
        _restart_clients()
    finally:
        process_lock.release()


def _restart_clients() -> None:
    global _process_id
    _process_id = os.getpid()
    for client in clients:
        client.restart()


def _close_all() -> None:
    for client in clients:
        client.close()


atexit.register(_close_all)
# Windows cannot fork, so it has no `register_at_fork`.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent, after_in_child=_after_fork_in_child)

"""Responses that go on while something happens: news of a fleet, and the progress of a push."""

import asyncio
import math
import os
import socket
import stat
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial

import msgspec
from starlette.concurrency import run_in_threadpool
from starlette.responses import StreamingResponse

from tars_settings.errors import TarsSettingsError
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.push.pending import PushResult
from tars_settings.fleet.snapshot.masking import masked_history
from tars_settings.ui.answers import PushAnswer, describe_error, describe_result, list_workers

JSON_LINES = "application/x-ndjson"
UNCOMPRESSED = {"Content-Encoding": "identity"}
"""Otherwise some releases of Starlette's GZipMiddleware keep news until there are more."""
MAX_STATE_S = 15.0
"""How long a page gets news from one stream. Some servers wait for the end of all streams before they restart."""
HEARTBEAT_S = 0.5
"""How long a stream is silent at most. Only sending something shows that the reader has gone."""
MIN_INTERVAL_S, MAX_INTERVAL_S = 0.05, 2.0
"""When many workers answer at once, the reader gets news a few times, not once for each."""
MAX_LOAD = 0.1
"""The share of a processor that a stream may use. With thousands of workers, some report every second."""
MAX_AGE_S = MAX_STATE_S
"""When to read the fleet again without news. Some problems begin because time passes."""
PROGRESS_INTERVAL_S = 0.2


def stream_state(fleet: Fleet, describe: Callable[[], object]) -> StreamingResponse:
    """Send a JSON line with the result of a function, and again each time that it changes."""
    news = _follow(fleet, lambda: {"": _to_line(describe)}, {}, b"\n", MAX_STATE_S)
    return StreamingResponse(news, headers=UNCOMPRESSED, media_type=JSON_LINES)


def stream_events(fleet: Fleet, scope: str) -> StreamingResponse:
    """Send the pushes to a scope, and the reports of its workers, as server-sent events from now on."""
    read = partial(_read_events, fleet, scope)
    return StreamingResponse(_follow(fleet, read, read(), b":\n\n"), media_type="text/event-stream")


def stream_push(push: Callable[..., PushAnswer]) -> StreamingResponse:
    """Send JSON lines with the answers that have arrived. The last line is the result of the push, or its error."""
    return StreamingResponse(_follow_push(push), headers=UNCOMPRESSED, media_type=JSON_LINES)


async def _follow(
    fleet: Fleet,
    read: Callable[[], Mapping[object, bytes]],
    known: Mapping[object, bytes],
    heartbeat: bytes,
    max_s: float = math.inf,
) -> AsyncIterator[bytes]:
    """Yield the messages that changed since they were *known*, each time that the fleet has news, and now and then.

    *read* returns the present messages by their subjects.
    """
    news, read_s, end_s = None, 0.0, time.monotonic() + max_s
    listeners = _find_listeners()
    # A server that ends accepts no more connections, and waits for all responses. Some wait without a limit.
    while time.monotonic() < end_s and all(map(_is_open, listeners)):
        seen, news = news, await fleet.wait_for_news_async(news, HEARTBEAT_S)
        start_s, content = time.monotonic(), b""
        if news != seen or start_s - read_s > MAX_AGE_S:
            read_s, former, known = start_s, known, await run_in_threadpool(read)
            content = b"".join(message for subject, message in known.items() if former.get(subject) != message)
        pause_s = (time.monotonic() - start_s) / MAX_LOAD
        yield content or heartbeat
        await asyncio.sleep(min(max(MIN_INTERVAL_S, pause_s), MAX_INTERVAL_S))


def _find_listeners() -> list[tuple[int, int]]:
    """Return descriptors and inodes of the sockets on which this process accepts connections. Windows lists none."""
    listeners = []
    for descriptor in map(int, os.listdir("/dev/fd") if os.path.isdir("/dev/fd") else ()):
        with suppress(OSError):  # This one was only open for the list.
            status = os.fstat(descriptor)
            # Servers do not block. With a default timeout, Python would change blocking sockets of other libraries.
            if stat.S_ISSOCK(status.st_mode) and not os.get_blocking(descriptor):
                with socket.socket(fileno=os.dup(descriptor)) as copy:
                    if copy.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                        listeners.append((descriptor, status.st_ino))
    return listeners


def _is_open(listener: tuple[int, int]) -> bool:
    descriptor, inode = listener
    try:
        return os.fstat(descriptor).st_ino == inode
    except OSError:
        return False


def _read_events(fleet: Fleet, scope: str) -> dict[object, bytes]:
    """Return an event for each push and each worker, by its subject."""
    events: dict[object, bytes] = {}
    snapshot = fleet.snapshot(scope)
    for other in snapshot.scopes(scope):
        for push in reversed(masked_history(snapshot, other)):
            events[other, push.epoch, push.writer] = _to_event("push", push)
    for worker in list_workers(snapshot, scope):
        report = {"name": worker.name, "state": worker.state, "problems": worker.problems}
        events[worker.name] = _to_event("worker", report)
    return events


def _to_event(name: str, data: object) -> bytes:
    return b"event: %s\ndata: %s\n\n" % (name.encode(), msgspec.json.encode(data))


def _follow_push(push: Callable[..., PushAnswer]) -> Iterator[bytes]:
    progress: deque[PushResult] = deque(maxlen=1)
    with ThreadPoolExecutor(1) as executor:
        running = executor.submit(push, on_progress=progress.append)
        while wait([running], PROGRESS_INTERVAL_S).not_done:
            if progress:
                yield _to_line(partial(describe_result, progress.pop()))
        yield _to_line(running.result)


def _to_line(get_content: Callable[[], object]) -> bytes:
    """Return a JSON line with the result of a function, or with the message of its error."""
    try:
        return msgspec.json.encode(get_content()) + b"\n"
    except TarsSettingsError as error:
        return msgspec.json.encode(describe_error(error)) + b"\n"

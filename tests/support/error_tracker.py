"""The real Sentry SDK with its default collection of data, and a transport in memory."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.transport import Transport


class _MemoryTransport(Transport):
    def __init__(self, events: list[Any]) -> None:
        super().__init__()
        self._events = events

    def capture_envelope(self, envelope: Any) -> None:
        if event := envelope.get_event():
            self._events.append(event)


@contextmanager
def sentry_events(level: int) -> Iterator[list[Any]]:
    """Yield the events for what any thread logs from *level* up, or passes to `sentry_sdk.capture_exception`."""
    events: list[Any] = []
    client = sentry_sdk.Client(
        transport=_MemoryTransport(events),
        release="test",
        attach_stacktrace=True,  # The default since version 3.
        default_integrations=False,  # They would patch threads and subprocesses for all later tests.
        integrations=[LoggingIntegration(event_level=level)],
    )
    sentry_sdk.get_global_scope().set_client(client)
    try:
        yield events
    finally:
        sentry_sdk.get_global_scope().set_client(None)
        sentry_sdk.get_isolation_scope().clear_breadcrumbs()
        client.close()


def without_test_frames(part: Any) -> Any:
    """Return an event without the frames of the tests, which stand for the application's own."""
    if isinstance(part, list):
        return [without_test_frames(item) for item in part]
    if not isinstance(part, dict):
        return part
    if "lineno" in part and (part.get("module") or "").startswith("tests."):
        return {}
    return {name: without_test_frames(value) for name, value in part.items()}

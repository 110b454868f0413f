"""How HTTP requests are counted, under both ASGI and WSGI."""

from tars_settings.live.work.subject import Unit, UnitOutcome
from tars_settings.protocol.query import PROBES

REQUESTS = "requests"
PROBE_NAMES = {
    *("health", "healthy", "healthz", "_health", "healthcheck", "health-check", "heartbeat"),
    *("live", "livez", "liveness", "ready", "readyz", "readiness", "ping", "up", "metrics"),
}
"""The last path segments of health probes. Probes are counted separately, or their successes would hide failures."""


def subject_of(path: str) -> str:
    """Return the name under which a request for this path is counted: `probes` or `requests`."""
    return PROBES if path.rstrip("/").rpartition("/")[2] in PROBE_NAMES else REQUESTS


def is_stream(status: int, headers: object) -> bool:
    """Return whether a response is a stream, which can still fail after its status has counted as a success."""
    # Headers can also be an iterator. Reading that would leave none for the server.
    if status != 200 or not isinstance(headers, (list, tuple)):
        return False
    return not any(name.lower() in ("content-length", b"content-length") for name, _ in headers)


def record_status(request: Unit, status: int) -> None:
    """Count a response. A 503 is neither a success nor a failure, because servers send it on purpose when not ready."""
    if status == 503:
        request.end(UnitOutcome.UNDECIDED)
    elif status >= 500:
        request.end(UnitOutcome.FAILED)
    else:
        request.end(UnitOutcome.SUCCEEDED)

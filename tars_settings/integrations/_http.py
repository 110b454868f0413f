"""How HTTP requests are counted, under both ASGI and WSGI."""

import math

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


def expected_body_bytes(method: str, status: int, headers: object) -> float:
    """Return how many bytes make a response's body complete, or infinity if the response does not say."""
    if method == "HEAD" or status in (204, 304):
        return 0
    # Headers can also be an iterator. Reading that would leave none for the server.
    if isinstance(headers, (list, tuple)):
        for name, value in headers:
            if name.lower() in ("content-length", b"content-length"):
                return _parse_length(value)
    return math.inf


def _parse_length(value: str | bytes) -> float:
    try:
        return int(value)
    except TypeError, ValueError:
        # Rejecting a malformed header is the server's job.
        return math.inf


def record_status(request: Unit, status: int) -> None:
    """Count a response. A 503 is neither a success nor a failure, because servers send it on purpose when not ready."""
    if status == 503:
        request.end(UnitOutcome.UNDECIDED)
    elif status >= 500:
        request.end(UnitOutcome.FAILED)
    else:
        request.end(UnitOutcome.SUCCEEDED)

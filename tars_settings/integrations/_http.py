"""How HTTP requests are counted, under both ASGI and WSGI."""

from tars_settings.live.work.subject import Unit, UnitOutcome
from tars_settings.protocol.query import PROBES

REQUESTS = "requests"
PROBE_NAMES = {
    *("health", "healthy", "healthz", "_health", "healthcheck", "health-check", "heartbeat"),
    *("live", "livez", "liveness", "ready", "readyz", "readiness", "ping", "up", "metrics"),
}
"""Requests whose path ends in one of these are counted apart, so that their successes hide no failures."""


def subject_of(path: str) -> str:
    """Return the subject under which the request for a path is counted."""
    return PROBES if path.rstrip("/").rpartition("/")[2] in PROBE_NAMES else REQUESTS


def record_status(request: Unit, status: int) -> None:
    """Count a response. A 503 is deliberate, as from a readiness probe, so it counts neither way."""
    if status == 503:
        request.end(UnitOutcome.UNDECIDED)
    elif status >= 500:
        request.end(UnitOutcome.FAILED)
    else:
        request.end(UnitOutcome.SUCCEEDED)

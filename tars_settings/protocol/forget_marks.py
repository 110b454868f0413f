"""Telling a worker that an operator has forgotten from one whose status the broker has lost (PROTOCOL rule H12).

Either way, the status is gone. But an operator who forgets workers also replaces their service's *mark*.
"""

import hashlib
from collections.abc import Iterable, Mapping

from tars_settings.protocol.names import service_of


def identify_mark(content: bytes) -> str:
    """Return a short text that differs for each mark. A forged mark could be too large to keep."""
    return hashlib.sha256(content).hexdigest()[:16]


def find_vanished(missing: Iterable[str], known_marks: Mapping[str, str], marks: Mapping[str, str]) -> set[str]:
    """Return the *missing* workers that nobody has forgotten since their services had the *known_marks*."""
    # A mark that is gone was lost with the statuses, so only a new one shows that somebody has forgotten workers.
    forgotten = {service for service, mark in marks.items() if mark != known_marks.get(service)}
    return {name for name in missing if service_of(name) not in forgotten}

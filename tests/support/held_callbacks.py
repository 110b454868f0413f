"""Pushes that return while a test holds a callback."""

import math
from contextlib import AbstractContextManager
from unittest.mock import Mock, patch

from tars_settings import Fleet
from tars_settings.fleet import pipeline


def without_callback_wait(fleet: Fleet) -> Fleet:
    """Return a fleet on the same connection whose pushes wait only for acknowledgements."""
    return fleet._without_callback_wait()


def timeout_after_the_acknowledgement() -> AbstractContextManager[object]:
    """Let a push's time run out as soon as the workers have acknowledged, however busy the machine is."""
    return patch.object(pipeline, "time", Mock(monotonic=lambda: -math.inf))

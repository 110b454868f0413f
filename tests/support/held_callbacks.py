"""Pushes that return while a test holds a callback."""

import math
from contextlib import AbstractContextManager
from unittest.mock import Mock, patch

from tars_settings.fleet import pipeline


def timeout_after_the_acknowledgement() -> AbstractContextManager[object]:
    """Let a push's time run out as soon as the workers have acknowledged, however busy the machine is."""
    return patch.object(pipeline, "time", Mock(monotonic=lambda: -math.inf))

"""What a new process has not reported yet. A real worker delays these reports in real time, which the model lacks."""

from contextlib import contextmanager
from unittest.mock import patch

from msgspec.structs import replace

from tars_settings.connection.runtime import Runtime
from tars_settings.live.reports.status_publisher import StatusPublisher

LISTING_DELAY_S = Runtime().callback_wait_s
"""How long a call runs before a real worker lists it."""


class StatusDelays:
    """Both sets hold the labels of processes."""

    def __init__(self):
        self.unannounced = set()
        """These publish no status."""
        self.unlisted = set()
        """These list no running call."""

    @contextmanager
    def installed(self):
        publish_status = StatusPublisher.publish_status

        def publish_late(publisher, status, now):
            if self.unannounced.intersection(status.groups):
                return ()
            if self.unlisted.intersection(status.groups):
                status = replace(status, running=())
            return publish_status(publisher, status, now)

        with patch.object(StatusPublisher, "publish_status", publish_late):
            yield self

"""Shortens the silence that ends a catch-up without a readable trust document, but never hurries the broker."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from tars_settings.protocol.gossip import catchup

SILENCE_S = 0.2
PATIENCE_S = 30.0


def _deadline_s(catch_up: catchup.CatchUp) -> float:
    is_reply_due = catch_up._unacked or catch_up._end_marker_due
    return catch_up.progress_s + (PATIENCE_S if is_reply_due else SILENCE_S)


@contextmanager
def short_silence() -> Iterator[None]:
    """Let catch-ups in this process give up soon inside the block, once the broker owes them no reply."""
    with (
        patch.object(catchup, "TIMEOUT_S", SILENCE_S),
        patch.object(catchup.CatchUp, "deadline_s", property(_deadline_s)),
    ):
        yield

"""Pushes that no operator with a complete view of the fleet would make."""

from tars_settings import Fleet
from tars_settings.fleet.push.signing import write_journal
from tars_settings.protocol.journal import Delta


def publish_deltas(fleet: Fleet, scope: str, *deltas: Delta) -> None:
    """Publish deltas with the given epochs and timestamps, as hosts on both sides of a partition would."""
    assert fleet.config.writer_key
    fleet.snapshot(scope)
    write_journal(fleet._session.observer, fleet.config.writer_key, scope, deltas)
    fleet.refresh()

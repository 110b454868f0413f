"""What tests need from inside an operator's session."""

from tars_settings import Fleet
from tars_settings.fleet.observer import Departure
from tars_settings.fleet.push.signing import write_journal
from tars_settings.protocol.journal import Delta


def publish_deltas(fleet: Fleet, scope: str, *deltas: Delta) -> None:
    """Publish deltas with the given epochs and timestamps, as hosts on both sides of a partition would."""
    assert fleet.config.writer_key
    fleet.snapshot(scope)
    write_journal(fleet._session.observer, fleet.config.writer_key, scope, deltas)
    fleet.refresh()


def departures(fleet: Fleet) -> list[Departure]:
    """Return the workers that the operator has seen go offline or restart, oldest first."""
    return fleet._session.observer.departures(0.0)

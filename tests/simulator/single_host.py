"""One simulated host and its broker, without faults."""

from collections.abc import Callable

import pytest

from tars_settings.protocol.events import Event
from tars_settings.protocol.gossip.peer import Peer
from tars_settings.protocol.journal import Delta
from tests.simulator.fleet import FLEET_KEY, OPS, sign_deltas
from tests.simulator.world import SERVICE, TOPICS, Broker, Host, Link, World
from tests.support.journals import TRUST, message

JOURNAL = TOPICS.journal(SERVICE, OPS.key_id)


def new_host() -> Host:
    """Return a stopped host with an empty disk. Its broker retains the trust document and one push."""
    world = World(1)
    world.is_stormy = False
    broker = Broker(world, "A")
    push = sign_deltas(OPS, Delta(1, 0, values={"a": 1}))
    broker.retained = dict([message(TOPICS.trust, [TRUST]), message(JOURNAL, [push])])
    return Host(world, broker, "pi", FLEET_KEY, ("_all", SERVICE))


def drop(monkeypatch: pytest.MonkeyPatch, is_dropped: Callable[[Event], bool]) -> None:
    deliver = Link.deliver
    monkeypatch.setattr(
        Link, "deliver", lambda link, event, **options: is_dropped(event) or deliver(link, event, **options)
    )


def start(host: Host) -> Peer:
    host.start()
    assert host.peer
    return host.peer

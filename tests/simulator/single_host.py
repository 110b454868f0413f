"""One simulated host and its broker, without faults."""

from tars_settings.protocol.gossip.peer import Peer
from tars_settings.protocol.journal import Delta
from tests.simulator.fleet import FLEET_KEY, OPS, sign_deltas
from tests.simulator.world import SERVICE, TOPICS, Broker, Host, World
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


def start(host: Host) -> Peer:
    host.start()
    assert host.peer
    return host.peer

"""Fleets of up to 100,000 workers, simulated: the peers are the real ones, time and network are not."""

import time
from pathlib import Path

from benchmarks.measuring import Cost, Samples
from tars_settings.protocol.events import Event
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.names import scopes_above
from tars_settings.protocol.trust import TrustDocument
from tests.simulator.fleet import CIPHER, FLEET_KEY, OPS, ROOT, WRITERS, shortcuts, sign_deltas, sign_trust
from tests.simulator.world import SERVICE, START_UNIX_S, TOPICS, Broker, Host, World


class BusyHost(Host):
    events = 0
    """How many it has handled."""

    def handle(self, event: Event) -> None:
        self.events += 1
        super().handle(event)


def measure_growth(_: Path, thousands: int) -> Samples:
    """Return the events and the processor time of each worker among so many workers, and among 1,000."""
    few = _simulate(1000)  # first: deleting the objects of the others takes time, too
    return {"tars-settings": [_simulate(1000 * thousands)], "a fleet of 1,000": [few]}


def _simulate(number: int) -> Cost:
    """Let so many workers join, receive a push, and repair a broker that forgot everything."""
    start_s = time.process_time()
    world, topic = World(seed=1), TOPICS.journal(SERVICE, OPS.key_id)
    world.is_stormy = False
    trust = sign_trust(TrustDocument(1, ROOT.public_key, WRITERS[:1], START_UNIX_S), ROOT)
    deltas = [Delta(epoch, START_UNIX_S, values={"volume": epoch}) for epoch in (1, 2)]
    first, second = (CIPHER.encrypt(topic, sign_deltas(OPS, *deltas[:n]).text) for n in (1, 2))
    broker = Broker(world, "broker")
    broker.retained = {TOPICS.trust: CIPHER.encrypt(TOPICS.trust, trust.text), topic: first}
    workers = [BusyHost(world, broker, f"w{n}", FLEET_KEY, scopes_above(f"{SERVICE}@w{n}")) for n in range(number)]
    with shortcuts():
        for worker in workers:
            world.after(10 * world.random.random(), worker.start)
        world.run(20)
        broker.publish(topic, second)
        world.run(25)
        broker.restart({})
        world.run(50)
    assert broker.retained[topic] == second
    assert all(worker.settings == {"volume": 2} for worker in workers)
    events = sum(worker.events for worker in workers)
    return {"events": events / number, "processor": 1000 * (time.process_time() - start_s) / number}

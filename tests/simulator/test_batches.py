"""While a host writes a batch, its peer publishes nothing that could replace one of those writes (W11)."""

import pytest

from tars_settings.protocol.events import GossipPaused, GossipResumed
from tests.simulator.single_host import JOURNAL, new_host, start


@pytest.fixture
def host():
    host = new_host()
    start(host)
    host.world.run(1)
    return host


@pytest.mark.parametrize("is_paused", [False, True])
def test_rebroadcasts_are_skipped(host, is_paused):
    before = dict(host.broker.retained)
    if is_paused:
        host.handle(GossipPaused())
    host.world.run(120)
    assert (host.broker.retained == before) == is_paused


def test_a_repair_waits_until_the_last_batch_has_ended(host):
    host.handle(GossipPaused())
    host.handle(GossipPaused())
    host.broker.publish(JOURNAL, b"")
    host.handle(GossipResumed())
    host.world.run(10)
    assert not host.broker.retained.get(JOURNAL)
    host.handle(GossipResumed())
    host.world.run(15)
    assert host.broker.retained.get(JOURNAL)

"""A worker whose subscriptions the broker grants without sending anything, as mosquitto does if its ACL omits them."""

import pytest

from tars_settings.protocol import problems
from tars_settings.protocol.events import CatchUpRequested, Received
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.trust import TrustDocument
from tests.simulator.fleet import FLEET_KEY, LEAVER, OPS, ROOT, WRITERS, sign_deltas, sign_trust, without
from tests.simulator.single_host import JOURNAL, new_host, start
from tests.simulator.world import START_UNIX_S, TOPICS, Host, Link
from tests.support.journals import journals_of, message

NO_TRUST = problems.no_trust(TOPICS.trust)
SHARED_JOURNAL = TOPICS.journal("_all", LEAVER.key_id)


@pytest.fixture
def unlisted(monkeypatch):
    """The hosts that the ACL omits. They can neither read nor write."""
    hosts = set()
    deliver, publish = Link.deliver, Link.publish

    def deliver_if_listed(link, event, **options):
        if link.host not in hosts or not isinstance(event, Received):
            deliver(link, event, **options)

    def publish_if_listed(link, topic, payload):
        if link.host not in hosts:
            publish(link, topic, payload)

    monkeypatch.setattr(Link, "deliver", deliver_if_listed)
    monkeypatch.setattr(Link, "publish", publish_if_listed)
    return hosts


@pytest.fixture
def host():
    """A stopped worker that has cached `a = 1`."""
    host = new_host()
    start(host)
    run_for(host, 1)
    host.stop()
    return host


def run_for(host, duration_s):
    host.world.run(host.world.now_s + duration_s)


def watch_readiness(host, duration_s):
    """Return the settings of each moment at which the worker was ready."""
    seen = []
    for _ in range(round(duration_s * 100)):
        run_for(host, 0.01)
        if not (host.peer.is_catching_up or host.peer.problems(host.now)):
            seen.append(host.settings)
    return seen


def start_neighbour(host):
    """Start another service's worker, which shares the cache of *host*, and reads `_all` too."""
    neighbour = Host(host.world, host.broker, "pi-other", FLEET_KEY, ("_all", "other"))
    neighbour.disk = host.disk
    start(neighbour)
    run_for(host, 1)
    return neighbour


def publish_shared(host, *deltas):
    host.broker.publish(*message(SHARED_JOURNAL, [sign_deltas(LEAVER, *deltas, scope="_all")]))


def test_a_worker_that_has_read_nothing_is_never_ready(host, unlisted):
    unlisted.add(host)
    start(host)
    assert watch_readiness(host, 150) == []
    assert host.settings == {"a": 1}


def test_a_running_worker_reports_that_it_can_no_longer_read(host, unlisted):
    peer = start(host)
    run_for(host, 1)
    unlisted.add(host)
    host.handle(CatchUpRequested(()))
    run_for(host, 10)
    assert peer.problems(host.now) == [NO_TRUST]


@pytest.mark.parametrize("is_metered", [False, True])
def test_after_its_acl_is_corrected_a_worker_is_ready_only_with_the_pushes_that_it_missed(host, unlisted, is_metered):
    if is_metered:
        host.use_metered_link()
    unlisted.add(host)
    start(host)
    host.broker.publish(*journals_of(OPS, Delta(1, 0, values={"a": 1}), Delta(2, 0, values={"a": 2})))
    run_for(host, 20)
    unlisted.clear()
    publish_shared(host, Delta(1, 0, values={"b": 1}))
    seen = watch_readiness(host, 2)
    assert seen
    assert all(settings == {"a": 2, "b": 1} for settings in seen)


def test_an_invalid_message_neither_makes_such_a_worker_ready_nor_starts_a_catch_up(host, unlisted):
    unlisted.add(host)
    peer = start(host)
    run_for(host, 20)
    host.handle(Received(JOURNAL, b"garbage"))
    assert (peer.is_catching_up, peer.problems(host.now)) == (False, [NO_TRUST])


@pytest.mark.parametrize("delay_s", [0, 2])
def test_a_start_on_an_emptied_broker_raises_no_alarm(host, monkeypatch, delay_s):
    deliver = Link.deliver

    def deliver_messages_late(link, event, **_):
        host.world.after(delay_s if isinstance(event, Received) else 0, deliver, link, event)

    monkeypatch.setattr(Link, "deliver", deliver_messages_late)
    host.broker.restart({})
    peer = start(host)
    for _ in range(300):
        run_for(host, 0.1)
        assert peer.problems(host.now) == []
    assert not peer.is_catching_up
    assert set(host.broker.retained) == {TOPICS.trust, JOURNAL}


def test_a_worker_that_reads_nothing_brings_no_revoked_value_back_to_its_host(host, unlisted):
    publish_shared(host, Delta(1, 0, values={"b": 666}))
    start(host)
    neighbour = start_neighbour(host)
    assert neighbour.settings == {"b": 666}
    unlisted.add(host)
    revocation = without(TrustDocument(2, ROOT.public_key, WRITERS, START_UNIX_S), LEAVER)
    host.broker.publish(*message(TOPICS.trust, [sign_trust(revocation, ROOT)]))
    run_for(host, 1)
    neighbour.stop()
    run_for(host, 1000)
    start(neighbour)
    assert neighbour.settings == {}


def test_a_worker_that_reads_nothing_leaves_the_arrival_times_of_its_neighbour_alone(host, unlisted):
    earlier = Delta(1, START_UNIX_S, values={"b": 1}, for_s=3600)
    host.broker.publish(*message(TOPICS.journal("_all", OPS.key_id), [sign_deltas(OPS, earlier, scope="_all")]))
    start(host)
    neighbour = start_neighbour(host)
    unlisted.add(host)
    publish_shared(host, Delta(2, START_UNIX_S + 2, values={"c": 1}, for_s=3600))
    run_for(host, 1)
    neighbour.stop()
    saved = dict(host.disk)
    run_for(host, 1000)
    assert host.disk == saved


def test_a_worker_refills_a_deleted_cache_also_after_the_broker_has_lost_its_data(host):
    start(host)
    run_for(host, 1)
    host.disk.clear()
    host.broker.restart({})
    run_for(host, 80)
    host.stop()
    start(host)
    assert host.settings == {"a": 1}

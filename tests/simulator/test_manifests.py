"""A new host can tell a scope that nobody has pushed to from one that the broker has lost (L1 to L4)."""

import pytest

from tars_settings.protocol.events import Received
from tars_settings.protocol.manifest import sign_manifest
from tars_settings.protocol.names import scopes_above
from tars_settings.protocol.problems import missing_journal
from tests.simulator.fleet import COLLEAGUE, FLEET_KEY, LEAVER, NARROW, OPS
from tests.simulator.stories import JOURNAL, MANIFEST, Story
from tests.simulator.world import METERED_CATCH_UP_S, SERVICE, TOPICS, Host


def start(fleet: Story, name: str, service: str = SERVICE) -> Host:
    host = fleet.add_host(name, scopes_above(f"{service}@{name}"))
    host.start()
    return host


def lose_the_service(fleet: Story) -> None:
    """Have the broker lose its data, while only a worker of another service runs."""
    start(fleet, "pi-other", "other")
    fleet.wait(10)
    for host in fleet.hosts:
        host.stop()
    fleet.brokers[0].restart({})


@pytest.mark.parametrize("delay_s", [0, 1, 2, 3, 4, 5, 6, 30])
def test_a_new_host_never_takes_a_partly_restored_broker_for_the_fleet(delay_s: int) -> None:
    fleet = Story()
    fleet.set(values={"a": 1})
    lose_the_service(fleet)
    fleet.wait(delay_s)
    new = start(fleet, "pi-new")
    for _ in range(1000):
        fleet.wait(0.02)
        assert new.peer.is_catching_up or new.peer.problems(new.now)
    assert new.peer.problems(new.now) == [missing_journal(SERVICE, "ops")]

    fleet.operator.start()
    fleet.wait(10)
    assert (new.settings, new.peer.problems(new.now)) == ({"a": 1}, [])


def test_a_service_without_pushes_lacks_nothing() -> None:
    fleet = Story()
    fleet.set(values={"a": 1})
    lose_the_service(fleet)
    fleet.wait(20)
    new = start(fleet, "pi-new", "unpushed")
    fleet.wait(1)
    assert (new.peer.completed_catch_ups, new.peer.problems(new.now)) == (1, [])


def test_one_writers_journal_does_not_stand_for_anothers() -> None:
    fleet = Story(signers=(OPS, COLLEAGUE))
    for host, key in zip(fleet.operators, "ab", strict=True):
        fleet.set(host, values={key: 1})
    lost = TOPICS.journal(SERVICE, COLLEAGUE.key_id)
    for host in fleet.hosts:
        host.stop()
    del fleet.brokers[0].retained[lost]
    new = start(fleet, "pi-new")
    fleet.wait(10)
    assert new.peer.missing_journals == [lost]


@pytest.mark.parametrize("way_out", ["push", "remove"])
def test_a_journal_that_is_lost_for_good_has_a_way_out(way_out: str) -> None:
    fleet = Story(signers=(LEAVER, OPS))
    fleet.set(values={"a": 1})
    lose_the_service(fleet)
    fleet.wait(20)
    new = start(fleet, "pi-new")
    for host in fleet.operators:
        fleet.restart(host, {})
    fleet.wait(10)
    assert new.peer.missing_journals

    if way_out == "push":
        fleet.set(values={"b": 2})
    else:
        fleet.admin.begin(fleet.remove_writer(fleet.admin, LEAVER))
        fleet.wait(10)
    assert new.peer.problems(new.now) == []


def test_a_writer_with_narrow_grants_is_listed_by_others_and_lists_nobody() -> None:
    fleet = Story(signers=(NARROW, OPS))
    fleet.set(values={"evil": 1})
    invented = sign_manifest([f"{SERVICE}/{LEAVER.key_id}"], NARROW, FLEET_KEY.fleet_id)
    fleet.publish(TOPICS.manifest(NARROW.key_id), invented)
    fleet.set(fleet.admin, values={"a": 1})
    lose_the_service(fleet)
    fleet.wait(20)
    new = start(fleet, "pi-new")
    fleet.wait(10)
    assert set(new.peer.missing_journals) == {JOURNAL, TOPICS.journal(SERVICE, NARROW.key_id)}


def test_a_per_service_key_misses_no_journal_of_another_service() -> None:
    fleet = Story()
    fleet.set(values={"a": 1})
    host = Host(fleet.world, fleet.brokers[0], "laptop", FLEET_KEY.for_service("other"), ("_all", "other", SERVICE))
    host.start()
    fleet.wait(10)
    assert host.peer.store.lines(MANIFEST)
    assert host.peer.problems(host.now) == []


def test_a_manifest_that_overtakes_its_journal_is_no_problem() -> None:
    fleet = Story()
    fleet.publish(MANIFEST, sign_manifest([f"{SERVICE}/{OPS.key_id}"], OPS, FLEET_KEY.fleet_id))
    assert [host.peer.problems(host.now) for host in fleet.workers] == [[], []]


def test_only_the_first_push_sends_a_manifest_and_a_metered_worker_reads_it_once() -> None:
    fleet = Story()
    for value in range(3):
        fleet.set(values={"a": value})
    worker = fleet.add_host("pi-metered", scopes_above(f"{SERVICE}@pi-metered"))
    worker.use_metered_link()
    worker.start()
    fleet.wait(2 * METERED_CATCH_UP_S)
    assert worker.peer.completed_catch_ups > 1
    assert sum(isinstance(event, Received) and event.topic == MANIFEST for event in worker.events) == 1
    assert sum(topic == MANIFEST for _, _, topic in fleet.world.publishes) == 1

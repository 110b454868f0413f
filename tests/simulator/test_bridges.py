"""Bridged brokers reconverge within two minutes of a reconnect, at a bounded cost (P6 to P9)."""

from collections import Counter
from collections.abc import Iterator

import pytest

from tars_settings.protocol.events import Event, PublishDenied, Received
from tars_settings.protocol.gossip import bridge_rebroadcast
from tars_settings.protocol.names import scopes_above
from tests.simulator.fleet import CIPHER, FLEET_KEY, LEAVER, OPS, Fleet, shortcuts, without
from tests.simulator.world import SERVICE, TOPICS, Broker, Host, World, break_bridge, build_bridge

JOURNAL = TOPICS.journal(SERVICE, OPS.key_id)
SHARED = (TOPICS.trust, JOURNAL)
HOUR_S = 3600


@pytest.fixture(autouse=True)
def _fast_simulation() -> Iterator[None]:
    with shortcuts():
        yield


class Sites(Fleet):
    """A site with all workers, bridged to an office where only commands run. The service has one value."""

    def __init__(self, workers: int = 1, seed: int = 1) -> None:
        super().__init__(World(seed), brokers=2, workers=workers)
        self.world.is_stormy = False
        self.office, self.site = self.brokers
        self.admin.broker, self.admin.scopes = self.office, scopes_above(f"{SERVICE}@pi-1")
        build_bridge(self.office, self.site)
        self.set("old")
        for worker in self.workers:
            worker.broker = self.site
            worker.start()
        self.wait(120)

    def wait(self, seconds: float) -> None:
        self.world.run(self.world.now_s + seconds)

    def set(self, value: str, scope: str = SERVICE) -> None:
        self.admin.start()
        self.wait(10)
        self.admin.begin(self.push(self.admin, scope, values={"a": value}))
        self.wait(2)
        self.admin.stop()

    def cut_power(self, backup: dict[str, bytes]) -> None:
        """Stop the site. Its broker will come back with *backup*."""
        break_bridge(self.site)
        for worker in self.workers:
            worker.stop()
        self.site.restart(backup)

    def lose_push(self) -> None:
        """Push, then swap the brokers' messages so that only the office is stale. The workers stay stopped."""
        backup = dict(self.site.retained)
        self.set("new")
        self.wait(60)
        self.cut_power(backup)
        build_bridge(self.office, self.site)
        self.wait(1)
        assert (self.read(self.office)[0], self.read(self.site)[0]) == ({"a": "old"}, {"a": "new"})

    def read(self, broker: Broker) -> tuple[dict[str, object], int]:
        """Return the settings and the trust version that a host without a replica gets from a broker."""
        copy = Broker(World(0), "copy")
        copy.world.is_stormy, copy.retained = False, dict(broker.retained)
        host = Host(copy.world, copy, "pi-1", FLEET_KEY, self.admin.scopes)
        host.start()
        copy.world.run(6)
        return host.settings, host.peer.store.trust.version

    def start_counting(self) -> None:
        self.world.publishes.clear()
        self.site.forwarded_bytes = 0

    @property
    def messages(self) -> Counter[str]:
        return Counter(topic for _, _, topic in self.world.publishes)

    @property
    def copies(self) -> float:
        """The bytes forwarded to each worker, as a multiple of the size of the trust document and the journal."""
        size = sum(len(self.site.retained[topic]) for topic in SHARED)
        return self.site.forwarded_bytes / len(self.workers) / size


@pytest.mark.parametrize("has_replica", [True, False], ids=["replica", "stateless"])
@pytest.mark.parametrize("gap_s", [0.1, 1, 30, 900])
@pytest.mark.parametrize("order", [("bridge", "worker"), ("worker", "bridge")], ids=" then ".join)
@pytest.mark.parametrize("scope", [SERVICE, f"{SERVICE}@pi-1", TOPICS.trust])
def test_the_office_recovers_from_a_power_loss_at_the_site(
    scope: str, order: tuple[str, str], gap_s: float, has_replica: bool
) -> None:
    fleet = Sites()
    worker = fleet.workers[0]
    fleet.set("old", f"{SERVICE}@pi-1" if "@" in scope else SERVICE)
    backup = dict(fleet.site.retained)
    if scope == TOPICS.trust:
        fleet.admin.start()
        fleet.admin.begin(fleet.change_trust(fleet.admin, lambda document: without(document, LEAVER)))
        fleet.wait(5)
        fleet.admin.stop()
    else:
        fleet.set("new", scope)
    fleet.wait(60)
    fleet.cut_power(backup)
    worker.disk = worker.disk if has_replica else {}
    for part in order:
        fleet.wait(gap_s)
        worker.start() if part == "worker" else build_bridge(fleet.office, fleet.site)
    fleet.wait(100)
    expected = ({"a": "old"}, 2) if scope == TOPICS.trust else ({"a": "new"}, 1)
    assert fleet.read(fleet.office) == fleet.read(fleet.site) == expected
    assert worker.settings == expected[0]


@pytest.mark.parametrize("restored", ["office", "site"])
def test_a_broker_is_restored_from_an_old_backup_while_the_workers_run(restored: str) -> None:
    fleet = Sites()
    backup = dict(fleet.site.retained)
    fleet.set("new")
    fleet.wait(24 * HOUR_S)
    getattr(fleet, restored).restart(backup)
    fleet.wait(100)
    assert fleet.read(fleet.office) == fleet.read(fleet.site) == ({"a": "new"}, 1)


def test_a_second_swap_returns_an_old_journal_that_the_only_remaining_peer_missed() -> None:
    fleet = Sites(workers=2)
    remaining, leaving = fleet.workers
    leaving.stop()
    leaving.broker = fleet.office
    leaving.start()
    backup = dict(fleet.office.retained)
    fleet.set("new")
    fleet.wait(300)
    handle = remaining.handle

    def miss_messages(event: Event) -> None:
        if not isinstance(event, Received):
            handle(event)

    remaining.handle = miss_messages
    fleet.office.restart(backup)
    fleet.wait(10)
    remaining.handle = handle
    leaving.stop()
    build_bridge(fleet.office, fleet.site)
    fleet.wait(1)
    assert fleet.read(fleet.office)[0] == {"a": "old"}
    fleet.wait(100)
    assert fleet.read(fleet.office) == fleet.read(fleet.site) == ({"a": "new"}, 1)


@pytest.mark.parametrize("workers", [1, 50, 300])
def test_workers_that_restart_together_rebroadcast_each_topic_once_or_twice(workers: int) -> None:
    fleet = Sites(workers)
    fleet.lose_push()
    fleet.start_counting()
    for worker in fleet.workers:
        fleet.world.after(20 * fleet.world.random.random(), worker.start)
    fleet.wait(120)
    assert fleet.read(fleet.office)[0] == {"a": "new"}
    fleet.wait(120)
    assert fleet.messages.keys() == set(SHARED)
    assert max(fleet.messages.values()) <= min(workers, 2)
    assert fleet.copies <= min(workers, 2)


def test_one_restart_in_a_healthy_fleet_costs_one_message_per_topic() -> None:
    fleet = Sites(50)
    fleet.start_counting()
    fleet.workers[0].stop()
    fleet.workers[0].start()
    fleet.wait(HOUR_S)
    assert fleet.messages == dict.fromkeys(SHARED, 1)
    assert fleet.copies < 1.02


@pytest.mark.parametrize(
    ("trouble", "workers"), [("reconnect", 1), ("restart", 1), ("stateless", 1), ("bridge", 1), ("stateless", 20)]
)
def test_constant_reconnects_cost_one_message_per_topic_and_hour(trouble: str, workers: int) -> None:
    """One gateway on a cellular link, or a fleet in which some worker is always being replaced."""
    fleet = Sites(workers)

    def cause_trouble(hours: int) -> None:
        fleet.start_counting()
        for number in range(hours * HOUR_S // 120):
            worker = fleet.workers[number % workers]
            if trouble == "reconnect":
                fleet.site.hang_up()
            elif trouble == "bridge":
                build_bridge(fleet.office, fleet.site)
            else:
                worker.stop()
                worker.disk = {} if trouble == "stateless" else worker.disk
                worker.start()
            fleet.wait(120)

    cause_trouble(hours=1)
    assert max(fleet.messages.values()) <= 10
    cause_trouble(hours=4)
    assert max(fleet.messages.values()) <= 4
    if trouble != "bridge":  # A bridge forwards every retained message itself.
        assert fleet.copies < 4.1
    fleet.lose_push()  # A push resets the limit.
    fleet.workers[0].start()
    fleet.wait(100)
    assert fleet.read(fleet.office)[0] == {"a": "new"}


def test_the_rate_limit_postpones_a_rebroadcast_and_does_not_drop_it() -> None:
    fleet = Sites()
    backup = dict(fleet.site.retained)
    fleet.set("new")
    for _ in range(4):
        fleet.wait(100)
        fleet.site.hang_up()
    fleet.wait(100)
    fleet.cut_power(backup)
    build_bridge(fleet.office, fleet.site)
    fleet.wait(1)
    fleet.workers[0].start()
    fleet.wait(95)
    assert fleet.read(fleet.office)[0] == {"a": "old"}
    fleet.wait(600)
    assert fleet.read(fleet.office)[0] == {"a": "new"}


def test_sessions_that_are_shorter_than_the_delay_do_not_prevent_the_rebroadcast() -> None:
    fleet = Sites()
    fleet.lose_push()
    fleet.workers[0].start()
    for _ in range(10):
        fleet.wait(30)
        fleet.site.hang_up()
    assert fleet.read(fleet.office)[0] == {"a": "new"}


@pytest.mark.parametrize("skew_s", [-2e9, -HOUR_S, 1e9])
@pytest.mark.parametrize("is_skewed_after_restart", [False, True])
def test_clock_skew_does_not_block_the_rebroadcast(skew_s: float, is_skewed_after_restart: bool) -> None:
    fleet = Sites()
    worker = fleet.workers[0]
    worker.clock_error_s = 0 if is_skewed_after_restart else skew_s
    fleet.lose_push()
    worker.clock_error_s = skew_s if is_skewed_after_restart else 0
    worker.start()
    fleet.wait(100)
    assert fleet.read(fleet.office)[0] == {"a": "new"}


def test_a_message_without_room_for_a_stamp_is_rebroadcast_without_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bridge_rebroadcast, "MAX_CONTENT_BYTES", 0)
    fleet = Sites(5)
    fleet.lose_push()
    fleet.start_counting()
    for worker in fleet.workers:
        worker.start()
    fleet.wait(HOUR_S)
    assert fleet.read(fleet.office)[0] == {"a": "new"}
    assert max(fleet.messages.values()) <= 3
    assert b"rebroadcast" not in CIPHER.decrypt(JOURNAL, fleet.office.retained[JOURNAL])


def test_a_stamp_that_exceeds_the_limit_of_the_broker_is_omitted() -> None:
    fleet = Sites()
    fleet.lose_push()
    worker, publish = fleet.workers[0], fleet.site.publish
    worker.start()
    max_bytes = len(worker.peer.store.payload(JOURNAL))

    def deny_large_journals(topic: str, payload: bytes) -> None:
        if topic == JOURNAL and len(payload) > max_bytes:
            worker.handle(PublishDenied(topic, "too large"))
        else:
            publish(topic, payload)

    fleet.site.publish = deny_large_journals
    fleet.start_counting()
    fleet.wait(HOUR_S)
    assert fleet.read(fleet.office)[0] == {"a": "new"}
    assert fleet.messages[JOURNAL] == 2


def test_two_quick_swaps_heal_although_an_earlier_release_has_been_republishing() -> None:
    sites = Sites()
    old = sites.workers[0].peer.store.payload(JOURNAL)
    sites.set("new")
    unstamped = sites.workers[0].peer.store.payload(JOURNAL)
    sites.wait(200)
    for _ in range(2):  # The second message cancels the worker's one response to a message without a stamp.
        sites.site.publish(JOURNAL, unstamped)
        sites.wait(30)
    sites.office.retained[JOURNAL] = old
    for _ in range(2):  # The second swap cancels the repair, and returns the old message to the office.
        break_bridge(sites.site)
        build_bridge(sites.office, sites.site)
        sites.wait(0.3)
    assert (sites.read(sites.office)[0], sites.read(sites.site)[0]) == ({"a": "old"}, {"a": "new"})
    sites.wait(120)
    assert sites.read(sites.office)[0] == {"a": "new"}


def test_a_swap_that_looks_like_a_rebroadcast_is_repaired_by_the_next_peer_to_connect() -> None:
    """A documented limit: the only peer has missed the first swap, and the second cancels its rebroadcast (P7)."""
    fleet = Sites()
    old = fleet.office.retained[JOURNAL]
    fleet.set("new")
    fleet.wait(10)
    fleet.site.retained[JOURNAL] = old  # The first swap, whose message never reaches the worker.
    build_bridge(fleet.office, fleet.site)
    fleet.wait(120)
    (worker,) = fleet.workers
    assert (fleet.read(fleet.office)[0], worker.settings) == ({"a": "old"}, {"a": "new"})
    worker.stop()
    worker.start()
    fleet.wait(120)
    assert fleet.read(fleet.office)[0] == {"a": "new"}

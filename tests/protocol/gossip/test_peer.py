"""Catching up and repairs, event by event."""

from random import Random

import pytest

from tars_settings.protocol.events import (
    CatchUpRequested,
    Connected,
    Event,
    Now,
    Publish,
    Received,
    SettingsChanged,
    Subscribe,
    Subscribed,
    TimerElapsed,
)
from tars_settings.protocol.gossip.peer import Peer
from tars_settings.protocol.gossip.rebroadcast import CHANGE_DELAY_S
from tars_settings.protocol.gossip.repair import Schedule
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import merge
from tars_settings.protocol.names import scopes_above
from tests.simulator.fleet import FLEET_KEY, OPS, sign_deltas
from tests.simulator.world import SERVICE, START_UNIX_S, TOPICS
from tests.support.journals import TRUST, message

TOPIC = TOPICS.journal(SERVICE, OPS.key_id)
SCOPES = scopes_above(f"{SERVICE}@pi")
OLD, NEW = (message(TOPIC, [sign_deltas(OPS, Delta(epoch, 0, values={"a": epoch}))])[1] for epoch in (1, 2))
TRUST_PAYLOAD = message(TOPICS.trust, [TRUST])[1]


class Driver:
    """A connected peer. The test answers in place of the broker."""

    def __init__(self, disk: dict[str, bytes]) -> None:
        self.s = 0.0
        self.subscribed: list[tuple[str, ...]] = []
        self.published: list[str] = []
        self.peer = Peer(FLEET_KEY, TOPICS, SCOPES, Random(1))
        self.peer.load(disk, self.now)
        self.changes = 0
        self.handle(Connected())

    @property
    def now(self) -> Now:
        return Now(self.s, START_UNIX_S + self.s)

    @property
    def value(self) -> object:
        return merge(self.peer.assignments(SCOPES)).get("a")

    def handle(self, *events: Event) -> None:
        for event in events:
            for effect in self.peer.handle(event, self.now):
                match effect:
                    case Subscribe(topics):
                        self.subscribed.append(topics)
                    case Publish(topic):
                        self.published.append(topic)
                    case SettingsChanged():
                        self.changes += 1

    def answer(self, retained: dict[str, bytes], denied: tuple[str, ...] = ()) -> None:
        """Answer all subscriptions as a broker with these messages does."""
        while self.subscribed:
            topics = self.subscribed.pop(0)
            self.handle(Subscribed(topics, tuple(topic for topic in topics if topic in denied)))
            self.handle(*(Received(topic, retained[topic], True) for topic in topics if topic in retained))

    def wait(self, seconds: float) -> None:
        end_s = self.s + seconds
        while self.peer.next_timer_s < end_s:
            self.s = max(self.s + 0.001, self.peer.next_timer_s)
            self.handle(TimerElapsed())
        self.s = end_s


def test_settings_change_once_after_everything_was_read() -> None:
    driver = Driver({})
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: NEW})
    assert (driver.value, driver.changes, driver.peer.is_catching_up) == (2, 1, False)


def test_what_the_broker_lost_is_published_again() -> None:
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD, TOPIC: NEW})
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.wait(3)
    driver.answer({TOPIC: OLD})
    assert driver.published == [TOPIC]


def test_a_repair_by_another_peer_that_is_on_its_way_is_enough() -> None:
    """In a large fleet, a message needs seconds to reach everybody. The broker answers after it."""
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD, TOPIC: NEW})
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.wait(3)
    driver.handle(Received(TOPIC, NEW))
    driver.answer({TOPIC: NEW})
    assert driver.published == []


@pytest.mark.parametrize("seconds", [0, 3], ids=["planned", "begun"])
def test_reading_another_topic_shows_whether_a_repair_is_still_needed(seconds: float) -> None:
    """An operator who pushes to many groups reads some topics many times a second."""
    other = TOPICS.journal(f"{SERVICE}@pi", OPS.key_id)
    for present, published in ((NEW, []), (OLD, [TOPIC])):
        driver = Driver({TOPICS.trust: TRUST_PAYLOAD, TOPIC: NEW})
        driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
        driver.wait(seconds)
        driver.handle(CatchUpRequested((other,)))
        driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: present})
        driver.wait(3)
        driver.answer({TOPIC: present})
        assert driver.published == published


def test_a_state_that_was_old_when_a_peer_connected_is_noticed_after_a_minute() -> None:
    """The nodes of a cluster can differ for a while after one of them has failed."""
    driver = Driver({})
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.wait(70)
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: NEW})
    assert driver.value == 2


def test_a_missing_trust_document_is_published_before_catching_up_ends() -> None:
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD})
    driver.answer({})
    driver.wait(3)
    assert driver.published == [TOPICS.trust]
    assert driver.peer.is_catching_up


def test_a_trust_document_that_does_not_decrypt_is_left_to_others_for_five_seconds() -> None:
    """The fleet key can have been replaced. If nobody has a newer one, the document is garbage."""
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD})
    driver.answer({TOPICS.trust: b"written with another fleet key"})
    driver.wait(4.9)
    assert driver.published == []
    driver.wait(0.2)
    assert "encrypted with another fleet key" in driver.peer.key_problem
    driver.handle(Received(TOPIC, b"written with another fleet key"))
    assert driver.peer.forged_messages == 0, "only the right key shows what is forged"
    driver.wait(2)
    driver.answer({TOPICS.trust: b"written with another fleet key"})
    assert driver.published == [TOPICS.trust]


def test_a_slow_answer_is_not_taken_for_a_loss() -> None:
    """The message that is still on its way may be newer than ours."""
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.handle(
        *(Subscribed(topics) for topics in driver.subscribed[:2]), Received(TOPICS.trust, TRUST_PAYLOAD, True)
    )
    driver.wait(30)
    assert not driver.peer.is_catching_up
    assert driver.published == []
    driver.handle(Received(TOPIC, NEW, True))
    assert driver.value == 2


def test_a_topic_that_the_broker_does_not_show_to_us_is_not_repaired() -> None:
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.answer({TOPICS.trust: TRUST_PAYLOAD}, denied=(TOPIC,))
    driver.wait(30)
    assert driver.published == []
    assert [TOPIC in problem for problem in driver.peer.problems(driver.now)] == [True]


def test_a_message_is_stored_only_if_the_broker_repeats_it() -> None:
    """Some brokers pass messages on and do not keep them, for example when their storage is full."""
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD, TOPIC: NEW})
    driver.handle(Received(TOPIC, NEW))
    driver.answer({TOPICS.trust: TRUST_PAYLOAD})
    assert not driver.peer.is_catching_up
    assert not driver.peer.is_stored(TOPIC)


def test_a_journal_that_names_a_missing_trust_document_delays_the_first_settings_by_five_seconds() -> None:
    journal = sign_deltas(OPS, Delta(1, 0, values={"a": 1}), trust=2)
    driver = Driver({})
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: message(TOPIC, [journal])[1]})
    driver.wait(4.9)
    assert driver.value is None
    driver.wait(0.2)
    assert driver.value == 1
    assert ["ops" in problem for problem in driver.peer.problems(driver.now)] == [True]


@pytest.mark.parametrize("peers", [3, 100])
def test_about_one_peer_repairs_a_topic(peers: int) -> None:
    """The others see its message, which needs 50 ms, and cancel their own repairs."""
    publishing = 0
    for seed in range(50):
        due = []
        for number in range(peers):
            repairs = Schedule(Random(seed * 1000 + number))
            repairs.plan("topic", 0)
            due.append(repairs.next_s)
        publishing += sum(due_s < min(due) + 0.05 for due_s in due)
    assert publishing / 50 < 1.6


@pytest.mark.parametrize("is_shown", [True, False])
def test_a_change_is_published_once_more_unless_the_broker_shows_it_later(is_shown: bool) -> None:
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.handle(Received(TOPIC, NEW))
    driver.wait(15)
    if is_shown:
        driver.handle(Received(TOPIC, NEW))
    driver.wait(26)
    assert driver.published == ([] if is_shown else [TOPIC])


def test_few_peers_repeat_a_change_also_if_a_message_needs_two_seconds_to_reach_a_large_fleet() -> None:
    due = []
    for seed in range(10_000):
        repetitions = Schedule(Random(seed))
        repetitions.plan("topic", 0, CHANGE_DELAY_S)
        due.append(repetitions.next_s)
    assert sum(due_s < min(due) + 2 for due_s in due) < 10


def test_a_topic_that_is_damaged_again_and_again_is_repaired_less_and_less_often() -> None:
    repairs, now_s, times = Schedule(Random(1)), 0.0, []
    while now_s < 600:
        repairs.plan("topic", now_s)
        now_s = repairs.next_s
        repairs.take_due(now_s)
        times.append(now_s)
        repairs.plan("topic", now_s)
        repairs.cancel_all()  # Catching up plans everything again. That must not shorten the pause.
        if len(times) == 6:
            assert repairs.frequent(now_s) == ["topic"]  # An operator should know.
    assert 8 <= len(times) <= 14


def test_a_question_during_the_first_reading_does_not_end_the_regular_ones() -> None:
    driver = Driver({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.handle(CatchUpRequested((TOPICS.journal("other", "0" * 64),)))
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: OLD})
    driver.wait(70)
    driver.answer({TOPICS.trust: TRUST_PAYLOAD, TOPIC: NEW})
    assert driver.value == 2

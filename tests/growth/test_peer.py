"""The work of a peer for one message does not depend on how many scopes it follows."""

from collections.abc import Callable, Iterable
from functools import partial
from random import Random

import pytest

from tars_settings.protocol.events import Connected, Event, Now, Received, ScopesAdded, Subscribe, Subscribed
from tars_settings.protocol.gossip.peer import Peer
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.writing.journal_writer import sign_journal
from tests.growth.lines import assert_linear, count_lines
from tests.simulator.fleet import FLEET_KEY, OPS
from tests.simulator.world import SERVICE, START_UNIX_S, TOPICS
from tests.support.journals import TRUST, message, new_store

NOW = Now(0, START_UNIX_S)


class Operator:
    """A peer, and a broker that retains an override for each of a number of workers."""

    def __init__(self, workers: int, for_s: int = 0) -> None:
        self.scopes = [f"{SERVICE}@w{number}" for number in range(workers)]
        self.peer = Peer(FLEET_KEY, TOPICS, [SERVICE], Random(1))
        self.retained = dict([message(TOPICS.trust, [TRUST])])
        self.requested: list[str] = []
        for scope in self.scopes:
            push = create_push(scope, for_s)
            self.retained[push.topic] = push.payload

    def handle(self, events: Iterable[Event]) -> None:
        """Handle events as a client does, and then the broker's responses, until there are no more."""
        queue = list(events)
        for event in queue:
            for effect in self.peer.handle(event, NOW):
                if isinstance(effect, Subscribe):
                    queue += self._subscribe(effect.topics)
            assert not self.peer.problems(NOW)
            assert self.peer.next_timer_s > NOW.s

    def _subscribe(self, topics: tuple[str, ...]) -> list[Event]:
        self.requested += topics
        found = [Received(topic, self.retained[topic], retained=True) for topic in topics if topic in self.retained]
        return [Subscribed(topics), *found]

    def read_fleet(self) -> None:
        self.handle([Connected(), ScopesAdded(tuple(self.scopes), {})])
        assert len(self.peer.assignments(self.scopes)) == len(self.scopes)


def create_push(scope: str, for_s: int = 0) -> Received:
    delta = Delta(1, START_UNIX_S, values={"site": scope}, for_s=for_s)
    line = sign_journal(new_store().copy([scope]), scope, OPS, [delta])
    return Received(*message(TOPICS.journal(scope, OPS.key_id), [line]))


@pytest.mark.parametrize("for_s", [0, 3600])
def test_reading_the_fleet_is_linear(for_s: int) -> None:
    def prepare(workers: int) -> Callable[[], None]:
        return Operator(workers, for_s).read_fleet

    assert_linear(prepare, 20)


@pytest.mark.parametrize("for_s", [0, 3600])
def test_a_live_push_takes_the_same_work_with_ten_times_the_scopes(for_s: int) -> None:
    def count_for(workers: int) -> int:
        operator = Operator(workers, for_s)
        operator.read_fleet()
        lines = count_lines(partial(operator.handle, [create_push(SERVICE)]))
        assert operator.peer.assignments([SERVICE])
        return lines

    assert count_for(200) <= 1.2 * count_for(20)


def test_scopes_that_are_discovered_during_a_catch_up_are_requested_once() -> None:
    operator = Operator(20)
    operator.peer.load({TOPICS.trust: operator.retained[TOPICS.trust]}, NOW)
    operator.handle([Connected(), *(ScopesAdded((scope,), {}) for scope in operator.scopes)])
    journals = [topic for topic in operator.requested if topic != TOPICS.trust]
    assert sorted([TOPICS.trust, *journals]) == sorted(operator.peer.store.all_topics())
    assert len(operator.peer.assignments(operator.scopes)) == 20

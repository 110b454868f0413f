"""Makes a mosquitto deliver retained messages late, in virtual time.

Acknowledgements and live messages take one round trip and keep their order. Each retained message takes as much longer
as an `Order` says. The clock moves only while the test's thread is blocked and mosquitto has answered everything, so a
busy machine neither cuts a wait short nor completes a read that has ended too early.
"""

import math
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from random import Random
from typing import NamedTuple
from unittest.mock import patch

from tars_settings.connection import server_comparison
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.notifier import Notifier
from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tars_settings.protocol.events import Disconnected, Event, Publish, Received, Subscribed

ROUND_TRIP_S = 0.02
MAX_SKIP_S = 5.0
"""Later timers are periodic work. Skipping to them would let hours pass while a push waits for a worker."""
MIN_BLOCKING_S = 1.0
"""A shorter wait in real time leaves the clock alone, because it would otherwise outlast any delay."""
IDLE_CHECK_INTERVAL_S = 0.002
FENCE = "late-broker/fence"
"""An empty topic. mosquitto acknowledges it after it has answered all earlier packets."""


class Match(NamedTuple):
    """A retained message, and the filter that has requested it."""

    topic_filter: str
    message: Received

    @property
    def is_wildcard(self) -> bool:
        return "+" in self.topic_filter

    @property
    def is_trust(self) -> bool:
        return self.message.topic.endswith("/_trust")


Order = Callable[[Sequence[Match], Random], Iterator[float]]
"""Yields, for each match of one packet, by how many seconds it trails the acknowledgement. Infinity drops it."""


def in_order(matches: Sequence[Match], _random: Random) -> Iterator[float]:
    """Nothing is late."""
    for _ in matches:
        yield 0.0


def slow_wildcards(matches: Sequence[Match], random: Random) -> Iterator[float]:
    """Exact topics are prompt, and wildcards take many round trips."""
    for match in matches:
        yield random.uniform(0.3, 0.9) if match.is_wildcard else 0.0


def slow_lookups(matches: Sequence[Match], random: Random) -> Iterator[float]:
    """Everything takes many round trips, except the trust document by its exact topic."""
    for match in matches:
        yield 0.0 if match.is_trust and not match.is_wildcard else random.uniform(0.3, 0.9)


def trailing_journals(matches: Sequence[Match], random: Random) -> Iterator[float]:
    """Acknowledgements come first, then the trust document, then the rest, in the round trip that a worker allows."""
    for match in matches:
        yield ROUND_TRIP_S * (0.1 if match.is_trust else random.uniform(0.2, 0.9))


def trickle(matches: Sequence[Match], random: Random) -> Iterator[float]:
    """Each wildcard starts within a round trip, and then pauses after each message. The trust document is prompt."""
    next_s: dict[str, float] = {}
    for match in matches:
        if match.is_trust or not match.is_wildcard:
            yield 0.0
        else:
            yield next_s.setdefault(match.topic_filter, ROUND_TRIP_S / 2)
            next_s[match.topic_filter] += random.uniform(0.5, 0.95)


def long_pauses(matches: Sequence[Match], _random: Random) -> Iterator[float]:
    """Each wildcard starts late, and pauses for two seconds after each message. An ordinary read misses most."""
    next_s: dict[str, float] = {}
    for match in matches:
        if match.is_wildcard:
            yield next_s.setdefault(match.topic_filter, 0.3)
            next_s[match.topic_filter] += 2.0
        else:
            yield 0.0


class LateBroker:
    """The order and the `Clock` that late connections share."""

    def __init__(self, order: Order, seed: int = 0) -> None:
        self.order = order
        self.seed = seed
        self.now_s = 0.0
        self.longest_silence_s = 0.0
        """The longest that a client has waited since its last event."""
        self.disconnect_at_s = math.inf
        """When to drop a connection, once, with all that it has yet to deliver."""
        self.connections = 0
        self._is_paused = False
        self._test_thread = threading.current_thread()
        self._is_test_blocked: Callable[[], bool] = lambda: False

    def time(self) -> float:
        return time.time()  # Workers, which run in real time, compare their timestamps with it.

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self.now_s += seconds

    @property
    def may_advance(self) -> bool:
        """Whether the test's thread is the caller, or waits for something that has not happened yet."""
        is_test_waiting = threading.current_thread() is self._test_thread or self._is_test_blocked()
        return is_test_waiting and not self._is_paused

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Stop the clock inside the block, so that nothing new is delivered."""
        self._is_paused = True
        try:
            yield
        finally:
            self._is_paused = False

    @contextmanager
    def serving(self, url: str) -> Iterator[LateBroker]:
        """Serve the clients that are created for *url* inside the block. Running workers are unaffected."""
        real_wait = Notifier.wait

        def wait(notifier: Notifier, condition: Callable[[], object], timeout_s: float | None = None) -> bool:
            is_brief = timeout_s is not None and timeout_s < MIN_BLOCKING_S
            if is_brief or threading.current_thread() is not self._test_thread:
                return real_wait(notifier, condition, timeout_s)

            def is_blocked() -> bool:
                with notifier.lock:
                    return not condition()

            self._is_test_blocked = is_blocked
            try:
                return real_wait(notifier, condition, timeout_s)
            finally:
                self._is_test_blocked = lambda: False

        runtime = replace(resolve_runtime(url), clock=self, transport=partial(_LateConnection, self))
        with (
            use_runtime(url, runtime),
            patch.object(Notifier, "wait", wait),
            patch.object(server_comparison, "time", self),  # It does not use the runtime's clock.
        ):
            yield self


@dataclass
class _Delivery:
    due_s: float
    event: Event


class _LateConnection(Connection):
    """Reads from mosquitto at once, and holds each event back until it is due."""

    def __init__(self, late: LateBroker, address: BrokerAddress, client_id: str, will: Publish | None) -> None:
        super().__init__(address, client_id, will)
        late.connections += 1
        self._late = late
        self._random = Random(f"{late.seed}-{late.connections}")
        self._held: list[_Delivery] = []
        self._last_event_s = late.now_s
        self._is_woken = False

    def subscribe(self, topics: Sequence[str], *, skip_own: bool = False) -> None:
        matches = []
        for topic_filter in topics:
            super().subscribe([topic_filter], skip_own=skip_own)
            messages = sorted(self._read_to_fence(), key=lambda message: message.topic)
            self._random.shuffle(messages)
            matches += [Match(topic_filter, message) for message in messages]
        self._hold(Subscribed(tuple(topics)))
        for match, delay_s in zip(matches, self._late.order(matches, self._random), strict=True):
            if delay_s < math.inf:
                self._hold(match.message, delay_s)

    def wake(self) -> None:
        self._is_woken = True
        super().wake()

    def poll(self, timeout_s: float) -> list[Event]:
        late = self._late
        timer_s = late.now_s + timeout_s if timeout_s <= MAX_SKIP_S else math.inf
        if self._next_due_s(timer_s) < math.inf and late.may_advance and not self._is_woken:
            self._read_to_fence()
            late.now_s = max(late.now_s, self._next_due_s(timer_s))
            late.longest_silence_s = max(late.longest_silence_s, late.now_s - self._last_event_s)
        else:
            self._is_woken = False
            for event in super().poll(min(timeout_s, IDLE_CHECK_INTERVAL_S)):
                self._hold_live(event)
        if late.now_s >= late.disconnect_at_s:
            late.disconnect_at_s = math.inf
            return [Disconnected("the test has dropped the connection")]
        return self._take_due()

    def _next_due_s(self, timer_s: float) -> float:
        return min(timer_s, self._late.disconnect_at_s, *(delivery.due_s for delivery in self._held))

    def _take_due(self) -> list[Event]:
        events = []
        self._held.sort(key=lambda delivery: delivery.due_s)
        while self._held and self._held[0].due_s <= self._late.now_s:
            events.append(self._held.pop(0).event)
            self._last_event_s = self._late.now_s
        return events

    def _read_to_fence(self) -> list[Received]:
        """Block until mosquitto has answered everything, and return the retained messages."""
        retained = []
        super().subscribe([FENCE])
        while self._is_open and FENCE in self.unanswered:
            for event in super().poll(1.0):
                if isinstance(event, Received) and event.retained:
                    retained.append(event)
                elif not isinstance(event, Subscribed):
                    self._hold_live(event)
        return retained

    def _hold_live(self, event: Event) -> None:
        """Hold an event that is not late. A topic never goes back to an older message, so late ones are updated."""
        if isinstance(event, Received):
            for delivery in self._held:
                held = delivery.event
                is_overtaken = delivery.due_s > self._late.now_s + ROUND_TRIP_S
                if is_overtaken and isinstance(held, Received) and held.topic == event.topic:
                    delivery.event = Received(event.topic, event.payload, retained=bool(event.payload))
        self._hold(event)

    def _hold(self, event: Event, delay_s: float = 0.0) -> None:
        self._held.append(_Delivery(self._late.now_s + ROUND_TRIP_S + delay_s, event))

"""The calls that only an operator makes on its connection. Most of them block until the broker has answered."""

import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from tars_settings.connection.client import CONNECT_TIMEOUT_S, Client
from tars_settings.connection.problems import INCOMPLETE_READ
from tars_settings.errors import BrokerError
from tars_settings.progress import blocking_step
from tars_settings.protocol.events import CatchUpRequested, Disconnected, ScopesAdded, TakenBack, Written
from tars_settings.protocol.gossip.catchup import MAX_DURATION_S
from tars_settings.protocol.signed_lines import SignedLine


class _ReadProgress(NamedTuple):
    """What `catch_up` waits for a change in."""

    completed_catch_ups: int
    is_connected: bool
    connect_problem: str


class OperatorClient(Client):
    """A client that also reads on demand and writes. Do not call these methods on the client's own thread."""

    @blocking_step("Reading from the broker")
    def catch_up(
        self, timeout_s: float, *topics: str, max_duration_s: float = MAX_DURATION_S, is_retried: bool = True
    ) -> float:
        """Block until the retained messages of *topics*, or of all topics, are read. Return the elapsed seconds.

        Raises BrokerError if the read is incomplete: it failed, stalled for *timeout_s*, or exceeded *max_duration_s*.
        A transient connection failure is retried for *timeout_s*, or for the runtime's `retry_s`.
        """
        start_s = time.monotonic()
        retry_s = timeout_s if self.runtime.retry_s is None else self.runtime.retry_s
        retry_until_s = start_s + min(retry_s, max_duration_s)
        offset_s = start_s - self.runtime.clock.monotonic()  # Converts the peer's clock to real time.
        with self.signal.lock:
            completed_before = self.peer.completed_catch_ups
            self.skip_backoff()
            self.hurry_until(retry_until_s)
        self.send(CatchUpRequested(topics))

        with self.signal.lock:
            while self.peer.completed_catch_ups == completed_before:
                has_failed_to_connect = bool(self.connect_problem) and not self.peer.is_connected
                if not has_failed_to_connect:
                    last_progress_s = max(start_s, self.peer.progress_s + offset_s)
                    end_s = min(last_progress_s + timeout_s, start_s + max_duration_s)
                elif self.is_problem_transient and is_retried:
                    end_s = retry_until_s
                else:
                    break
                if time.monotonic() >= end_s:
                    break
                self._wait_for_progress(end_s)
            if self.peer.completed_catch_ups == completed_before or self.peer.is_truncated:
                raise BrokerError(self.connect_problem or f"{self.server} is not responding: {INCOMPLETE_READ}")
        return time.monotonic() - start_s

    def _wait_for_progress(self, end_s: float) -> None:
        seen = self._read_progress()
        self.signal.wait(lambda: self._read_progress() != seen, end_s - time.monotonic())

    def _read_progress(self) -> _ReadProgress:
        return _ReadProgress(
            completed_catch_ups=self.peer.completed_catch_ups,
            is_connected=self.peer.is_connected,
            connect_problem=self.connect_problem,
        )

    def fail_over(self, reason: str) -> None:
        """Drop the current server as failed, and block until it is dropped. `catch_up` then reads from the next."""
        transport = self.transport
        if transport is None:
            return
        self.send(Disconnected(reason))
        self.signal.wait(lambda: self.transport is not transport and not self.has_queued_events, CONNECT_TIMEOUT_S)

    def catch_up_or_fail_over(self, timeout_s: float, *topics: str) -> float:
        """Like `catch_up`, but if one of several servers does not respond, read from the next one instead.

        A hung server is otherwise noticed only after two keepalive intervals.
        """
        transport = self.transport
        try:
            return self.catch_up(timeout_s, *topics)
        except BrokerError:
            if not (transport and transport is self.transport and transport.server.is_one_of_several):
                raise
        self.fail_over("the server is not responding")
        return self.catch_up(timeout_s)

    def add_scopes(self, scopes: Iterable[str]) -> None:
        """Start replicating the journals of additional scopes."""
        self.send(ScopesAdded(tuple(scopes), self.replica.load()))

    def write(self, topic: str, lines: Sequence[SignedLine]) -> None:
        """Publish a topic's lines after this process has signed one, and read them back to confirm (W5)."""
        is_trust = topic == self.peer.store.topics.trust  # A new trust document forces a full catch-up (R5).
        self.send(Written(topic, tuple(lines)), CatchUpRequested(() if is_trust else (topic,)))

    def take_back(self, topic: str, payload: bytes) -> None:
        """Revert a `write` that the broker did not accept, restoring the topic's previous *payload*.

        Raises StorageError if the replica cannot be updated. This host will then republish the reverted message.
        """
        self.send(TakenBack(topic, payload))
        with suppress(BrokerError):
            # Once this returns, the thread can no longer store the reverted message.
            self.catch_up(CONNECT_TIMEOUT_S, is_retried=False)
        self.replica.save({topic: payload})

    def past(self, topic: str) -> list[tuple[str, bytes]]:
        """Return a topic's archived payloads as `(day replaced, payload)`, latest first. Raises StorageError."""
        self.save_now([topic])  # The current message may not have been saved yet.
        return self.replica.past(topic)

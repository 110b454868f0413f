"""The background thread that connects a process to its fleet."""

import logging
import math
import os
import threading
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial
from random import SystemRandom

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.fork import clients, find_fork_problem, process_lock
from tars_settings.connection.handler import ClientHandler, Subscriptions
from tars_settings.connection.notifier import Notifier
from tars_settings.connection.problems import INCOMPLETE_READ, NO_THREAD
from tars_settings.connection.runtime import Runtime
from tars_settings.connection.transport import Transport
from tars_settings.errors import BrokerError, LoginRefusedError, StorageError
from tars_settings.limits import MAX_PACKET_BYTES
from tars_settings.protocol.catchup import MAX_DURATION_S
from tars_settings.protocol.crypto import FleetKey
from tars_settings.protocol.events import (
    CatchUpRequested,
    Connected,
    Disconnected,
    Effect,
    Event,
    OtherReceived,
    Publish,
    Received,
    Save,
    ScopesAdded,
    SettingsChanged,
    Subscribe,
    Subscribed,
    TakenBack,
    TimerElapsed,
    Written,
)
from tars_settings.protocol.lines import Line
from tars_settings.protocol.names import Topics
from tars_settings.protocol.peer import Peer
from tars_settings.protocol.status import State
from tars_settings.storage.replica import Replica

CONNECT_TIMEOUT_S = 4.0
CLOSE_TIMEOUT_S = 0.5
FIRST_DELAY_S = 1.0
MAX_RECONNECT_DELAY_S = 4.0
"""While the broker is away. After its restart, all workers are back within ten seconds, also if one attempt fails."""
MAX_UNSTABLE_DELAY_S = 60.0
"""While the broker refuses the login, or sessions end soon."""
STABLE_SESSION_S = 5.0
"""Some proxies end connections that are idle for 10 seconds."""
TURN_S = 0.002
MAX_TURNS = 50
SAVE_RETRY_S = 60.0
ERROR_DELAY_S = 1.0
MAX_WAIT_S = 60.0
MAX_WORK_S = 30.0
"""The longest time without waiting for the network. A validator can import a module from a slow memory card."""
MAX_DENIALS = 2
MAX_CLIENT_NAME_LENGTH = 100
"""AWS accepts client ids of 128 characters, with a random part."""

_log = logging.getLogger("tars_settings")
_random = SystemRandom()


class Client:
    """Connects a peer to the broker and to the disk, on a thread of its own.

    Any thread that holds `signal.lock` may read `peer`. Only the client's thread passes events to it.
    """

    def __init__(
        self,
        address: BrokerAddress,
        name: str,
        fleet_key: FleetKey,
        topics: Topics,
        scopes: Iterable[str],
        replica: Replica,
        runtime: Runtime,
    ) -> None:
        """Load the stored messages."""
        self.runtime = runtime
        """Everything that works through this client uses the same runtime."""
        self.signal = Notifier()
        self.peer = Peer(fleet_key, topics, scopes, _random)
        self.peer.load(replica.load(), self.runtime.now())
        self.state: State = "offline"
        """`ready` if the settings are those of the whole fleet."""
        self.problems: tuple[str, ...] = ()
        """One sentence for each thing that an operator has to repair."""
        self.address = address
        self._name = name
        self._replica = replica
        self._delegate: ClientHandler
        self._thread: threading.Thread | None = None
        self._link: Subscriptions | None = None
        self._connect_problem = ""
        self.disconnected_at = 0.0
        """When the connection was lost, in seconds since 1970, or 0."""
        self._save_problem = ""
        self._logged_problems: frozenset[str] = frozenset()
        self._delay_s = FIRST_DELAY_S
        """How long to wait after the next failure, unless the broker is only away."""
        self._denials: Counter[str] = Counter()
        """How often a session has ended in place of an answer to a subscription, by optional topic."""
        self._next_attempt_s = 0.0
        self._next_report_s = math.inf
        """When to report new settings. Infinite if there are none."""
        self._next_save_s = math.inf
        """When to write to the disk. Infinite if it has everything."""
        self._unsaved: set[str] = set()
        """The topics that have changed since the last save."""
        self._must_update = False
        self._inbox: list[Event] = []
        self._outbox: list[Publish] = []
        self._is_closing = self._must_pause = False
        self._is_paused = False
        """Whether there is no thread, because the process forks or because the system has refused one."""

    @property
    def has_new_settings(self) -> bool:
        """Whether settings arrived a moment ago, so that reporting them waits."""
        return self._next_report_s < math.inf

    @property
    def is_closed(self) -> bool:
        """Whether `close` or `end` was called. The thread may still be running."""
        return self._is_closing

    @property
    def transport(self) -> Transport | None:
        """The current session with the broker, if there is one."""
        link = self._link
        return link.connection if link else None

    @property
    def _is_connecting(self) -> bool:
        return self._link is not None and not self.peer.is_connected

    # For other threads

    def start(self, delegate: ClientHandler) -> None:
        """Begin to connect. This returns at once."""
        self._delegate = delegate
        with process_lock:
            clients.add(self)
            self._start_thread()

    def close(self) -> None:
        """End the connection. This takes half a second at most, even if the broker does not answer."""
        self.end()
        self.wake()
        self.wait_until_stopped(CLOSE_TIMEOUT_S)

    def wait_until_stopped(self, timeout_s: float) -> bool:
        """Block until the thread of a closed client has exited. Return whether it did in time."""
        if self._thread:
            self._thread.join(timeout_s)
        return not (self._thread and self._thread.is_alive())

    def end(self) -> None:
        """End the connection after the present step, without waiting for it."""
        self._is_closing = True

    def send(self, *events: Event) -> None:
        """Pass events to the peer."""
        with self.signal.lock:
            self._inbox += events
        self.wake()

    def catch_up(self, timeout_s: float, *topics: str, max_duration_s: float = MAX_DURATION_S) -> float:
        """Read everything that the broker has now, or has on some topics. Return how many seconds that took.

        Raises BrokerError if the read is incomplete: it failed, stalled for *timeout_s*, or exceeded *max_duration_s*.
        """
        start_s = time.monotonic()
        offset_s = start_s - self.runtime.clock.monotonic()  # from the peer's clock to real time
        with self.signal.lock:
            completed = self.peer.completed_catch_ups
            self._connect_problem, self._next_attempt_s = "", 0.0  # Connect at once if necessary.
        self.send(CatchUpRequested(topics))
        with self.signal.lock:
            while self.peer.completed_catch_ups == completed:
                end_s = min(max(start_s, self.peer.progress_s + offset_s) + timeout_s, start_s + max_duration_s)
                if self._connect_problem or time.monotonic() >= end_s:
                    break
                self.signal.wait(
                    lambda: self.peer.completed_catch_ups > completed or self._connect_problem, end_s - time.monotonic()
                )
            if self.peer.completed_catch_ups == completed or self.peer.is_truncated:
                raise BrokerError(self._connect_problem or f"{self.address} does not answer: {INCOMPLETE_READ}")
        return time.monotonic() - start_s

    def add_scopes(self, scopes: Iterable[str]) -> None:
        """Follow the journals of more scopes."""
        self.send(ScopesAdded(tuple(scopes), self._replica.load()))

    def write(self, topic: str, lines: Sequence[Line]) -> None:
        """Publish all lines of a topic, after this process signed one, and read them back (W5)."""
        is_trust = topic == self.peer.store.topics.trust  # All journals are read again with a new one (R5).
        self.send(Written(topic, tuple(lines)), CatchUpRequested(() if is_trust else (topic,)))

    def take_back(self, topic: str, payload: bytes) -> None:
        """Return to the message that a topic had before `write`, because the broker does not accept the new one.

        Raises StorageError. Then this host will publish the new message again.
        """
        self.send(TakenBack(topic, payload))
        with suppress(BrokerError):
            self.catch_up(CONNECT_TIMEOUT_S)  # After that, `_save` cannot store the new message again.
        self._replica.save({topic: payload})

    def save_now(self, topics: Iterable[str]) -> None:
        """Write the messages of these topics to the disk at once. Raises StorageError."""
        with self.signal.lock:
            messages = self.peer.messages(topics)
        self._replica.save(messages)

    def past(self, topic: str) -> list[tuple[str, bytes]]:
        """Return former messages of a topic that this host has, with the day of their replacement, newest first.

        Raises StorageError.
        """
        self.save_now([topic])  # The present message can have arrived just now.
        return self._replica.past(topic)

    def publish(self, topic: str, payload: bytes, *, retain: bool = True) -> None:
        """Publish a message that is neither a journal nor a trust document."""
        with self.signal.lock:
            self._outbox.append(Publish(topic, payload, retain))
        self.wake()

    def may_read(self, topic: str) -> bool:
        """Return whether the broker lets this process read an optional topic, as far as that is known."""
        link = self._link
        return self._may_subscribe(topic) and not (link and topic in link.denied)

    def _may_subscribe(self, topic: str) -> bool:
        """Return whether a subscription does not end the session. One ended session can be chance."""
        return self._denials[topic] < MAX_DENIALS

    def max_payload_bytes(self, topic: str) -> int:
        """Return the size of the largest message that the broker accepts on a topic, as far as that is known."""
        link = self._link
        return link.connection.max_payload_bytes(topic) if link else MAX_PACKET_BYTES

    def wake(self, report_delay_s: float = math.inf) -> None:
        """Let the thread look for something to do, such as new announcements of the delegate.

        With a delay, all reports of that time become one.
        """
        with self.signal.lock:
            self._next_report_s = min(self._next_report_s, self.runtime.clock.monotonic() + report_delay_s)
            if self._is_paused and not self._must_pause:
                self._start_thread()
        self.signal.notify()
        if link := self._link:
            link.connection.wake()

    # On the client's thread

    def _start_thread(self) -> None:
        """Begin to work. If the system refuses a thread, whoever waits tries again, and so do `wake` and a fork."""
        thread = threading.Thread(target=self._run, name="tars-settings", daemon=True)
        self._is_paused, self.signal.retry = False, None
        try:
            thread.start()
        except RuntimeError:
            self._is_paused, self.signal.retry = True, self.wake
            self._handle(Disconnected())  # For all others, this is like a missing network.
            self._connect_problem = NO_THREAD
            self._report()
        else:
            self._thread = thread

    def _run(self) -> None:
        """Work until the client is closed, or until the process wants to fork."""
        while not self._is_closing:
            with self.signal.lock:
                self._is_paused = self._must_pause
                if self._is_paused:
                    return
            try:
                self._step()
            except Exception:  # The thread must survive every defect.
                _log.exception("tars-settings reconnects after an unexpected error: please report it")
                self._inbox.insert(0, Disconnected("unexpected error"))
                self.signal.wait(lambda: self._is_closing or self._must_pause, ERROR_DELAY_S)
        try:
            self._finish()
        finally:
            self._delegate.release()
            self.state = "offline"
            self.signal.notify()

    def _step(self) -> None:
        """Connect, or wait for events and do everything that follows from them."""
        if self._link is None and not self._inbox and time.monotonic() >= self._next_attempt_s:
            self._connect()
        else:
            for event in self._wait_for_events():
                self._handle(event)
        if self._must_update:  # After a burst of messages, the settings are computed once.
            self._delegate.update_settings()
            self._must_update = False
        if self.runtime.clock.monotonic() >= self._next_report_s:
            self._next_report_s = math.inf
        if self.runtime.clock.monotonic() >= self._next_save_s:
            self._save()
        self._report()

    def _finish(self) -> None:
        for event in self._inbox:  # If a push was taken back, the disk must not get it again.
            self._handle(event)
        if self._link:
            if self.peer.is_connected:
                self._link.publish((*self._outbox, *self._delegate.farewell()))
            self._link.connection.close()
        if self._next_save_s < math.inf:
            self._save()

    def _connect(self) -> None:
        client_id = f"{self._name[:MAX_CLIENT_NAME_LENGTH]}-{_random.randbytes(4).hex()}"
        try:
            self._link = Subscriptions(self.runtime.transport(self.address, client_id, self._delegate.last_will()))
            self._link.connection.open(CONNECT_TIMEOUT_S)
        except (BrokerError, OSError) as error:
            is_refused = isinstance(error, LoginRefusedError)
            self._disconnect(error, MAX_UNSTABLE_DELAY_S if is_refused else MAX_RECONNECT_DELAY_S)

    def _disconnect(self, error: Exception, max_delay_s: float) -> None:
        """Forget the connection. Reconnect soon if it was stable, and later each time if it was not."""
        link, self._link = self._link, None
        if link:
            self._denials.update({*self._delegate.optional_topics()}.intersection(link.connection.unanswered))
            link.connection.abandon()
            if time.monotonic() - link.started_s > STABLE_SESSION_S:
                self._delay_s = FIRST_DELAY_S
        self._connect_problem = str(error)
        self.disconnected_at = self.disconnected_at or self.runtime.clock.time()
        self._next_attempt_s = time.monotonic() + min(self._delay_s, max_delay_s) * (0.5 + _random.random() / 2)
        self._delay_s = max(self._delay_s, min(2 * self._delay_s, max_delay_s))

    def _wait_for_events(self) -> list[Event]:
        """Return what other threads sent, or else what the broker sent, or else TimerElapsed."""
        with self.signal.lock:
            events, self._inbox = self._inbox, []
        timer_s = min(self.peer.next_timer_s, self._next_report_s, self._next_save_s) - self.runtime.clock.monotonic()
        attempt_s = math.inf if self._link else self._next_attempt_s - time.monotonic()
        timeout_s = max(0.0, min(MAX_WAIT_S, timer_s, attempt_s))
        if not events and self._link:
            events = self._link.connection.poll(timeout_s)
        elif not events:
            self.signal.wait(lambda: self._inbox or self._is_closing or self._must_pause, timeout_s)
        return events or [TimerElapsed()]

    def _handle(self, event: Event) -> None:
        """Let the delegate or the peer handle an event, and do what the peer returns."""
        match event:
            case Received(topic, _, retained) if not self.peer.store.accepts(topic):
                self._delegate.receive(event)
                event = OtherReceived(retained)
            case Connected():
                self.disconnected_at = 0.0
            case Subscribed() if self._link:
                self._link.receive(event)
            case Disconnected(reason) if self._link:
                error = BrokerError(f"the connection to {self.address} ended, and begins again: {reason}")
                self._disconnect(error, MAX_UNSTABLE_DELAY_S)
        with self.signal.lock:
            effects = self.peer.handle(event, self.runtime.now())
        self._carry_out(effects)

    def _carry_out(self, effects: Iterable[Effect]) -> None:
        for effect in effects:
            match effect:
                case Subscribe(topics) if self._link:
                    self._link.connection.subscribe(topics)
                case Publish(topic, payload) if self._link:
                    self._link.connection.publish(topic, payload)
                case Save(topics, is_urgent):
                    self._unsaved.update(topics)
                    if is_urgent:
                        self._save()
                    self._plan_save()
                case SettingsChanged():
                    self._must_update = True
                    self._plan_save()

    def _plan_save(self) -> None:
        """Report and save soon, but not at once: first, this and all other workers of the host take the new values."""
        now_s, factor = self.runtime.clock.monotonic(), 0.5 + _random.random()
        report_delay_s = factor * self.runtime.report_delay_s + min(self._delegate.turn, MAX_TURNS) * TURN_S
        self._next_report_s = min(self._next_report_s, now_s + report_delay_s)
        self._next_save_s = min(self._next_save_s, now_s + factor * self.runtime.save_delay_s)

    def _save(self) -> None:
        """Write what is new to the disk. If that fails, try again later: nothing waits for it."""
        problem = ""
        # An operator's log comes first: only the stored messages show which pushes it still lacks.
        for save in (self._delegate.save, partial(self.save_now, self._unsaved)):
            try:
                save()
            except Exception as error:  # Without free descriptors, anything can fail. The connection needs none.
                reason = error if isinstance(error, StorageError) else f"settings cannot be saved: {error!r}"
                problem = f"{reason}. Until this is repaired, a start without the broker uses older settings"
        if problem:
            # The first message stays, because the others have the same reason.
            self._save_problem = self._save_problem or problem
            self._next_save_s = self.runtime.clock.monotonic() + SAVE_RETRY_S
        else:
            self._save_problem, self._unsaved, self._next_save_s = "", set(), math.inf

    def _report(self) -> None:
        """Update the state and the problems, log new problems, and publish what the delegate announces."""
        link, peer_problems = self._link, self.peer.problems(self.runtime.now())
        state = self._find_state(bool(peer_problems))
        if state in ("ready", "degraded"):
            self._connect_problem = ""
        fork_problem = self._delegate.continues_after_fork and find_fork_problem()
        own_problems = (self._save_problem, self._connect_problem, fork_problem)
        problems = [problem for problem in (*peer_problems, *own_problems) if problem]
        for topic, reason in link.connection.denied.items() if link else ():
            problems.append(f"the broker does not accept messages on {topic}: {reason}")
        problems += [f"the broker denies {topic}: {advice}" for topic, advice in (link.denied if link else {}).items()]
        for problem in problems:
            if problem not in self._logged_problems:
                _log.warning("%s", problem)
        # A problem that comes and goes is logged again only after a time without any problem.
        self._logged_problems = self._logged_problems.union(problems) if problems else frozenset()
        with self.signal.lock:
            self.problems, self.state = tuple(problems), state
        self.signal.notify()
        if link:
            with self.signal.lock:
                messages, self._outbox = self._outbox, []
            link.subscribe(self._delegate, self._may_subscribe)
            link.publish((*messages, *self._delegate.announcements()))

    def _find_state(self, has_peer_problems: bool) -> State:
        if not self.peer.is_connected:
            return "offline"
        if self.peer.is_catching_up:
            return "catching up"
        return "degraded" if has_peer_problems else "ready"

    # `connection.fork` calls the following methods when the process forks.

    def pause(self) -> None:
        """Request the end of the thread."""
        self._must_pause = True
        self.wake()

    def hold(self, timeout_s: float) -> None:
        """Wait until the threads have ended, and keep the lock until `resume` or `restart`.

        Only a thread that connects may continue after *timeout_s*, because it waits for the network. In other work, it
        can hold a lock or have imported half of a module. A child would have both for ever.
        """
        end_s = time.monotonic() + timeout_s
        for thread in filter(None, (self._thread, self._delegate.helper)):
            if thread is threading.current_thread():
                continue
            while thread.is_alive() and time.monotonic() < end_s + (0 if self._is_connecting else MAX_WORK_S):
                thread.join(0.01)
            # After Python's part of a thread has ended, OpenSSL cleans up. It holds a lock meanwhile.
            while os.path.exists(f"/proc/self/task/{thread.native_id}") and time.monotonic() < end_s:
                time.sleep(0.0001)
        self.signal.lock.acquire()

    def resume(self) -> None:
        """Continue in the parent."""
        self._must_pause = False
        try:
            if self._is_paused:
                self._start_thread()
        finally:
            self.signal.lock.release()

    def restart(self) -> None:
        """Begin again in a forked child, with a connection of its own."""
        self.signal.reset()
        self._must_pause = False
        if self._link:
            self._link.connection.abandon()
        if self._is_closing or not self._delegate.continues_after_fork:
            self._is_paused = False  # Otherwise `resume` would start the thread when this child forks.
            return
        self._link, self._inbox, self._outbox = None, [Disconnected()], []
        self.state, self._next_attempt_s = "offline", 0.0
        self._delegate.restart_after_fork()
        self._start_thread()

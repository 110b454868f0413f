"""Compares the trust documents and journals that the servers of a broker retain. It only reads, and repairs nothing."""

import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack, closing
from secrets import token_hex
from typing import NamedTuple

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.runtime import Runtime
from tars_settings.connection.transport import Transport
from tars_settings.errors import BrokerError
from tars_settings.protocol.crypto import FleetKey
from tars_settings.protocol.events import Disconnected, OtherReceived, QuietRequired, Received, Subscribed
from tars_settings.protocol.gossip.catchup import CatchUp, Pass, lacks_lines
from tars_settings.protocol.gossip.wildcard_read import QUIET_S, Step, WildcardReads
from tars_settings.protocol.names import Topics, scopes_above, service_of
from tars_settings.protocol.store import JournalStore

CONNECT_TIMEOUT_S = 5.0
REPLICATION_DELAY_S = 1.0
"""How long a push may take to reach the other servers before a difference counts."""

Messages = Mapping[str, bytes]
"""Retained payloads by topic."""


class Gaps(NamedTuple):
    """What one server lacks, although another has it."""

    lacks_trust: bool
    scopes: frozenset[str]

    def __bool__(self) -> bool:
        return self.lacks_trust or bool(self.scopes)


def compare_servers(
    servers: Sequence[BrokerAddress], runtime: Runtime, fleet_key: FleetKey, topics: Topics
) -> dict[BrokerAddress, Gaps]:
    """Return the gaps of each server that has any, in the scopes that the key can read. Raises BrokerError."""
    held = _read_servers(servers, runtime, fleet_key, topics)
    latest = JournalStore(fleet_key, topics, _readable_scopes(held, fleet_key, topics))
    # Add all trust documents before any journal, because they list the keys that verify the journals.
    for messages in held:
        latest.add(topics.trust, messages.get(topics.trust, b""))
    for messages in held:
        latest.load(messages)
    if not any(_compare(messages, latest) for messages in held):
        return {}
    # A server may only be slow to replicate a push, so wait and read again. Compare with the same `latest` as before,
    # or a push made during the wait could cause a false alarm.
    time.sleep(REPLICATION_DELAY_S)
    held = _read_servers(servers, runtime, fleet_key, topics)
    gaps = {server: _compare(messages, latest) for server, messages in zip(servers, held, strict=True)}
    return {server: found for server, found in gaps.items() if found}


def _read_servers(
    servers: Sequence[BrokerAddress], runtime: Runtime, fleet_key: FleetKey, topics: Topics
) -> list[dict[str, bytes]]:
    """Return the trust document and the journals of each server."""
    with ExitStack() as stack:
        connections = []
        for server in servers:
            connection = runtime.transport(server, f"doctor-{token_hex(4)}", None)
            connections.append(stack.enter_context(closing(connection)))
            connection.open(CONNECT_TIMEOUT_S)
        # Use a wildcard only to find out which scopes exist. Some brokers omit messages from a wildcard subscription,
        # so the next loop reads each journal again by its exact topic.
        held = []
        reads = {connection: WildcardReads(topics) for connection in connections}
        for connection in connections:
            connection.subscribe(reads[connection].begin([topics.journal("+", "+")]))
            held.append(_read(connection, JournalStore(fleet_key, topics, ()), reads[connection]))
        readable = _readable_scopes(held, fleet_key, topics)
        for connection, messages in zip(connections, held, strict=True):
            # Skip a server that has no trust document, because `_read` would wait for that document until it times out.
            if topics.trust in messages:
                store = JournalStore(fleet_key, topics, readable)
                store.add(topics.trust, messages[topics.trust])
                messages.update(_read(connection, store, reads[connection]))
    return held


def _readable_scopes(held: Iterable[Messages], fleet_key: FleetKey, topics: Topics) -> list[str]:
    scopes = set(scopes_above(fleet_key.service)).union(*map(topics.scopes_in, held))
    return [scope for scope in scopes if fleet_key.keys_for(service_of(scope))]


def _read(connection: Transport, store: JournalStore, reads: WildcardReads) -> dict[str, bytes]:
    """Return the latest message on each topic of a store, and of earlier subscriptions. Raises BrokerError."""
    messages = {}
    catch_up = CatchUp(Pass.ALL, store, time.monotonic())
    if reads.is_broker_late:
        catch_up.require_quiet(QUIET_S, time.monotonic())
    while not catch_up.has_read_everything and time.monotonic() < catch_up.deadline_s:
        for subscription in catch_up.next_subscriptions(time.monotonic()):
            connection.subscribe(subscription.topics)
        for event in connection.poll(max(0.0, catch_up.next_timer_s - time.monotonic())):
            if isinstance(event, Disconnected):
                raise BrokerError(f"{connection.server} closed the connection: {event.reason}")
            if isinstance(event, Received):
                messages[event.topic] = event.payload
            for step in reads.handle(event, store):
                _advance(catch_up, step)
    if catch_up.is_truncated:
        raise BrokerError(f"{connection.server} is not responding")
    if catch_up.denied:
        raise BrokerError(f"{connection.server} does not let this user read {min(catch_up.denied)}")
    return messages


def _advance(catch_up: CatchUp, step: Step) -> None:
    match step:
        case Subscribed():
            catch_up.on_subscribed(step, time.monotonic())
        case QuietRequired(quiet_s):
            catch_up.require_quiet(quiet_s, time.monotonic())
        case Received(topic) if catch_up.store.accepts(topic):
            catch_up.on_received(step, time.monotonic())
        case Received(retained=retained) | OtherReceived(retained):
            catch_up.on_other_received(OtherReceived(retained), time.monotonic())


def _compare(messages: Messages, latest: JournalStore) -> Gaps:
    """Return the topics on which a server's *messages* are behind *latest*, the merged state of all servers."""
    store, topics = latest.copy(), latest.topics
    store.load(messages)

    def is_behind(topic: str) -> bool:
        # The store already has this message. Call `add` only for its result: the IDs of the message's signed lines.
        line_ids = store.add(topic, messages.get(topic, b""))
        return lacks_lines(store, topic, {topic: line_ids})

    behind = filter(is_behind, store.journal_topics())
    return Gaps(is_behind(topics.trust), frozenset(map(topics.scope, behind)))

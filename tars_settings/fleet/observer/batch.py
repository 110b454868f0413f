"""Writing many retained messages (PROTOCOL rule W11).

A connection sends only a few messages ahead of the broker's acknowledgements, so a read would overtake the rest. A
batch therefore publishes everything, waits for as long as the broker keeps acknowledging, and then reads back once.

An acknowledgement confirms nothing: a broker can acknowledge a message that it denies or does not retain. Only what the
broker returns counts, and whatever it has not returned is written again.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from tars_settings.fleet.observer.operator_client import Batch, OperatorClient
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.gossip.catchup import lacks_lines
from tars_settings.protocol.signed_lines import SignedLine, join_lines

TIMEOUT_S = 10.0
"""How long the broker may make no progress."""
RETRY_DELAYS_S = (0.1, 0.5, 2.0)
"""The delays before retrying a write that confirmed nothing. Some brokers store a message only after forwarding it."""

Messages = Mapping[str, bytes]


def write_batch(
    client: OperatorClient, lines: Mapping[str, Sequence[SignedLine]], cipher: Cipher | None = None
) -> list[str]:
    """Publish signed lines by topic, and return the topics on which the broker does not retain them.

    Blocks. Raises BrokerError if the broker stops responding. *cipher* defaults to the client's own.
    """
    cipher = cipher or client.peer.store.cipher
    messages = {topic: cipher.encrypt(topic, join_lines(lines[topic])) for topic in lines}
    return _write(client, messages, partial(_find_unretained, client, cipher))


def delete_batch(client: OperatorClient, topics: Iterable[str]) -> list[str]:
    """Like `write_batch`, but delete the retained messages. The client must be subscribed to the topics."""
    return _write(client, dict.fromkeys(topics, b""), _find_undeleted)


def _write(client: OperatorClient, messages: Messages, find_unconfirmed: Callable[[Batch], Messages]) -> list[str]:
    delays_s = list(RETRY_DELAYS_S)
    with client.without_gossip():
        while messages:
            with client.publishing(messages) as batch:
                client.wait_for_acknowledgements(TIMEOUT_S)
                client.catch_up_or_fail_over(TIMEOUT_S)
                messages = find_unconfirmed(batch)
                if len(messages) < len(batch.messages):
                    continue
                if not delays_s:
                    break
                client.notifier.wait(lambda: client.is_closed, delays_s.pop(0))
                # Check again after the delay. On a broker that keeps no order across topics, the confirmations can
                # arrive after the catch-up above has ended.
                messages = find_unconfirmed(batch)
    return list(messages)


def _find_unretained(client: OperatorClient, cipher: Cipher, batch: Batch) -> Messages:
    """Return the messages to write again. They include what other hosts have written to these topics meanwhile."""
    with client.notifier.lock:
        store = client.peer.store.copy()
        returned = dict(batch.retained)
    unretained = {}
    for topic, sent in batch.messages.items():
        retained = returned.get(topic, b"")
        store.add(topic, sent)
        retained_ids = {topic: store.add(topic, retained)}
        has_read_key = cipher.find_read_key(topic, retained) == cipher.read_key_id
        if not has_read_key or lacks_lines(store, topic, retained_ids):
            # `lines` is empty if the journal's writer has lost access meanwhile. Send the original message again then,
            # rather than an empty one.
            lines = store.lines(topic)
            unretained[topic] = cipher.encrypt(topic, join_lines(lines)) if lines else sent
    return unretained


def _find_undeleted(batch: Batch) -> Messages:
    """Return the deletions that the broker has not forwarded. They leave no retained message to read back."""
    return {topic: b"" for topic in batch.messages if topic not in batch.echoed}

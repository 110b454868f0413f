"""Appending deltas to this operator's journal."""

from collections.abc import Collection

from tars_settings.fleet.observer import Observer
from tars_settings.limits import MAX_JOURNAL_BYTES
from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.signed_lines import SignedLine
from tars_settings.protocol.writing.journal_writer import sign_journal
from tars_settings.protocol.writing.re_signing import NO_TAKEOVER, Takeover


def write_journal(
    observer: Observer, signer: Signer, scope: str, deltas: Collection[Delta], takeover: Takeover = NO_TAKEOVER
) -> bytes:
    """Sign and publish deltas, and return the topic's previous message.

    Raises PushError, in which case nothing was published.
    """
    client = observer.client
    with client.signal.lock:
        store = client.peer.store.copy()
        topic = store.topics.journal(scope, signer.key_id)
        previous = store.payload(topic) if store.lines(topic) else b""
        store.add_lines(topic, [sign_deltas(observer, signer, scope, deltas, takeover)])
        client.write(topic, store.lines(topic))
    return previous


def sign_deltas(
    observer: Observer, signer: Signer, scope: str, deltas: Collection[Delta], takeover: Takeover = NO_TAKEOVER
) -> SignedLine:
    """Return the signer's journal with *deltas* appended. Raises PushError if it could not be published."""
    store, refusals = observer.store, observer.snapshot().refusals(scope)
    topic = store.topics.journal(scope, signer.key_id)
    max_bytes = min(MAX_JOURNAL_BYTES, observer.client.max_payload_bytes(topic))
    return sign_journal(store, scope, signer, deltas, takeover, refusals, max_bytes)

"""Appending deltas to this operator's journal."""

from collections.abc import Collection

from tars_settings.fleet.observer.observer import Observer
from tars_settings.fleet.observer.operator_client import OperatorClient
from tars_settings.limits import MAX_JOURNAL_BYTES
from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.signed_lines import SignedLine
from tars_settings.protocol.writing.epochs import latest_order, order_after, order_of
from tars_settings.protocol.writing.journal_writer import sign_journal
from tars_settings.protocol.writing.re_signing import NO_TAKEOVER, Takeover


class JournalDrafts:
    """Journals that are signed, but not published. All build on the snapshot taken when this object was created."""

    def __init__(self, observer: Observer) -> None:
        self._client = observer.client
        self.snapshot = observer.snapshot()
        self.store = self.snapshot.pushes.store.copy()
        """The fleet's journals, including the drafts."""
        self.lines: dict[str, tuple[SignedLine, ...]] = {}
        """What to publish, by topic."""
        self._last_order: int | None = None

    def take_order(self, unix_s: int) -> int:
        """Return an `order` that sorts a new push after all others (W8). Only the first call reads every scope."""
        if self._last_order is None:
            self._last_order = latest_order(self.store, self.store.scopes)
        order = order_after(self._last_order, unix_s)
        self._last_order = order_of(unix_s, order)
        return order

    def append(self, signer: Signer, scope: str, deltas: Collection[Delta], takeover: Takeover = NO_TAKEOVER) -> None:
        """Append deltas to the signer's journal. Raises PushError if it could not be published."""
        topic = self.store.topics.journal(scope, signer.key_id)
        refusals, max_bytes = self.snapshot.refusals(scope), _max_bytes(self._client, topic)
        self.store.add_lines(topic, [sign_journal(self.store, scope, signer, deltas, takeover, refusals, max_bytes)])
        self.lines[topic] = self.store.lines(topic)


def write_journal(observer: Observer, signer: Signer, scope: str, deltas: Collection[Delta]) -> bytes:
    """Sign and publish deltas, and return the topic's previous message.

    Raises PushError, in which case nothing was published.
    """
    client = observer.client
    with client.notifier.lock:
        store = client.peer.store.copy()
        topic = store.topics.journal(scope, signer.key_id)
        previous = store.payload(topic) if store.lines(topic) else b""
        store.add_lines(topic, [sign_deltas(observer, signer, scope, deltas)])
        client.write(topic, store.lines(topic))
    return previous


def sign_deltas(observer: Observer, signer: Signer, scope: str, deltas: Collection[Delta]) -> SignedLine:
    """Return the signer's journal with *deltas* appended. Raises PushError if it could not be published."""
    store, refusals = observer.store, observer.snapshot().refusals(scope)
    max_bytes = _max_bytes(observer.client, store.topics.journal(scope, signer.key_id))
    return sign_journal(store, scope, signer, deltas, NO_TAKEOVER, refusals, max_bytes)


def _max_bytes(client: OperatorClient, topic: str) -> int:
    return min(MAX_JOURNAL_BYTES, client.max_payload_bytes(topic))

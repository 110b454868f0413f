"""Journals with any content, and random pushes for hypothesis."""

from collections.abc import Iterable

from hypothesis import strategies as st

from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.signed_lines import SignedLine, join_lines
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import TrustDocument
from tests.simulator.fleet import CIPHER, FLEET_KEY, ROOT, WRITERS, sign_deltas, sign_trust
from tests.simulator.world import SERVICE, START_UNIX_S, TOPICS

TRUST = sign_trust(TrustDocument(1, ROOT.public_key, WRITERS, START_UNIX_S), ROOT)
Message = tuple[str, bytes]

KEYS = ("a", "b", "b.c", "b.c.d", "b.e", "b.x-y", "b.x-y.d")
VALUES = (0, 1, {"c": 1}, {"c": {"d": 2}, "e": 3}, {"x-y": {"d": 4}}, None)
"""None: the key is unset."""


_EPOCHS = st.integers(1, 6)


def deltas(epochs: st.SearchStrategy[int] = _EPOCHS) -> st.SearchStrategy[Delta]:
    """Return random pushes of one or two keys."""
    changes = st.dictionaries(st.sampled_from(KEYS), st.sampled_from(VALUES), min_size=1, max_size=2)
    return st.builds(_make_delta, epochs, changes, st.sampled_from([0, 0, 60]))


def _make_delta(epoch: int, changes: dict[str, object], for_s: int) -> Delta:
    values = {key: value for key, value in changes.items() if value is not None}
    removed = tuple(key for key in changes if key not in values)
    return Delta(epoch, START_UNIX_S, values=values, removed=removed, for_s=for_s)


def new_store(*messages: Message) -> JournalStore:
    """Return the store of an operator who knows the writers and has received these messages."""
    store = JournalStore(FLEET_KEY, TOPICS, [SERVICE])
    for topic, payload in (message(TOPICS.trust, [TRUST]), *messages):
        store.add(topic, payload)
    return store


def message(topic: str, lines: Iterable[SignedLine]) -> Message:
    return topic, CIPHER.encrypt(topic, join_lines(lines))


def journals_of(signer: Signer, *pushes: Delta, **fields: int) -> Message:
    """Return the message with one writer's journal for the service."""
    return message(TOPICS.journal(SERVICE, signer.key_id), [sign_deltas(signer, *pushes, **fields)])

"""The trust document and the journals that a peer has."""

from collections.abc import Collection, Container, Iterable, Iterator, Mapping

from msgspec.structs import replace

from tars_settings.limits import MAX_STATUS_ITEMS
from tars_settings.protocol.crypto import Cipher, FleetKey
from tars_settings.protocol.entries import as_ordinary_keys
from tars_settings.protocol.journal import Journal, drop_covered, parse_journal
from tars_settings.protocol.lines import Line, join_lines, parse_lines
from tars_settings.protocol.merge import Assignment, Period, effective, find_assignments
from tars_settings.protocol.names import ALL, KeySet, Topics, service_of
from tars_settings.protocol.signed_secrets import SignedSecrets
from tars_settings.protocol.trust import FREE_VERSIONS, Trust, Writer


class JournalStore:
    """The trust and the journals of some scopes. It accepts messages in any order and any number of times."""

    def __init__(self, fleet_key: FleetKey, topics: Topics, scopes: Iterable[str]) -> None:
        self.topics = topics
        self.scopes = frozenset(scopes)
        self.trust = Trust(fleet_key.root, later_roots=fleet_key.later_roots)
        self.cipher = Cipher(fleet_key, topics)
        self._fleet_key = fleet_key
        self._journals: dict[str, tuple[Journal, ...]] = {}
        """The journals of each topic that a listed writer may write to. Other topics are ignored."""
        self._removed: dict[str, tuple[Journal, ...]] = {}
        """The journals of removed writers. They count again if a new root voids the removal (T2)."""
        self.has_gaps = False
        """Whether a journal on the disk was damaged."""

    def copy(self, more_scopes: Iterable[str] = ()) -> "JournalStore":
        """Return an independent store with the same content, for more scopes if any are given."""
        store = JournalStore(self._fleet_key, self.topics, self.scopes.union(more_scopes))
        store.trust, store.cipher = self.trust, self.cipher
        store._journals, store._removed = dict(self._journals), self._removed
        if store.scopes != self.scopes:
            store._update_topics()
        return store

    def with_writers(self, writers: Collection[Writer], messages: Mapping[str, bytes]) -> "JournalStore":
        """Return a copy that also has the journals of removed writers, for people who look at the history."""
        store = self.copy()
        if store.trust.document:
            document = replace(store.trust.document, writers=(*store.trust.document.writers, *writers))
            store.trust = replace(store.trust, document=document)
            store._update_topics()
            for topic in (store._journals.keys() - self._journals.keys()) & messages.keys():
                store.add(topic, messages[topic])
        return store

    def load(self, messages: Mapping[str, bytes]) -> None:
        """Add messages from disk."""
        # Journals are verified with the keys that the trust document lists, so it comes first.
        for topic in sorted(messages, key=lambda topic: topic != self.topics.trust):
            self.add(topic, messages[topic])
            self.has_gaps |= self._journals.get(topic) == ()

    def add(self, topic: str, payload: bytes) -> frozenset[str]:
        """Merge a message into the store and return the ids of its valid lines.

        The result is empty if the payload is garbage, or if the topic belongs to another scope or to an unknown writer.
        """
        content = self.cipher.decrypt(topic, payload)
        return self.add_lines(topic, parse_lines(content) if content else [])

    def add_lines(self, topic: str, lines: Collection[Line]) -> frozenset[str]:
        """Do the same as `add` for the decrypted lines of a message."""
        if topic == self.topics.trust:
            return self._add_trust(lines)
        journals = self._parse_journals(topic, lines)
        if journals:
            self._journals[topic] = drop_covered((*self._journals[topic], *journals))
        stored = {journal.id: journal.line for journal in self._journals.get(topic, ())}
        return frozenset(
            journal.id for journal in journals if journal.is_used and stored.get(journal.id, journal.line).is_in(lines)
        )

    def reset(self, topic: str, payload: bytes) -> None:
        """Replace the journals of a topic by those in a message."""
        if topic in self._journals:
            self._journals[topic] = ()
            self.add(topic, payload)

    def accepts(self, topic: str) -> bool:
        """Return whether a topic contains the trust document or a journal of one of the scopes."""
        place = self.topics.parse_journal(topic)
        return topic == self.topics.trust or (place is not None and place.scope in self.scopes)

    def journals(self, scope: str) -> list[Journal]:
        """Return the journals of all writers in one scope."""
        return [
            journal
            for writer_id in self.trust.writers
            for journal in self._journals.get(self.topics.journal(scope, writer_id), ())
        ]

    def lines(self, topic: str) -> tuple[Line, ...]:
        """Return everything that belongs on a topic."""
        if topic == self.topics.trust:
            return self.trust.lines
        return tuple(journal.line for journal in self._journals.get(topic, ()))

    def payload(self, topic: str) -> bytes:
        """Return the encrypted message with everything that belongs on a topic."""
        return self.cipher.encrypt(topic, join_lines(self.lines(topic)))

    def journal_topics(self) -> list[str]:
        """Return the topics of all writers whose grants touch the scopes of this store (R2)."""
        return list(self._journals)

    def changes_since(self, older: "JournalStore") -> list[str]:
        """Return the topics that have other content than in an older store."""
        changed = [topic for topic, journals in self._journals.items() if journals != older._journals.get(topic, ())]
        return changed if self.trust == older.trust else [self.topics.trust, *changed]

    def find_replaced(self, older: "JournalStore") -> Iterator[tuple[str, Journal, int]]:
        """Yield the journals of an older store with pushes that this one lacks: topic, journal, and the last such push.

        A push is also lacking if only some of its values are left.
        """
        for topic in self.changes_since(older):
            present = {text for journal in self._journals.get(topic, ()) for text in journal.deltas_by_text}
            for journal in older._journals.get(topic, ()):
                deltas = [delta for text, delta in journal.deltas_by_text.items() if delta and text not in present]
                if deltas:
                    yield topic, journal, max(delta.epoch for delta in deltas)

    def parse_journals(self, topic: str, content: bytes) -> list[Journal]:
        """Return the valid journals in the content of a message, without adding them."""
        return self._parse_journals(topic, parse_lines(content))

    @property
    def is_key_replaced(self) -> bool:
        """Whether this member has only read keys that were replaced (T8)."""
        return self.cipher.read_key_id in self.trust.old_read_keys

    def missing_trust(self) -> tuple[int, str] | None:
        """Return the newest trust version that a journal names and that is missing here, and the writer's name (R4)."""
        present = self.trust.version
        missing = [
            (journal.trust_version, self.trust.writers[journal.writer_id].name)
            for journals in self._journals.values()
            for journal in journals
            if present < journal.trust_version <= FREE_VERSIONS
        ]
        return max(missing, default=None)

    def journal_ids(self, scopes: Iterable[str]) -> list[str]:
        """Return the ids of all journals that are in use in some scopes."""
        return [journal.id for scope in scopes for journal in self.journals(scope) if journal.is_used]

    def skipped_pushes(self) -> list[str]:
        """Return a sentence for each push that this release cannot interpret (J2), the newest pushes first."""
        pushes = {
            (epoch, scope, self.trust.writers[journal.writer_id].name)
            for scope in self.scopes
            for journal in self.journals(scope)
            for epoch in journal.skipped_epochs[-MAX_STATUS_ITEMS:]
        }
        return [
            f"skips push {epoch} of {name} to {scope}: it is not valid, or it needs a newer release of tars-settings"
            for epoch, scope, name in sorted(pushes, reverse=True)
        ]

    def secret_keys(self, service: str) -> set[str]:
        """Return the settings with a value that is signed as secret, for a service or for all services."""
        keys = set[str]()
        for scope in self.scopes:
            if service == ALL or service_of(scope) in (service, ALL):
                signed = SignedSecrets(scope, self.journals(scope), self.trust.writers)
                in_force = effective(self.assignments([scope], ended=())) if signed.keys else ()
                keys.update(KeySet(a.key for a in in_force if a.is_secret and not a.is_unset).overlapping(signed.keys))
        return keys

    def assignments(self, scopes: Iterable[str], ended: Container[Period] | None = None) -> list[Assignment]:
        """Return the assignments that count in some scopes: scope after scope, and in each the oldest first.

        *ended* is described at `find_assignments`.
        """
        return [a for scope in scopes for a in as_ordinary_keys(self.stored_assignments(scope, ended))]

    def stored_assignments(self, scope: str, ended: Container[Period] | None = ()) -> list[Assignment]:
        """Return the assignments of one scope exactly as its journals have them, for those who write journals."""
        return find_assignments(scope, self.journals(scope), self.trust.writers, ended)

    def _add_trust(self, lines: Collection[Line]) -> frozenset[str]:
        trust = self.trust.with_lines([line for line in lines if not line.is_in(self.trust.lines)])
        if trust != self.trust:
            self.trust = trust
            self.cipher = Cipher(self._fleet_key.with_last(trust.old_read_keys), self.topics)
            self._update_topics()
        return frozenset(line.id for line in self.trust.lines if line.is_in(lines))

    def _update_topics(self) -> None:
        """Add the topics of new writers and scopes, and ignore the journals of removed writers."""
        topics = [
            self.topics.journal(scope, writer_id)
            for scope in sorted(self.scopes)
            for writer_id, writer in self.trust.writers.items()
            if writer.may_write_to(scope)
        ]
        known = self._removed | self._journals
        self._journals = {topic: known.pop(topic, ()) for topic in topics}
        self._removed = known

    def _parse_journals(self, topic: str, lines: Collection[Line]) -> list[Journal]:
        place = self.topics.parse_journal(topic)
        if place is None or topic not in self._journals:
            return []
        writers, older = self.trust.writers, self._journals[topic]
        writer, others = writers[place.writer_id], writers.values()
        known = [journal for journal in older if journal.line in lines]
        new = [line for line in lines if all(line != journal.line for journal in known)]
        parsed = (parse_journal(line, place.scope, writer, self.trust.fleet_id, older, others) for line in new)
        return [*known, *(journal for journal in parsed if journal)]

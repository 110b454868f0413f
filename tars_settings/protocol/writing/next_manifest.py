"""Extending a writer's manifest (PROTOCOL rule L3)."""

from collections.abc import Callable

from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.events import Publish
from tars_settings.protocol.manifest import sign_manifest
from tars_settings.protocol.store import JournalStore


def next_manifest(store: JournalStore, signer: Signer, is_stored: Callable[[str], bool]) -> Publish | None:
    """Return the message that lists the journals which no manifest on the broker lists, or None if none is due.

    Only journals that the broker has stored count. A push that fails must not leave readers waiting for its journal.
    """
    topic = store.topics.manifest(signer.key_id)
    if not store.replicates(topic):
        return None
    listed = store.listed_journals(filter(is_stored, store.manifest_topics()))
    unlisted = [it for it in store.journal_topics() if it not in listed and store.lines(it) and is_stored(it)]
    if not unlisted:
        return None
    names = {store.topics.without_prefix(it) for it in unlisted}.union(store.manifest_entries(topic))
    return Publish(topic, store.cipher.encrypt(topic, sign_manifest(names, signer, store.trust.fleet_id).text))

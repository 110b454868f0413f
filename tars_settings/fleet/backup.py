"""Journals as readable JSON lines: a backup, and a way to start workers that have no network yet."""

from collections.abc import Iterable, Iterator
from typing import Any

import msgspec
from msgspec import Raw, Struct
from msgspec.structs import replace

from tars_settings.errors import ConfigurationError
from tars_settings.fleet.history.archive import JournalArchive
from tars_settings.fleet.history.journals import Journals
from tars_settings.protocol.crypto import FleetKey
from tars_settings.protocol.lines import parse_json, parse_lines, parse_with_source
from tars_settings.protocol.names import Topics
from tars_settings.protocol.store import JournalStore
from tars_settings.storage.replica import Replica


class _Entry(Struct):
    topic: str
    line: Raw


def export_lines(pushes: Journals) -> Iterator[bytes]:
    """Yield one JSON object for each signed line, with the topic it belongs to. Trust documents come first.

    The journals of the log come last. Releases without a log drop them, because newer journals replace them.

    The objects contain all values, secrets too.
    """
    store = pushes.store
    for topic in (store.topics.trust, *store.journal_topics()):
        for line in store.lines(topic):
            yield msgspec.json.encode(_Entry(topic, Raw(line.text)))
    for scope in store.scopes:
        for journal in pushes.past_journals(scope, store):
            topic = store.topics.journal(scope, journal.writer_id)
            if journal.line not in store.lines(topic):
                yield msgspec.json.encode(_Entry(topic, Raw(journal.line.text)))


def restore_lines(
    texts: Iterable[bytes], fleet_key: FleetKey, topics: Topics, replica: Replica, log: JournalArchive
) -> list[str]:
    """Add the lines of an export to a replica and to a log, and return which of them cannot be used.

    Newer pushes that the replica has stay in force. Raises ConfigurationError if the export belongs to another fleet.
    """
    texts = [bytes(part) for text in texts for part in parse_json(text, list[Raw]) or [Raw(text)]]  # from `--json`
    entries = [(number, _parse_entry(text)) for number, text in enumerate(texts, 1) if text.strip()]
    known, problems = replica.load(), []
    scopes = topics.find_scopes((*(entry.topic for _, entry in entries if entry), *known))
    export = JournalStore(replace(fleet_key, later_roots=()), topics, scopes)
    # Journals are verified with the keys that the trust documents list, so these come first.
    for number, entry in sorted(entries, key=lambda item: item[1] is None or item[1].topic != topics.trust):
        if entry is None:
            problems.append(f"line {number} is not part of an export of tars-settings")
        elif not (_add(export, entry) or (export.trust.document is None and entry.topic != topics.trust)):
            place = entry.topic.removeprefix(f"{topics.prefix}/").partition("/")[0]
            problems.append(f"line {number}, of {place}, was changed after the export, so it was left out: use a copy")
    if export.trust.document is None:
        raise ConfigurationError("; ".join(problems[:3]) or "this export belongs to another fleet: use its fleet key")
    store = JournalStore(fleet_key, topics, scopes)
    for messages in (known, _messages(export), known):  # Journals can need the trust document of the other source.
        store.load(messages)
    if store.trust.document is None:  # T7
        raise ConfigurationError("this export is older than your root key: use a newer one")
    replica.save(_messages(store))
    for entry in filter(None, (entry for _, entry in entries)):
        for journal in store.parse_journals(entry.topic, bytes(entry.line)):
            if journal.line not in store.lines(entry.topic):
                log.add(entry.topic, journal)
    log.save()
    return problems


def _messages(store: JournalStore) -> dict[str, bytes]:
    return {topic: store.payload(topic) for topic in (store.topics.trust, *store.journal_topics())}


def _parse_entry(text: bytes) -> _Entry | None:
    parsed = parse_with_source(text, _Entry, "line")
    return _Entry(parsed[0].topic, Raw(parsed[1])) if parsed else None


def _add(store: JournalStore, entry: _Entry) -> bool:
    """Add a line to a store. Return whether its signature is valid."""
    if store.add_lines(entry.topic, parse_lines(bytes(entry.line))):
        return True
    content = parse_json(entry.line, dict[str, Any])  # Another program may have added blanks.
    return bool(content and store.add_lines(entry.topic, parse_lines(msgspec.json.encode(content))))

"""The journal that the library signs agrees with the vectors for W2 and W3."""

from typing import Any

import msgspec

from tars_settings.protocol.journal import JournalBody, parse_delta
from tars_settings.protocol.names import Topics
from tars_settings.protocol.signed_lines import parse_lines
from tars_settings.protocol.status import Refusal
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.writing.journal_writer import sign_journal
from tests.vectors.files import VECTORS, cases
from tests.vectors.make import FLEET_KEY, OPS_1, PREFIX, ROOT, TRUST_TOPIC, journal_topic, line, trust_document
from tests.vectors.scopes import journal

SCOPE = VECTORS["compaction"]["scope"]


def load_store(case: dict[str, Any]) -> JournalStore:
    store = JournalStore(FLEET_KEY, Topics(PREFIX), [SCOPE])
    trust = trust_document(3, ROOT, writers=[{"name": "ops-1", "key": OPS_1.public_key, "grants": case["grants"]}])
    store.add_lines(TRUST_TOPIC, parse_lines(trust.encode()))
    for old in case["journals"]:
        text = line("journal", journal(*old["deltas"], complete_since=old["complete_since"]), OPS_1)
        store.add_lines(journal_topic(SCOPE, OPS_1), parse_lines(text.encode()))
    assert len(store.journals(SCOPE)) == len(case["journals"])
    return store


@cases("compaction", "cases")
def test_a_push_replaces_the_old_journals_with_this_one(case: dict[str, Any]) -> None:
    store, expected = load_store(case), case["expected"]
    refused = msgspec.convert(case["refused"], list[Refusal])
    refusals = [(item.epoch, item.key) for item in refused if item.scope == SCOPE]
    push = parse_delta(case["push"].encode())
    assert push

    signed = sign_journal(store, SCOPE, OPS_1, [push], refusals=refusals)

    body = msgspec.json.decode(signed.body, type=JournalBody)
    assert [bytes(delta).decode() for delta in body.deltas] == expected["deltas"]
    assert body.complete_since == expected["complete_since"] >= expected["min_complete_since"]
    store.add_lines(journal_topic(SCOPE, OPS_1), [signed])
    assert [kept.id for kept in store.journals(SCOPE)] == [signed.id]

"""Who may write, and who decides about that."""

from itertools import permutations

import pytest
from msgspec.structs import replace

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.signed_lines import SignedLine
from tars_settings.protocol.trust import Trust, TrustDocument, Writer, is_grant
from tests.simulator.fleet import LEAVER, NEW_ROOTS, NEWCOMER, OPS, ROOT, sign_deltas, sign_trust, without
from tests.simulator.world import SERVICE, TOPICS
from tests.support.journals import message, new_store

OPS_WRITER = Writer("ops", OPS.public_key, ("*",))
FIRST = TrustDocument(1, ROOT.public_key, (OPS_WRITER,), at=0)
NEW_ROOT, NEXT_ROOT, _ = NEW_ROOTS


def version(number: int, signer: object = ROOT, **changes: object) -> SignedLine:
    """Return a version of the trust document that one root key signed."""
    return sign_trust(replace(FIRST, version=number, root=signer.public_key, **changes), signer)


def rotation(number: int, old: object, new: object) -> SignedLine:
    return sign_trust(replace(FIRST, version=number, root=new.public_key), old, new)


CHAIN = [rotation(2, ROOT, NEW_ROOT), rotation(4, NEW_ROOT, NEXT_ROOT), version(7, NEXT_ROOT)]


def test_every_order_of_messages_leads_to_the_same_trust() -> None:
    """Version 5 was signed while the fleet was partitioned, by an admin who did not know about the new root."""
    for messages in permutations([[version(1)], [version(5)], CHAIN[:1], CHAIN[1::-1], CHAIN]):
        trust = Trust(ROOT.public_key)
        for lines in messages:
            trust = trust.with_lines(lines)
        assert trust == Trust(ROOT.public_key).with_lines(CHAIN)
        assert (trust.version, trust.root) == (7, NEXT_ROOT.public_key)


def test_a_member_that_knows_later_roots_follows_no_other_chain_and_no_shorter_one() -> None:
    """T7."""
    unknown = Trust(ROOT.public_key, later_roots=(NEW_ROOT.key_id, NEXT_ROOT.key_id))
    for lines in ([version(9)], CHAIN[:1], [rotation(2, ROOT, NEXT_ROOT), version(9, NEXT_ROOT)]):
        assert unknown.with_lines(lines) == unknown
    assert unknown.with_lines(CHAIN).version == 7


def test_the_topic_has_every_change_of_the_root_and_the_newest_document() -> None:
    trust = Trust(ROOT.public_key).with_lines(CHAIN)
    assert trust.lines == tuple(CHAIN)
    assert trust.with_lines([version(8, NEXT_ROOT)]).lines == (*CHAIN[:2], version(8, NEXT_ROOT))


@pytest.mark.parametrize(
    "line",
    [
        version(9),
        version(9, OPS),
        rotation(9, ROOT, OPS),
        sign_trust(replace(FIRST, version=9, root=OPS.public_key), NEXT_ROOT),
        version(9, NEXT_ROOT, removed=(OPS.key_id,)),
        version(9, NEXT_ROOT, writers=(OPS_WRITER, Writer("ops", NEWCOMER.public_key, ("*",)))),
        version(6, NEXT_ROOT),
        version(3, NEXT_ROOT),
    ],
    ids=[
        "replaced root",
        "no root",
        "two roots at once",
        "new root did not sign",
        "removed key",
        "same name",
        "old",
        "older",
    ],
)
def test_an_invalid_document_changes_nothing(line: SignedLine) -> None:
    trust = Trust(ROOT.public_key).with_lines(CHAIN)
    assert trust.with_lines([line]) == trust


@pytest.mark.parametrize(
    ("grant", "granted", "refused"),
    [
        ("*", ["_all a", "stt a.b", "stt@pi a"], []),
        ("stt", ["stt a", "stt@pi a"], ["_all a", "tts a", "stt2 a"]),
        ("stt@pi", ["stt@pi a"], ["stt a", "stt@pi-2 a"]),
        ("stt.audio", ["stt audio", "stt audio.gain", "stt@pi audio"], ["stt audio2", "stt a", "_all audio"]),
        ("_all", ["_all a"], ["stt a"]),
    ],
)
def test_grants(grant: str, granted: list[str], refused: list[str]) -> None:
    writer = Writer("ops", OPS.public_key, (grant,))
    assert [place for place in (*granted, *refused) if writer.may_set(*place.split())] == granted


def test_journals_of_a_removed_writer_are_ignored_and_not_lost() -> None:
    """A new root can void the removal, if both happened at the same time in a divided fleet."""
    store = new_store(
        message(TOPICS.journal(SERVICE, LEAVER.key_id), [sign_deltas(LEAVER, Delta(1, 0, values={"a": 1}))])
    )
    document = store.trust.document
    store.add(*message(TOPICS.trust, [sign_trust(without(replace(document, version=3), LEAVER), ROOT)]))
    assert (store.journals(SERVICE), len(store.journal_topics())) == ([], 3)
    store.add(
        *message(TOPICS.trust, [sign_trust(replace(document, version=2, root=NEW_ROOT.public_key), ROOT, NEW_ROOT)])
    )
    assert len(store.journals(SERVICE)) == 1


def test_a_grant_is_a_star_or_a_scope_with_an_optional_key() -> None:
    assert all(map(is_grant, ("*", "_all", "stt@pi", "stt.audio.gain")))
    assert not any(map(is_grant, ("", "Stt", "stt.", "stt.q.a-b", "*.audio")))

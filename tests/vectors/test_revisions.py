"""Epochs, push identity and revisions agree with vectors that were calculated from the text of W1, J7 and W9."""

import json
from typing import Any

import msgspec

from tars_settings.protocol.journal import Delta, Journal, parse_delta
from tars_settings.protocol.signed_lines import SignedLine
from tars_settings.protocol.trust import TrustDocument
from tars_settings.protocol.twins import Twins
from tars_settings.protocol.writing.epochs import next_epoch
from tars_settings.protocol.writing.scope_revision import current_revision, place_after, unseen_epochs
from tests.vectors.files import cases
from tests.vectors.make import TRUST_BODY


def to_journal(writer: str, deltas: list[dict[str, Any]]) -> Journal:
    texts = [json.dumps(delta).encode() for delta in deltas]
    body = b",".join(texts)
    return Journal(SignedLine(body.hex(), body, {}), writer, deltas_by_text={text: parse_delta(text) for text in texts})


@cases("revisions", "fields")
def test_a_delta_with_nonce_or_merged_is_valid_or_void(case: dict[str, Any]) -> None:
    assert (parse_delta(json.dumps(case["delta"]).encode()) is not None) == case["valid"]


@cases("revisions", "identity")
def test_two_deltas_are_the_same_push_or_not(case: dict[str, Any]) -> None:
    journals = [to_journal("ann", [case[name]]) for name in ("first", "second")]
    twins = Twins(journals)
    pushes = {(delta.epoch, twins.number("ann", delta)) for journal in journals for delta in journal.deltas}
    assert len(pushes) == (1 if case["same"] else 2)


@cases("revisions", "revisions")
def test_the_revision_of_a_scope_and_its_next_push(case: dict[str, Any]) -> None:
    assert_revisions(case)


@cases("since", "revisions")
def test_the_parent_is_after_unless_that_is_absent_or_0(case: dict[str, Any]) -> None:
    assert_revisions(case)


@cases("since", "epochs")
def test_epochs_count_from_since_unless_that_is_absent_or_0(case: dict[str, Any]) -> None:
    trust = msgspec.convert(TRUST_BODY | case["trust"], TrustDocument)
    assert next_epoch([to_journal("ann", case["deltas"])], now_unix_s=case["now"], trust=trust) == case["epoch"]


def assert_revisions(case: dict[str, Any]) -> None:
    journals = [to_journal(**journal) for journal in case["journals"]]
    assert current_revision(journals) == case["revision"]
    for reader in case["unseen"]:
        assert sorted(unseen_epochs(journals, reader["revision"])) == reader["epochs"]
    delta = place_after(journals, Delta(1, 0))
    assert {"epoch": delta.epoch, "after": delta.after, "merged": list(delta.merged)} == case["next"]

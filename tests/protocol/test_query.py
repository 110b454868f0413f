"""Queries and their responses (PROTOCOL section 13)."""

import json
from random import Random

import pytest
from msgspec.structs import replace

from tars_settings.protocol.crypto import ReplyKey, seal
from tars_settings.protocol.query import (
    Answer,
    InUse,
    LocalInput,
    Query,
    open_answer,
    parse_query,
    seal_answer,
    sign_query,
)
from tars_settings.protocol.signed_lines import sign_line
from tars_settings.protocol.status import Refusal
from tests.simulator.fleet import COLLEAGUE, FLEET_KEY, NEWCOMER, OPS, WRITERS
from tests.support.journals import new_store

TRUST, FLEET_ID, REPLY_KEY = new_store().trust, FLEET_KEY.fleet_id, ReplyKey()
QUERY = Query("stt@pi", "1", REPLY_KEY.address, ("q.a-b",), "stt", {"q.c-d": 1}, ("q.e-f",))
LARGE = Random(1).randbytes(70_000).hex()
"""No compressor fits this in one message."""


def test_a_query_arrives_with_its_writer_and_has_encoded_entries_on_the_wire() -> None:
    content = sign_query(QUERY, FLEET_ID, COLLEAGUE)
    assert json.loads(content)["body"]["set"] == {"_entry.q._c_2Dd": 1}
    assert parse_query(content, TRUST) == (QUERY, WRITERS[1])


@pytest.mark.parametrize(
    "content",
    [
        pytest.param(b"", id="empty"),
        pytest.param(sign_query(QUERY, FLEET_ID, NEWCOMER), id="unlisted writer"),
        pytest.param(sign_query(QUERY, "0" * 32, OPS), id="other fleet"),
        pytest.param(sign_query(replace(QUERY, keys=("a b",)), FLEET_ID, OPS), id="invalid key"),
        pytest.param(sign_line("ask", FLEET_ID, b"{}", [OPS]).text, id="missing fields"),
    ],
)
def test_an_invalid_query_is_ignored(content: bytes) -> None:
    assert parse_query(content, TRUST) is None


def test_only_the_sender_of_the_query_can_read_the_response() -> None:
    answer = Answer("1", (InUse("a", 1, "default"),), local=(LocalInput("environment", "a", "A", "1"),))
    sealed = seal_answer(answer, REPLY_KEY.address)
    assert open_answer(sealed, REPLY_KEY) == answer
    assert open_answer(sealed, ReplyKey()) is None


def test_a_response_that_is_too_large_loses_all_local_values_and_then_its_last_settings() -> None:
    small, large = InUse("a", 1, "default"), InUse("b", LARGE, "default")
    answer = Answer("1", (small, large), local=(LocalInput("environment"),))
    assert open_answer(seal_answer(answer, REPLY_KEY.address), REPLY_KEY) == Answer("1", (small,))


def test_a_response_that_is_too_large_loses_its_startup_reads_before_any_setting() -> None:
    settings = InUse("a", 1, "default"), InUse("b", 2, "default")
    reads = {f"key{start}": LARGE[start : start + 60] for start in range(0, len(LARGE), 60)}
    answer = Answer("1", settings, startup_reads=reads)
    assert open_answer(seal_answer(answer, REPLY_KEY.address), REPLY_KEY) == Answer("1", settings)


def test_rejections_are_never_dropped_from_a_response() -> None:
    refusals = tuple(Refusal("stt", 1, "a", LARGE[start : start + 300]) for start in range(0, len(LARGE), 300))
    answer = Answer("1", refused=refusals)
    assert open_answer(seal_answer(answer, REPLY_KEY.address), REPLY_KEY) == answer


def test_a_response_that_is_not_compressed_is_ignored():
    assert open_answer(seal(REPLY_KEY.address, b"garbage"), REPLY_KEY) is None

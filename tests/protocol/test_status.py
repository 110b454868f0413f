"""Worker statuses (PROTOCOL section 11)."""

from tars_settings.protocol.status import (
    FROZEN_MESSAGE,
    Refusal,
    Status,
    encode_status,
    hash_schema,
    is_frozen,
    parse_status,
    truncate_strings,
)


def test_a_rejection_covers_the_overlapping_keys_of_its_push_or_all_of_them() -> None:
    refusal = Refusal("stt", 2, "a.b")
    assert [refusal.covers("stt", 2, key) for key in ("a", "a.b.c", "a.c")] == [True, True, False]
    assert not refusal.covers("stt", 3, "a.b")
    assert not refusal.covers("stt@pi", 2, "a.b")
    assert Refusal("stt", 2).covers("stt", 2, "x")


def test_a_worker_uses_some_journals_if_it_reports_one_of_them() -> None:
    assert [Status("ready", journals=("a", "b")).uses(ids) for ids in (["b", "c"], ["c"])] == [True, False]


def test_only_an_offline_worker_with_the_agreed_problem_is_frozen() -> None:
    assert is_frozen(Status("offline", problems=(FROZEN_MESSAGE,)))
    assert not is_frozen(Status("ready", problems=(FROZEN_MESSAGE,)))
    assert not is_frozen(Status("offline", problems=("other",)))


def test_a_status_needs_only_a_state_which_can_be_unknown() -> None:
    assert parse_status(b'{"state":"napping","later":1}') == Status("napping")
    assert parse_status(b"{}") is None


def test_truncated_strings_fit_in_a_status() -> None:
    texts = ("x" * 301,) * 33
    assert parse_status(encode_status(Status("ready", problems=texts))) is None
    content = encode_status(Status("ready", problems=truncate_strings(texts)))
    assert parse_status(content) == Status("ready", problems=("x" * 300,) * 32)


def test_the_hash_of_a_schema_is_the_start_of_its_sha_256_digest() -> None:
    assert hash_schema(b"abc") == "ba7816bf8f01cfea"  # The example of FIPS 180.

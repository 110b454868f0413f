"""Journals before and after a push: the source of compaction.json (W2, W3).

Each case states its result. Nothing here compacts a journal, or imports the library.
"""

import json
from collections.abc import Sequence

from tests.vectors.scopes import NOW, Json, push, source

SCOPE = "stt-worker"
ENTRY = "_entry.quotas._living_2Droom"
OTHER_ENTRY = "_entry.quotas._a_2Eb"


def delta(epoch: int, values: Json | None = None, unset: list[str] | None = None, **fields: object) -> str:
    return json.dumps(push(epoch, values, unset, **fields), separators=(",", ":"))


def rejection(epoch: int, **fields: str) -> Json:
    return {"scope": SCOPE, "epoch": epoch, **fields, "message": "invalid"}


RECENT = tuple(delta(epoch, {"n": epoch}) for epoch in range(101, 111))
"""Ten deltas that supersede each other, and must all stay."""
A_10, A_20, A_30 = delta(10, {"a": 1}), delta(20, {"a": 2}), delta(30, {"a": 3})
BOTH_10, BOTH_20 = delta(10, {"a": 1, "b": 1}), delta(20, {"a": 2, "b": 2})
TEMPORARY_10, TEMPORARY_20 = delta(10, {"a": 1}, for_s=600), delta(20, {"a": 2}, for_s=600)
GAIN_10, GAIN_20 = delta(10, {"audio.gain": 1}), delta(20, {"audio.gain": 2})
AUDIO_10, AUDIO_20 = delta(10, {"audio": {"gain": 1}}), delta(20, {"audio": {"rate": 2}})
UNSET_10, UNSET_20 = delta(10, unset=["a"]), delta(20, unset=["a"])


def case(
    name: str,
    older: Sequence[str],
    *,
    kept: Sequence[str] | None = None,
    since: int = 0,
    min_since: int | None = None,
    old_since: int = 0,
    recent: Sequence[str] = RECENT,
    refused: Sequence[Json] = (),
    grants: Sequence[str] = ("*",),
) -> Json:
    """Return a case in which the last of *recent* is pushed. *kept* is what remains of *older*: by default, all."""
    return {
        "name": name,
        "grants": list(grants),
        "journals": [{"complete_since": old_since, "deltas": [*older, *recent[:-1]]}],
        "push": recent[-1],
        "refused": list(refused),
        "expected": {
            "deltas": [*(older if kept is None else kept), *recent],
            "complete_since": since,
            "min_complete_since": since if min_since is None else min_since,
        },
    }


def recent_deltas() -> list[Json]:
    void = source(101, '"for_s":{}')
    return [
        case("the first push", [], recent=[A_10]) | {"journals": []},
        case("a short journal stays complete", [], recent=[A_10, A_20, A_30]),
        case("ten deltas stay complete", []),
        case("the new push does not displace an older value", [A_10], recent=[*RECENT[:-1], delta(110, {"a": 7})]),
        case("the tenth delta from the end does not displace an older value", [delta(10, {"n": 1})]),
        case("the eleventh delta from the end displaces an older value", [A_10, A_20], kept=[A_20], since=20),
        case("a void delta counts among the ten", [A_10, A_20], recent=[void, *RECENT[1:]], kept=[A_20], since=20),
    ]


def complete_since() -> list[Json]:
    other, void = delta(30, {"b": 1}), source(30, '"for_s":{}')
    return [
        case("complete_since reaches the superseding epoch", [A_10, A_20, A_30], kept=[A_30], since=30),
        case("complete_since may pass that epoch", [A_10, A_20, other], kept=[A_20, other], since=30, min_since=20),
        case("complete_since ignores a void delta", [A_10, A_20, void], kept=[A_20, void], since=20),
        case("complete_since stays if nothing is dropped", [A_10, other], old_since=5, since=5),
        case("complete_since does not decrease", [A_10, A_20], kept=[A_20], old_since=105, since=105),
    ]


def rejections() -> list[Json]:
    first, second, third = (rejection(epoch, key="a") for epoch in (10, 20, 30))
    three = [A_10, A_20, A_30]
    return [
        case("a rejected value keeps its predecessor", [A_10, A_20], refused=[second]),
        case("a rejected unset keeps its predecessor", [A_10, UNSET_20], refused=[second]),
        case(
            "a rejection with a key spares the other keys",
            [BOTH_10, BOTH_20],
            refused=[second],
            kept=[A_10, BOTH_20],
            since=20,
        ),
        case("a rejection without a key covers the delta", [BOTH_10, BOTH_20], refused=[rejection(20)]),
        case("a rejection with an empty key covers the delta", [BOTH_10, BOTH_20], refused=[rejection(20, key="")]),
        case("a rejection names a descendant", [AUDIO_10, AUDIO_20], refused=[rejection(20, key="audio.rate")]),
        case("a rejection names an ancestor", [GAIN_10, GAIN_20], refused=[rejection(20, key="audio")]),
        case(
            "a rejection names a sibling",
            [GAIN_10, GAIN_20],
            refused=[rejection(20, key="audio.rate")],
            kept=[GAIN_20],
            since=20,
        ),
        case("a rejection in another scope", [A_10, A_20], refused=[second | {"scope": "_all"}], kept=[A_20], since=20),
        case("an accepted value displaces a rejected one", [A_10, A_20], refused=[first], kept=[A_20], since=20),
        case("a rejected value displaces a rejected one", three, refused=[second, third], kept=[A_10, A_30], since=30),
        case("only one fallback is needed", three, refused=[third], kept=[A_20, A_30], since=30, min_since=20),
        case("an accepted value ends the need for a fallback", three, refused=[second], kept=[A_30], since=30),
        case("an unauthorised delta keeps its predecessor", [A_10, BOTH_20], grants=[f"{SCOPE}.a", f"{SCOPE}.n"]),
    ]


def unsets() -> list[Json]:
    gain = ["audio.gain"]
    return [
        case("a tombstone stays without a value to remove", [UNSET_10]),
        case("a tombstone displaces a value", [A_10, UNSET_20], kept=[UNSET_20], since=20),
        case("a value displaces a tombstone", [UNSET_10, A_20], kept=[A_20], since=20),
        case(
            "an empty set is omitted",
            [delta(10, {"b": 1}, ["a"]), delta(20, {"b": 2})],
            kept=[UNSET_10, delta(20, {"b": 2})],
            since=20,
        ),
        case(
            "a tombstone is redundant below an object without the key",
            [delta(20, {"audio": {"rate": 2}}, gain)],
            kept=[AUDIO_20],
        ),
        case("a tombstone is redundant below another", [delta(10, unset=["a", "a.b"])], kept=[UNSET_10]),
        case("a tombstone is needed below an object with the key", [delta(10, {"audio": {"gain": None}}, gain)]),
        case("the nearest ancestor decides on redundancy", [delta(10, {"a": {}, "a.b": {"c": 1}}, ["a.b.c"])]),
        case("a temporary delta keeps a redundant tombstone", [delta(10, {"audio": {}}, gain, for_s=600)]),
        case("a recent delta keeps a redundant tombstone", [], recent=[delta(10, {"audio": {}}, gain), A_20]),
        case("an older delta without assignments is removed", [delta(5), A_10], kept=[A_10]),
    ]


def temporary_values() -> list[Json]:
    cancellation = delta(20, {"a": 1}, at=0, for_s=1, time=NOW)
    permanent = delta(20, {"a": 2}, for_s=0)
    return [
        case("a temporary value keeps a permanent one", [A_10, TEMPORARY_20]),
        case("a temporary unset keeps a permanent value", [A_10, delta(20, unset=["a"], for_s=600)]),
        case("a temporary value displaces another", [TEMPORARY_10, TEMPORARY_20], kept=[TEMPORARY_20], since=20),
        case("a permanent value displaces a temporary one", [TEMPORARY_10, A_20], kept=[A_20], since=20),
        case("a TTL of 0 is permanent", [A_10, permanent], kept=[permanent], since=20),
        case("an expired value stays", [delta(10, {"a": 1}, at=1000, for_s=600)]),
        case(
            "a cancellation displaces its value and stays", [TEMPORARY_10, cancellation], kept=[cancellation], since=20
        ),
    ]


def nested_keys() -> list[Json]:
    entries = [delta(10, {ENTRY: 1, OTHER_ENTRY: 1}), delta(20, {ENTRY: 2, OTHER_ENTRY: 2})]
    return [
        case("an ancestor displaces a descendant", [GAIN_10, AUDIO_20], kept=[AUDIO_20], since=20),
        case(
            "an unset ancestor displaces a descendant", [delta(10, {"a.b.c": 1}), UNSET_20], kept=[UNSET_20], since=20
        ),
        case("a descendant leaves its ancestor whole", [AUDIO_10, GAIN_20]),
        case("a prefix without a dot is no ancestor", [AUDIO_10, A_20]),
        case("values of one delta do not displace each other", [delta(10, {"audio.gain": 1, "audio": {}})]),
        case("an entry displaces the same entry", entries, kept=entries[1:], since=20),
        case(
            "a rejection names an entry by its decoded key",
            entries,
            refused=[rejection(20, key="quotas.living-room")],
            kept=[delta(10, {ENTRY: 1}), entries[1]],
            since=20,
        ),
    ]


def exact_text() -> list[Json]:
    spelling = r'"set": {"id": 1234567890123456789, "x": 1.10, "y": 1E3, "z": "\u00e9\/"}'
    numbers = {"id": 1234567890123456789, "x": 1.0, "inner": {"2": [9007199254740993], "1": None}}
    fields: Json = {"by": "ann", "reason": "noise", "secret": ["a"], "after": 3, "rollback": {"undo": 3}, "colour": 1.0}
    return [
        case("an untouched delta keeps its text", [source(10, spelling)]),
        case(
            "a shortened delta keeps its numbers",
            [delta(10, {"a": 1, **numbers}), A_20],
            kept=[delta(10, numbers), A_20],
            since=20,
        ),
        case(
            "a shortened delta keeps its other fields",
            [delta(10, {"a": 1, "b": 1}, **fields), A_20],
            kept=[delta(10, {"b": 1}, **fields), A_20],
            since=20,
        ),
        case("a void delta keeps its text", [source(10, '"set": {"a": 1.0}, "for_s": {"v": 3}'), A_20]),
        case("a void delta displaces nothing", [A_10, delta(20, {"a": 2}, ["a"])]),
    ]


def order() -> list[Json]:
    twin, shared, other = delta(10, {"a": 0}), delta(5, {"c": 1}), delta(15, {"b": 1})
    concurrent = [
        {"complete_since": 0, "deltas": [shared, A_20, *RECENT[:-1]]},
        {"complete_since": 4, "deltas": [shared, other]},
    ]
    return [
        case("deltas are sorted by epoch", [A_20, A_10], kept=[A_20], since=20),
        case("position breaks a tie", [A_10, twin], kept=[twin], since=10),
        case("concurrent journals are combined", [shared, other, A_20], since=4) | {"journals": concurrent},
    ]


def places() -> list[Json]:
    a, b = {"r.a": [1, "a", False]}, {"r.b": [2, "b.x", False]}
    later = delta(20, {"r.a": 2}, places=a)
    older = [delta(10, {"r.a": 1, "r.b.x": 1}, places=a | b), later]
    kept = [delta(10, {"r.b.x": 1}, places=b), later]
    return [case("only the places of the remaining keys stay", older, kept=kept, since=20)]


def compactions() -> Json:
    cases = []
    for group in (recent_deltas, complete_since, rejections, unsets, temporary_values, nested_keys, exact_text, order):
        cases += group()
    cases += places()
    return {"scope": SCOPE, "cases": cases}

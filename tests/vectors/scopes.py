"""Journals, and the settings that a worker computes from them: the source of scopes.json."""

from base64 import b64encode
from hashlib import sha512
from typing import Any

Json = dict[str, Any]
Case = tuple[str, list[tuple[str, Json]], Json]
"""What it shows, the journals with the names of their writers, and the settings of the worker stt-worker@pi-3,
which names the groups berlin, pi-3 and alpha."""

NOW = 1797480000
"""The time of all pushes, and the time at which the worker computes its settings."""


def push(epoch: int, values: Json | None = None, unset: list[str] | None = None, **fields: object) -> Json:
    """Return a delta."""
    return (
        {"epoch": epoch, "at": NOW} | ({"set": values} if values else {}) | ({"unset": unset} if unset else {}) | fields
    )


def source(epoch: int, change: str) -> str:
    """Return a delta as text, because `json.dumps` would not write it like this."""
    return f'{{"epoch":{epoch},"at":{NOW},{change}}}'


def journal(*deltas: Json | str, scope: str = "stt-worker", **fields: object) -> Json:
    return {"scope": scope, "trust": 3, "complete_since": 0, "deltas": list(deltas)} | fields


def one(*deltas: Json | str) -> list[tuple[str, Json]]:
    return [("ops-1", journal(*deltas))]


def scopes(everywhere: Json, service: Json, instance: Json) -> list[tuple[str, Json]]:
    """Return one push to each scope. Epochs of different scopes are not compared, so they fall here."""
    return [
        ("ops-1", journal(push(9, everywhere), scope="_all")),
        ("ops-1", journal(push(5, service))),
        ("ops-1", journal(push(1, instance), scope="stt-worker@pi-3")),
    ]


KEYS: list[Case] = [
    ("nothing was pushed", [], {}),
    (
        "keys are paths",
        one(push(1, {"language": "de", "audio.gain": 3, "audio.filter.on": True})),
        {"language": "de", "audio": {"gain": 3, "filter": {"on": True}}},
    ),
    (
        "all kinds of values",
        one(push(1, {"größe": None, "b": False, "c": -0.5, "d": "ü\n😀", "e": [1, {"f": []}], "g": {}})),
        {"größe": None, "b": False, "c": -0.5, "d": "ü\n😀", "e": [1, {"f": []}], "g": {}},
    ),
    ("a later push replaces an earlier one", one(push(2, {"gain": 2}), push(1, {"gain": 1})), {"gain": 2}),
    ("unset", one(push(1, {"gain": 1, "language": "de"}), push(2, None, ["gain"])), {"language": "de"}),
    (
        "a value is set inside an object",
        one(push(1, {"audio": {"gain": 1, "agc": True}}), push(2, {"audio.gain": 2})),
        {"audio": {"gain": 2, "agc": True}},
    ),
    (
        "a value is unset inside an object",
        one(push(1, {"audio": {"gain": 1, "agc": True}}), push(2, None, ["audio.gain"])),
        {"audio": {"agc": True}},
    ),
    (
        "the only value inside an object is unset: the object stays",
        one(push(1, {"audio": {"gain": 1}}), push(2, None, ["audio.gain"])),
        {"audio": {}},
    ),
    (
        "the only value is set by its path, then unset: there never was an object",
        one(push(1, {"audio.gain": 1}), push(2, None, ["audio.gain"])),
        {},
    ),
    (
        "unset inside a text and inside nothing has no effect",
        one(push(1, {"audio": "off"}), push(2, None, ["audio.gain", "video.rate"])),
        {"audio": "off"},
    ),
    (
        "a value is set inside a text: an object replaces the text",
        one(push(1, {"audio": "off"}), push(2, {"audio.gain": 2})),
        {"audio": {"gain": 2}},
    ),
    (
        "an assignment replaces everything below its key",
        one(push(1, {"audio.gain": 1, "audio_book": 1}), push(2, {"audio": {"agc": True}})),
        {"audio": {"agc": True}, "audio_book": 1},
    ),
    (
        "shorter keys of one push are applied first",
        one(push(1, {"audio.gain": 2, "audio": {"gain": 1, "agc": True}, "video.rate": 1}, ["video"])),
        {"audio": {"gain": 2, "agc": True}, "video": {"rate": 1}},
    ),
]

ENTRIES: list[Case] = [
    (
        "an entry with any name",
        one(push(1, {"quotas": {"kitchen": 1}}), push(2, {"_entry.quotas._living_2Droom": 2, "quotas.kitchen": 3})),
        {"quotas": {"kitchen": 3, "living-room": 2}},
    ),
    (
        "the names of entries: with a dot, a colon, an underscore, a letter of two bytes, and an empty one",
        one(
            push(
                1, {f"_entry.a.{name}": 1 for name in ("_gpt_2D4_2E1", "_llama3_3A8b", "__5Fx_2Dy", "_k_C3_BC_2D", "_")}
            )
        ),
        {"a": {"gpt-4.1": 1, "llama3:8b": 1, "_x-y": 1, "kü-": 1, "": 1}},
    ),
    (
        "a part of an entry, and the entry as a whole",
        one(
            push(1, {"_entry.a._x_2Dy.b": 1, "_entry.a._y_2Dz.b": 1}),
            push(2, {"_entry.a._x_2Dy": {"c": 2}}, ["_entry.a._y_2Dz.b"]),
        ),
        {"a": {"x-y": {"c": 2}}},
    ),
    (
        "a later object replaces all older entries",
        one(push(1, {"_entry.a._x_2Dy": 1, "_entry.a._y_2Dz": 1}), push(2, {"a": {"x-y": 2, "b": 2}})),
        {"a": {"x-y": 2, "b": 2}},
    ),
    (
        "a later object replaces the entries of another writer, and a later entry extends it",
        [
            ("ops-1", journal(push(1, {"_entry.a._x_2Dy": 1}), push(3, {"_entry.a._y_2Dz": 3}))),
            ("ops-2", journal(push(2, {"a": {"b": 2}}))),
        ],
        {"a": {"b": 2, "y-z": 3}},
    ),
    (
        "unsetting an object removes its entries",
        one(push(1, {"_entry.a._x_2Dy": 1, "b": 1}), push(2, None, ["a"])),
        {"b": 1},
    ),
    (
        "a marker has no effect, even alone or with a value",
        one(push(1, {"a": {"b": {"c": 1}}}, ["_entry.a"]), push(2, {"_entry.a": 2}, ["_entry.a.b"])),
        {"a": {"b": {"c": 1}}},
    ),
    (
        "a marker with an escaped name accompanies its key",
        one(push(1, {"a.kü": {"b": 1}}, ["_entry.a._k_C3_BC"])),
        {"a": {"kü": {"b": 1}}},
    ),
    (
        "a marker needs no grant",
        [("audio-team", journal(push(1, {"audio": {"b": 1}}, ["_entry.audio"])))],
        {"audio": {"b": 1}},
    ),
    (
        "every well-formed entry is decoded: a needless escape, an emoji, and a letter of Unicode 15",
        one(push(1, {"_entry.a._b": 1, "_entry.a.__F0_9F_98_80": 2, "_entry.a.__F0_B1_8D_90": 3})),
        {"a": {"b": 1, "\U0001f600": 2, "\U00031350": 3}},
    ),
    (
        "two values for one entry make a delta void",
        one(push(1, {"b": 1}), push(2, {"a.b": 1, "_entry.a._b": 2})),
        {"b": 1},
    ),
    (
        "a grant for a dict includes its entries",
        [("audio-team", journal(push(1, {"_entry.audio._x_2Dy": 1}), push(2, {"_entry.video._x_2Dy": 2})))],
        {"audio": {"x-y": 1}},
    ),
    (
        "a malformed entry is an ordinary key",
        one(push(1, {"_entry.a._x_2dy": 2, "_entry.a._x_FF": 3})),
        {"_entry": {"a": {"_x_2dy": 2, "_x_FF": 3}}},
    ),
]

SCOPES: list[Case] = [
    (
        "the instance overrides the service, which overrides _all",
        scopes({"a": 1, "b": 1, "c": 1}, {"b": 2, "c": 2}, {"c": 3}),
        {"a": 1, "b": 2, "c": 3},
    ),
    (
        "objects of several scopes are merged, lists are not",
        scopes({"o": {"a": 1, "b": 1}, "l": [1, 2]}, {"o.b": 2, "l": [3]}, {"o": {"c": 3}}),
        {"o": {"a": 1, "b": 2, "c": 3}, "l": [3]},
    ),
    (
        "an empty object removes nothing, another type replaces an object",
        scopes({"a": {"x": 1}, "b": {"x": 1}, "c": 1}, {"a": {}, "b": None}, {"c": {"x": 3}}),
        {"a": {"x": 1}, "b": None, "c": {"x": 3}},
    ),
    (
        "unset shows the value of the scope below",
        [
            ("ops-1", journal(push(1, {"gain": 1, "audio": {"gain": 1}}), scope="_all")),
            ("ops-1", journal(push(1, {"gain": 2, "audio.gain": 2}), push(2, None, ["gain", "audio"]))),
        ],
        {"gain": 1, "audio": {"gain": 1}},
    ),
    (
        "the groups apply in the order of the worker, and one with its name is the worker itself",
        [
            ("ops-1", journal(push(1, {"a": 1, "b": 1, "c": 1, "d": 1}))),
            ("ops-1", journal(push(1, {"a": 2, "b": 2, "c": 2}), scope="stt-worker@berlin")),
            ("ops-1", journal(push(1, {"b": 3, "c": 3}), scope="stt-worker@alpha")),
            ("ops-1", journal(push(1, {"c": 4}), scope="stt-worker@pi-3")),
        ],
        {"a": 2, "b": 3, "c": 4, "d": 1},
    ),
    (
        "other services and instances do not matter",
        [
            ("ops-1", journal(push(1, {"gain": 1}), scope="tts-worker")),
            ("ops-1", journal(push(1, {"gain": 2}), scope="stt-worker@pi-4")),
        ],
        {},
    ),
]

TEMPORARY: list[Case] = [
    (
        "a temporary value applies until its time is over",
        one(
            push(1, {"gain": 1, "level": 1}),
            push(2, {"gain": 2}, for_s=60),
            push(3, {"level": 3}, at=NOW - 60, for_s=60),
        ),
        {"gain": 2, "level": 1},
    ),
    (
        "a permanent value ends an older temporary one, also if it is the same",
        one(push(1, {"gain": 1}, for_s=60), push(2, {"gain": 2})),
        {"gain": 2},
    ),
    (
        "a permanent unset ends an older temporary value",
        one(push(1, {"audio.gain": 1}, for_s=60), push(2, None, ["audio.gain"])),
        {},
    ),
    (
        "a temporary unset",
        one(
            push(1, {"gain": 1, "level": 1}),
            push(2, None, ["gain"], for_s=60),
            push(3, None, ["level"], at=1, for_s=60),
        ),
        {"level": 1},
    ),
    (
        "a temporary unset leaves no object that only the hidden value had created",
        one(push(1, {"mics.attic.gain": 1, "a.b.c": 1, "a.d": 1}), push(2, None, ["mics.attic.gain", "a.b"], for_s=60)),
        {"a": {"d": 1}},
    ),
    (
        "a temporary unset leaves an object that was set as a whole",
        one(push(1, {"audio": {"gain": 1}}), push(2, None, ["audio.gain"], for_s=60)),
        {"audio": {}},
    ),
    (
        "a temporary unset uncovers the text that the hidden value had replaced",
        one(push(1, {"audio": "off"}), push(2, {"audio.gain": 1}), push(3, None, ["audio.gain"], for_s=60)),
        {"audio": "off"},
    ),
    (
        "a temporary unset hides no later value",
        one(push(1, {"audio.gain": 1}), push(2, None, ["audio"], for_s=60), push(3, {"audio.agc": True})),
        {"audio": {"agc": True}},
    ),
    (
        "a temporary unset that was cancelled hides nothing",
        one(push(1, {"a.b": 1}), push(2, None, ["a.b"], for_s=60), push(3, None, ["a.b"], at=0, for_s=1)),
        {"a": {"b": 1}},
    ),
    (
        "a temporary value that has ended still replaces older temporary ones",
        one(push(1, {"gain": 1}), push(2, {"gain": 2}, for_s=60), push(3, {"gain": 3}, at=NOW - 1, for_s=1)),
        {"gain": 1},
    ),
    (
        "a temporary object hides the permanent value inside it",
        one(push(1, {"audio.gain": 1, "audio.agc": True}), push(2, {"audio": {"gain": 2}}, for_s=60)),
        {"audio": {"gain": 2}},
    ),
    (
        "a permanent value inside a temporary object leaves the rest of the object temporary",
        one(push(1, {"audio": {"gain": 1, "agc": True}}, for_s=60), push(2, {"audio.gain": 2})),
        {"audio": {"gain": 2, "agc": True}},
    ),
    (
        "a temporary object hides an entry that it lacks",
        one(push(1, {"_entry.a._x_2Dy": 1}), push(2, {"a": {"b": 2}}, for_s=60)),
        {"a": {"b": 2}},
    ),
    (
        "a temporary object has an entry that was unset before",
        one(push(1, None, ["_entry.a._x_2Dy"]), push(2, {"a": {"b": 2}}), push(3, {"a": {"x-y": 9}}, for_s=60)),
        {"a": {"x-y": 9}},
    ),
]

LATE_CLOCK = [push(1, {"gain": 1}), push(2, {"gain": 2}, at=NOW + 3600, for_s=60)]
KNOWN_SINCE: list[tuple[str, int, Json]] = [
    ("a value from the future applies for its time", 59, {"gain": 2}),
    ("a value from the future ends after its time", 60, {"gain": 1}),
]
"""What it shows, for how many seconds the worker has known `LATE_CLOCK`, and its settings."""

WRITERS: list[Case] = [
    (
        "several writers: the higher epoch counts",
        [("ops-1", journal(push(8, {"gain": 1, "a": 1}))), ("ops-2", journal(push(7, {"gain": 2, "b": 2})))],
        {"gain": 1, "a": 1, "b": 2},
    ),
    (
        "several writers with one epoch: the higher id counts, which is that of ops-1",
        [("ops-1", journal(push(7, {"gain": 1, "a": 1}))), ("ops-2", journal(push(7, {"gain": 2, "b": 2})))],
        {"gain": 1, "a": 1, "b": 2},
    ),
    (
        "a push with a key outside its writer's grants has no effect at all",
        [
            ("ops-1", journal(push(1, {"audio": {"gain": 1}, "language": "de"}))),
            ("audio-team", journal(push(2, {"audio.gain": 2}), push(3, {"audio.gain": 3, "language": "en"}))),
        ],
        {"audio": {"gain": 2}, "language": "de"},
    ),
    (
        "a grant for a service includes its instances, but not _all",
        [
            ("audio-team", journal(push(1, {"audio.gain": 1}), scope="stt-worker@pi-3")),
            ("audio-team", journal(push(1, {"audio.agc": True}), scope="_all")),
        ],
        {"audio": {"gain": 1}},
    ),
    (
        "a grant for a key does not include longer names",
        [("audio-team", journal(push(1, {"audio_book": 1}), push(2, {"audio": 2})))],
        {"audio": 2},
    ),
    (
        "a grant for one instance",
        [
            ("kitchen", journal(push(1, {"gain": 1}))),
            ("kitchen", journal(push(1, {"level": 1}), scope="stt-worker@pi-3")),
            ("kitchen", journal(push(1, {"volume": 1}), scope="stt-worker@berlin")),
        ],
        {"level": 1},
    ),
    ("a writer that was removed", [("removed", journal(push(1, {"gain": 1})))], {}),
]

NOISE = b64encode(b"".join(sha512(number.to_bytes(2)).digest() for number in range(305)))[:26_000].decode()
"""A text that no library makes shorter than 19,500 bytes."""
SIDE_BY_SIDE: list[Case] = [
    (
        "two journals of one writer, neither covers the other: both count",
        [
            ("ops-1", journal(push(1, {"gain": 1}), push(2, {"a": 2}))),
            ("ops-1", journal(push(1, {"gain": 1}), push(3, {"gain": 3, "b": 3}))),
        ],
        {"gain": 3, "a": 2, "b": 3},
    ),
    (
        "older values do not cover newer ones",
        [("ops-1", journal(push(7, {"gain": 7}))), ("ops-1", journal(push(5, {"gain": 5}), push(6, {"a": 6})))],
        {"gain": 7, "a": 6},
    ),
    (
        "a covered journal does not count, although its id is higher",
        [
            ("ops-1", journal(push(5, {"gain": 1}))),
            ("ops-1", journal(push(5, {"gain": 2}), push(6, {"a": 6}))),
        ],
        {"gain": 2, "a": 6},
    ),
    (
        "two journals cover each other: the one with the higher id counts",
        [("ops-1", journal(push(5, {"gain": 1}))), ("ops-1", journal(push(5, {"gain": 2})))],
        {"gain": 1},
    ),
    (
        "the same: a field `id` in a journal is not its id",
        [("ops-1", journal(push(5, {"gain": 1}), id="f")), ("ops-1", journal(push(5, {"gain": 2}), id="2"))],
        {"gain": 2},
    ),
    (
        "a value is covered by one above it",
        [
            ("ops-1", journal(push(5, {"audio.gain": 1}))),
            ("ops-1", journal(push(5, {"audio": {"agc": True}}))),
        ],
        {"audio": {"agc": True}},
    ),
    (
        "a temporary value does not cover a permanent one",
        [
            ("ops-1", journal(push(5, {"gain": 1}))),
            ("ops-1", journal(push(6, {"gain": 2}, at=NOW - 60, for_s=60))),
        ],
        {"gain": 1},
    ),
    (
        "of 20 journals, the four with the lowest epochs are dropped",
        [("ops-1", journal(push(epoch, {f"k{epoch}": epoch}))) for epoch in range(1, 21)],
        {f"k{epoch}": epoch for epoch in range(5, 21)},
    ),
    (
        "of 14 journals with 20,000 compressed bytes each, the two with the lowest epochs are dropped",
        [("ops-1", journal(push(epoch, {f"k{epoch}": epoch}), mood=NOISE)) for epoch in range(1, 15)],
        {f"k{epoch}": epoch for epoch in range(3, 15)},
    ),
    (
        "of two journals with 600,000 bytes each, the one with the lower epoch is dropped",
        [("ops-1", journal(push(epoch, {f"k{epoch}": epoch}), mood="x" * 600_000)) for epoch in (2, 1)],
        {"k2": 2},
    ),
]

UNREADABLE: list[Case] = [
    (
        "deltas that cannot be interpreted are skipped, the others count",
        one(
            push(1, {"gain": 1}),
            push(2, {"gain": 2}, ["gain"]),
            push(3, {"not a key": 3, "gain": 3}),
            push(4, {"gain": 4}, at="today"),
            push(0, {"level": 5}),
            push(6, {f"k{'x' * 128}": 6, "gain": 6}),
            push(7, {"gain": 7}, unset="gain"),
        ),
        {"gain": 1},
    ),
    (
        "a journal is not covered by one that lacks a delta that cannot be interpreted",
        [
            ("ops-1", journal(push(4, {"gain": 0}, at="today"), push(5, {"gain": 1}))),
            ("ops-1", journal(push(5, {"gain": 2}), push(6, {"a": 6}))),
        ],
        {"gain": 1, "a": 6},
    ),
    (
        "a journal is covered by one that has the same delta that cannot be interpreted",
        [
            ("ops-1", journal(push(4, {"gain": 0}, at="today"), push(5, {"gain": 1}))),
            ("ops-1", journal(push(4, {"gain": 0}, at="today"), push(5, {"gain": 2}), push(6, {"a": 6}))),
        ],
        {"gain": 2, "a": 6},
    ),
    (
        "bytes that are not UTF-8 make one delta invalid",
        one(push(1, {"gain": 1}), source(2, '"set":{"gain":2,"name":"\udcff"}'), push(3, {"a": 3})),
        {"gain": 1, "a": 3},
    ),
    (
        "unknown fields are ignored",
        [("ops-1", journal(push(1, {"gain": 1}, colour="red"), mood="good"))],
        {"gain": 1},
    ),
]

GAIN = push(1, {"gain": 1})
FIELDS: list[Case] = [
    ("of equal names in an object, the last one counts", one(source(1, '"set":{"gain":1,"gain":2}')), {"gain": 2}),
    (
        "all of them must have the right type",
        one(GAIN, source(2, '"set":null,"set":{"gain":2}'), source(3, '"for_s":1.5,"for_s":0,"set":{"gain":3}')),
        {"gain": 1},
    ),
    (
        "fields for people and for operators must have the right type, too",
        one(
            GAIN,
            push(2, {"gain": 2}, time="today"),
            push(3, {"gain": 3}, time=1.5),
            push(4, {"gain": 4}, secret="gain"),
            push(5, {"gain": 5}, signers=[1]),
            push(6, {"gain": 6}, after=-1),
        ),
        {"gain": 1},
    ),
    (
        "a key that occurs twice in `unset` makes a delta invalid",
        one(GAIN, source(2, '"unset":["gain","gain"]')),
        {"gain": 1},
    ),
    (
        "null is not a text, an object, a list or a number",
        one(GAIN, *(push(2, {"gain": 2}) | {name: None} for name in ("by", "reason", "set", "unset", "at", "for_s"))),
        {"gain": 1},
    ),
    ("for_s is 0: the value is permanent", one(push(1, {"gain": 1}, at=1, for_s=0)), {"gain": 1}),
    (
        "integers of the protocol have no point and no exponent, and are at most 2^53 - 1",
        one(
            GAIN,
            source(2, '"set":{"gain":2},"for_s":60.0'),
            source(3, '"set":{"gain":3},"for_s":6e1'),
            source(4, '"set":{"gain":4},"for_s":9007199254740992'),
            source(5, '"set":{"gain":5},"for_s":-1'),
        ),
        {"gain": 1},
    ),
    ("a value that is too large for a double", one(GAIN, source(2, '"set":{"gain":1e400}')), {"gain": 1}),
    (
        "names that JavaScript gives to all objects",
        one(push(1, {"constructor": 1, "a.toString": 2}), push(2, None, ["b", "valueOf", "a.constructor"])),
        {"constructor": 1, "a": {"toString": 2}},
    ),
    (
        "the name that changes objects in JavaScript",
        [
            ("ops-1", journal(push(1, {"__proto__": 1, "a": {"__proto__": 2}, "b": 1}), scope="_all")),
            ("ops-1", journal(push(1, {"a.__proto__": {"c": 3}}))),
        ],
        {"__proto__": 1, "a": {"__proto__": {"c": 3}}, "b": 1},
    ),
    (
        "a key has at most 128 characters, also if each needs four bytes",
        one(push(1, {"\U00010400" * 128: 1}), push(2, {"\U00010400" * 129: 2})),
        {"\U00010400" * 128: 1},
    ),
    (
        "the characters of keys do not depend on a version of Unicode",
        one(push(1, {"gain": 1, "x\U0001e030": 1, "\U0010fffd": 1}), push(2, {"gain": 2, "a\u2013b": 2})),
        {"gain": 1, "x\U0001e030": 1, "\U0010fffd": 1},
    ),
]

MOOD = 9
"""Gives the journal an id below that of the other one."""
LONE_SURROGATES: list[Case] = [
    (
        "a delta has half of an emoji: the delta has no effect",
        one(GAIN, source(2, r'"set":{"gain":2,"name":"\ud83d"}'), source(3, r'"set":{"a":"\ud83d\ude00\\ud83d"}')),
        {"gain": 1, "a": "😀\\ud83d"},
    ),
    (
        "a journal with half of an emoji does not cover one without",
        [
            ("ops-1", journal(push(1, {"gain": 1, "level": 1}))),
            ("ops-1", journal(push(2, {"gain": 2}), source(3, r'"set":{"level":"\ude00"}'))),
        ],
        {"gain": 2, "level": 1},
    ),
    (
        "a later value covers one with half of an emoji",
        [
            ("ops-1", journal(source(1, r'"set":{"gain":"\ud83d"}'), push(2, {"level": 1}))),
            ("ops-1", journal(push(2, {"level": 2}), push(3, {"gain": 3}))),
        ],
        {"gain": 3, "level": 2},
    ),
    (
        "the same if the other journal has the higher id",
        [
            ("ops-1", journal(source(1, r'"set":{"gain":"\ud83d"}'), push(2, {"level": 1}))),
            ("ops-1", journal(push(2, {"level": 2}), push(3, {"gain": 3}), mood=MOOD)),
        ],
        {"gain": 3, "level": 2},
    ),
]

LINES: list[Case] = [
    ("empty lines", [("ops-1", {}), ("ops-1", journal(GAIN)), ("ops-1", {})], {"gain": 1}),
    ("line 33 is not read", [("ops-1", {})] * 32 + [("ops-1", journal(GAIN))], {}),
    (
        "a line with a higher version covers nothing",
        [("ops-1", journal(GAIN)), ("ops-1", journal(GAIN, push(2, {"gain": 2}), v=3))],
        {"gain": 1},
    ),
    (
        "a line with a lower version covers nothing",
        [("ops-1", journal(GAIN)), ("ops-1", journal(GAIN, push(2, {"gain": 2}), v=1))],
        {"gain": 1},
    ),
    (
        "a delta for later releases: `for_s` is an object",
        one(GAIN, push(2, {"gain": 2}, for_s={"group": "berlin"}), push(2)),
        {"gain": 1},
    ),
]

HIGHEST = 2**53 - 1
USED_UP: list[Case] = [
    (
        "the highest epoch is used again: the position decides, and another key keeps the new journal",
        [
            (
                "ops-1",
                journal(push(number, None, ["_"], for_s=1), *(push(HIGHEST, {"gain": gain}) for gain in range(number))),
            )
            for number in range(1, 5)
        ],
        {"gain": 3},
    ),
]

UNUSUAL_JSON: list[Case] = [
    ("`entries` has a byte that is not UTF-8", [("ops-1", journal(GAIN, entries="\udcff"))], {"gain": 1}),
    (
        "unknown fields of a delta are not checked for UTF-8",
        one(source(1, '"set":{"a":1},"colour":"\udcff"'), source(2, '"set":{"b":2},"\udcc3":0')),
        {"a": 1, "b": 2},
    ),
    ("a `reason` that is not UTF-8 is void", one(GAIN, source(2, '"set":{"gain":2},"reason":"\udcc3"')), {"gain": 1}),
    (
        "unknown fields, `rollback` and `rollout` may overflow a double",
        one(source(1, '"set":{"gain":1},"colour":1e400,"rollback":1e400,"rollout":{"stage":1e400}')),
        {"gain": 1},
    ),
    (
        "a number overflows in the first of two `set` fields",
        one(GAIN, source(2, '"set":{"gain":1e400},"set":{"gain":2}')),
        {"gain": 1},
    ),
    (
        "`nonce` and `merged` must have their types",
        one(GAIN, push(2, {"gain": 2}, nonce=1), push(3, {"gain": 3}, merged=[-1]), push(4, {"a": 4}, merged=[1])),
        {"gain": 1, "a": 4},
    ),
    ("items of `deltas` that are not objects are void", one("17.5", "null", "[1]", GAIN), {"gain": 1}),
    ("the prefix of a marker is case-sensitive", one(push(1, {"_ENTRY.gain": 1})), {"_ENTRY": {"gain": 1}}),
]

TWO_PUSHES = {"ops-1": [push(3, {"gain": 1})], "ops-2": [push(7, {"gain": 1})]}
EPOCHS: list[tuple[str, Json, str, int]] = [
    ("the first push", {}, "gain", 1),
    ("1 + the highest epoch", TWO_PUSHES, "gain", 8),
    ("milliseconds are epochs, too", {"ops-2": [push(1797480000000, {"gain": 1})]}, "gain", 1797480000001),
    ("a push outside the grants counts", {"audio-team": [push(7, {"gain": 1})]}, "gain", 8),
    ("a push for later releases counts", {"ops-1": [push(7, {"gain": 1}, for_s={"group": "berlin"})]}, "gain", 8),
    ("the highest epoch is ignored", {"ops-1": [push(7)], "audio-team": [push(HIGHEST, {"audio": 1})]}, "gain", 8),
    ("2^20 above 2^52 is not too far", {"ops-2": [push(2**52 + 2**20, {"gain": 1})]}, "gain", 2**52 + 2**20 + 1),
    ("an own value has the highest epoch", {"ops-1": [push(HIGHEST, {"gain": 1})]}, "gain", HIGHEST),
    ("another own value has the highest epoch", {"ops-1": [push(HIGHEST, {"gain": 1})]}, "level", 1),
]
"""What it shows, the deltas of each writer, the key of the next push of ops-1, and its epoch."""
LATER_EPOCHS: list[tuple[str, Json, int, int]] = [
    ("an epoch grows by one each second", TWO_PUSHES, 3600, 3607),
    ("the clock of a push was ahead", {"ops-1": [push(3), push(7, at=2 * NOW)]}, 3600, 3603),
    ("a fast clock raised the epoch", {"ops-1": [push(10**7, at=NOW + 10**7)]}, 3600, 2**25 + 3600),
    ("the clock of a push was in 1970", {"ops-1": [push(3), push(4, at=5)]}, 3600, 3603),
    ("the last push is 2 s in the future", {"ops-1": [push(9400, at=NOW + 10_000)]}, 9998, 9401),
    ("a lead of 15 s is dropped", {"ops-1": [push(415, at=NOW + 1000)]}, 3600, 3000),
    ("a lead of 16 s is kept", {"ops-1": [push(416, at=NOW + 1000)]}, 3600, 3016),
    ("time that a push did not count", {"ops-1": [push(2**25, at=NOW + 10**8)]}, 10**8 + 600, 10**8),
    ("a takeover kept the timestamp", {"ops-1": [push(2000, signers=["removed"])]}, 3600, 3000),
    ("the clock of the next push is behind", TWO_PUSHES, -3600, 8),
    ("the last push took others back", {"ops-1": [push(3), push(7, at=0, time=NOW, for_s=1)]}, 3600, 3607),
    ("a quiet scope counts decades", TWO_PUSHES, 10**9, 10**9 + 7),
    ("a new scope counts decades", {}, 10**9, 10**9 - 600),
    ("a long step does not pass 3 * 2^30", TWO_PUSHES, 3 * 2**30 + 601, 8),
    ("a short step passes 3 * 2^30", {"ops-1": [push(3 * 2**30)]}, 2**25, 3 * 2**30 + 2**25),
    ("above 2^32, long steps count", {"ops-1": [push(2**32 + 1)]}, 10**9, 2**32 + 1 + 10**9),
    ("above 2^52, an epoch grows by 2^19 at most", {"ops-1": [push(2**52)]}, 10**9, 2**52 + 2**19),
    ("a push does not go far beyond 2^52", {"ops-1": [push(2**52 - 1)]}, 10**9, 2**52 + 2**19),
    ("a scope begins ten minutes after the fleet", {}, 3600, 3000),
]
"""What it shows, the deltas of each writer, the seconds until the next push, and its epoch."""


def place(key: str, epoch: int, text: str, *, again: bool = False) -> Json:
    return {key: [epoch, text, again]}


def order(name: str, journals: list[tuple[str, Json]], entries: Json) -> Case:
    """Return a case in which the order of the *entries* of `r` counts."""
    return f"order: {name}", journals, {"r": entries}


ADD_B, ADD_A = push(1, {"r.b": 1}), push(2, {"r.a": 1})
FIRST_B = place("r.b", 1, "b")
WHOLE = push(1, {"r": {"b": 1, "a": 1}})
MALFORMED_PLACES = {
    "null": "null",
    "an array": '[["r.b",[1,"b",false]]]',
    "two items": '{"r.b":[1,"b"]}',
    "four items": '{"r.b":[1,"b",false,0]}',
    "a fraction": '{"r.b":[1.0,"b",false]}',
    "a negative epoch": '{"r.b":[-1,"b",false]}',
    "an epoch of 2^53": '{"r.b":[1,"b",false],"r.c":[9007199254740992,"c",false]}',
    "a number for a boolean": '{"r.b":[1,"b",0]}',
    "a byte that is not UTF-8": '{"r.b":[1,"\udcff",false]}',
    "a name that is not UTF-8": '{"r.b":[1,"b",false],"\udcff":[1,"b",false]}',
    "a repeated name with a wrong type": '{"r.b":1,"r.b":[1,"b",false]}',
}
ORDER: list[Case] = [
    order("entries come as they were added", one(ADD_B, ADD_A), {"b": 1, "a": 1}),
    order("one push adds by text", one(push(1, {"r.b": 1, "r.a.x": 1})), {"a": {"x": 1}, "b": 1}),
    order("a change without a place goes last", one(ADD_B, ADD_A, push(3, {"r.b": 2})), {"a": 1, "b": 2}),
    order("a change with a place stays", one(ADD_B, ADD_A, push(3, {"r.b": 2}, places=FIRST_B)), {"b": 2, "a": 1}),
    order("the adding push was compacted", one(ADD_A, push(3, {"r.b": 2}, places=FIRST_B)), {"b": 2, "a": 1}),
    order(
        "an encoded entry stays between those of its push",
        one(
            push(1, {"r.a.x": 1, "r.B": 1}),
            push(3, {"_entry.r._a_2Db": 2}, places=place("_entry.r._a_2Db", 1, "a-b")),
        ),
        {"B": 1, "a-b": 2, "a": {"x": 1}},
    ),
    order(
        "an unset keeps the place of the entry around it",
        one(push(1, {"r.b.x": 1}), ADD_A, push(3, {"r.b.y": 1}), push(4, None, ["r.b.x"], places=FIRST_B)),
        {"b": {"y": 1}, "a": 1},
    ),
    order("a whole dict beats a place", one(WHOLE, push(3, {"r.b": 2}, places=FIRST_B)), {"b": 2, "a": 1}),
    order(
        "an entry of a whole dict is added again",
        one(WHOLE, push(3, {"r.b": 2}, places=place("r.b", 3, "b", again=True))),
        {"a": 1, "b": 2},
    ),
    order(
        "a place for a key that the delta lacks",
        one(ADD_B, ADD_A, push(3, {"r.c": 1}, places=place("r.a", 0, "a"))),
        {"b": 1, "a": 1, "c": 1},
    ),
    order(
        "a place under a marker or an invalid key",
        one(
            ADD_A,
            push(3, {"r.b": 2, "_entry.r._c_2D": 2}, places={"_entry.r.b": [1, "", False], "r.c-": [1, "", False]}),
        ),
        {"a": 1, "b": 2, "c-": 2},
    ),
    order(
        "equal epochs without a stated place",
        one(push(2, {"r.b": 1}), ADD_A, push(3, {"r.c": 1}, places=place("r.c", 1, "c"))),
        {"c": 1, "b": 1, "a": 1},
    ),
    order(
        "a lower scope decides",
        [
            *one(ADD_B, ADD_A),
            ("ops-1", journal(push(3, {"r.a": 2}, places=place("r.a", 0, "a")), scope="stt-worker@pi-3")),
        ],
        {"b": 1, "a": 2},
    ),
    *(
        order(f"`places` has {name}", one(ADD_A, source(3, f'"set":{{"r.b":2}},"places":{text}')), {"a": 1, "b": 2})
        for name, text in MALFORMED_PLACES.items()
    ),
]

CASES = [
    *KEYS,
    *ENTRIES,
    *SCOPES,
    *TEMPORARY,
    *WRITERS,
    *SIDE_BY_SIDE,
    *UNREADABLE,
    *FIELDS,
    *LONE_SURROGATES,
    *LINES,
    *USED_UP,
    *UNUSUAL_JSON,
    *ORDER,
]

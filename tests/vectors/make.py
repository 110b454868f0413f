"""Make the test vectors again: `python -m tests.vectors.make`. docs/reference/protocol.rst describes the files.

Each case states its expected result. Keys, times and nonces are fixed, and JSON, compression and encryption are
written out here, so the files do not change with a version of zlib and do not repeat a mistake of the library.
"""

import base64
import hashlib
import json
import zlib
from collections import defaultdict
from pathlib import Path
from typing import Any

from nacl.bindings import crypto_aead_chacha20poly1305_ietf_encrypt

from tars_settings.protocol.crypto import FleetKey, Signer
from tests.vectors import since, work
from tests.vectors.compaction import compactions
from tests.vectors.scopes import CASES, EPOCHS, KNOWN_SINCE, LATE_CLOCK, LATER_EPOCHS, NOW, Json, journal, one, push

PREFIX = "system/config"
TRUST_TOPIC = f"{PREFIX}/_trust"

ROOT, NEW_ROOT, STRANGER, OPS_1, OPS_2, AUDIO_TEAM, REMOVED, _, KITCHEN = (
    Signer(bytes([number]) * 32) for number in range(1, 10)
)
FLEET_KEY = FleetKey.create(ROOT.public_key, bytes([8]) * 32)
FLEET_ID = ROOT.key_id

WRITERS = {"ops-1": OPS_1, "ops-2": OPS_2, "audio-team": AUDIO_TEAM, "kitchen": KITCHEN, "removed": REMOVED}
TRUST_BODY: Json = {
    "version": 3,
    "root": ROOT.public_key,
    "writers": [
        {"name": "ops-1", "key": OPS_1.public_key, "grants": ["*"]},
        {"name": "ops-2", "key": OPS_2.public_key, "grants": ["*"]},
        {"name": "audio-team", "key": AUDIO_TEAM.public_key, "grants": ["stt-worker.audio"]},
        {"name": "kitchen", "key": KITCHEN.public_key, "grants": ["stt-worker@pi-3"]},
    ],
    "at": NOW,
    "removed": [REMOVED.key_id],
}


def to_json(content: object) -> str:
    return json.dumps(content, ensure_ascii=False, separators=(",", ":"))


def line(purpose: str, body: Json | str, *signers: Signer, v: int = 2, fleet_id: str = FLEET_ID) -> str:
    """Sign a body, or its JSON if `json.dumps` would write it in another way."""
    text = body if isinstance(body, str) else to_json(body)
    for delta in body.get("deltas", ()) if isinstance(body, dict) else ():
        if isinstance(delta, str):
            text = text.replace(to_json(delta), delta)
    signatures = {signer.key_id: signer.sign(purpose, fleet_id, to_bytes(text)) for signer in signers}
    return f'{{"v":{v},"sigs":{to_json(signatures)},"body":{text}}}'


def to_bytes(text: str) -> bytes:
    """Return a text in UTF-8. A character such as U+DCFF stands for the byte FF, which no text in UTF-8 has."""
    return text.encode("utf-8", "surrogateescape")


def journal_topic(scope: str, writer: Signer) -> str:
    return f"{PREFIX}/{scope}/{writer.key_id}"


def uncompressed(content: bytes) -> bytes:
    """Return the zlib format of short content, without compressing it."""
    length = len(content).to_bytes(2, "little")
    inverted_length = bytes(byte ^ 255 for byte in length)
    return b"\x78\x01\x01" + length + inverted_length + content + zlib.adler32(content).to_bytes(4)


def compress(content: bytes) -> bytes:
    """Return the zlib format of long content, with only one kind of reference: to 258 bytes that came before."""
    bits, position = "110", 0
    while position < len(content):
        start = content.rfind(content[position : position + 258], max(0, position - 2**15), position + 257)
        if start < 0 or position + 258 > len(content):
            byte = content[position]
            bits += f"{byte + 48:08b}" if byte < 144 else f"{byte + 256:09b}"
            position += 1
        else:
            distance = position - start - 1
            extra_bits = max(0, distance.bit_length() - 2)
            code = distance if distance < 2 else 2 * (extra_bits + 1) + (distance >> extra_bits & 1)
            bits += f"11000101{code:05b}" + f"{distance % 2**extra_bits:0{extra_bits}b}"[::-1] * (extra_bits > 0)
            position += 258
    bits += "0000000"
    data = int(bits[::-1], 2).to_bytes((len(bits) + 7) // 8, "little")
    return b"\x78\x01" + data + zlib.adler32(content).to_bytes(4)


def encrypt(service: str, topic: str, compressed: bytes) -> bytes:
    nonce = hashlib.sha256(topic.encode() + compressed).digest()[:12]
    key = FLEET_KEY.keys_for(service)[0]
    return nonce + crypto_aead_chacha20poly1305_ietf_encrypt(compressed, topic.encode(), nonce, key)


def keys() -> Json:
    rotated = FleetKey(ROOT.public_key, "_all", (bytes([9]) * 32, bytes([8]) * 32))
    fleet_keys = {
        "a whole fleet": FLEET_KEY,
        "one service": FLEET_KEY.for_service("stt-worker"),
        "a whole fleet while its read key is replaced": rotated,
        "one service while the read key is replaced": rotated.for_service("stt-worker"),
    }
    private, whole, one_service = str(OPS_1), str(FLEET_KEY), str(FLEET_KEY.for_service("stt-worker"))
    return {
        "private_keys": [
            {"text": str(signer), "public_key": signer.public_key, "id": signer.key_id} for signer in (ROOT, OPS_1)
        ],
        "fleet_keys": [
            {
                "name": name,
                "text": str(fleet_key),
                "root": fleet_key.root,
                "fleet_id": fleet_key.fleet_id,
                "message_keys": {
                    service: [key.hex() for key in fleet_key.keys_for(service)]
                    for service in ("_all", "stt-worker", "tts-worker")
                },
            }
            for name, fleet_key in fleet_keys.items()
        ],
        "invalid_private_keys": ["", private[:-1], private + "A", private.replace("private", "public"), whole],
        "invalid_fleet_keys": [
            "",
            whole[:-1],
            whole.replace("_all", "stt-worker"),
            one_service.replace("stt-worker", "_all"),
            one_service.replace("stt-worker", "Stt Worker"),
            f"{whole},{one_service}",
            f"{whole},{FleetKey.create(NEW_ROOT.public_key, bytes([8]) * 32)}",
            private,
        ],
    }


def messages() -> Json:
    topic, text = journal_topic("stt-worker", OPS_1), '{"any":"ein schöner Text"}'
    plain = uncompressed(text.encode())
    compressed = bytes.fromhex("789c4b4c4ac48000500a079f")  # zlib.compress(b"ab" * 10)
    good = encrypt("stt-worker", topic, plain)
    one_instance, everything = journal_topic("stt-worker@pi-3", OPS_1), journal_topic("_all", OPS_1)
    cases: list[tuple[str, str, bytes, str | None]] = [
        ("a message of a service", topic, good, text),
        ("an instance uses the key of its service", one_instance, encrypt("stt-worker", one_instance, plain), text),
        ("the scope _all has its own key", everything, encrypt("_all", everything, plain), text),
        ("trust documents use the key of _all", TRUST_TOPIC, encrypt("_all", TRUST_TOPIC, plain), text),
        ("compressed content", topic, encrypt("stt-worker", topic, compressed), "ab" * 10),
        ("an empty payload", topic, b"", None),
        ("shorter than a nonce", topic, good[:11], None),
        ("the last byte is missing", topic, good[:-1], None),
        ("one bit is damaged", topic, good[:20] + bytes([good[20] ^ 1]) + good[21:], None),
        ("copied from another topic", journal_topic("stt-worker", OPS_2), good, None),
        ("encrypted with the key of _all", topic, encrypt("_all", topic, plain), None),
        ("not in the zlib format", topic, encrypt("stt-worker", topic, text.encode()), None),
        ("the compressed content is cut off", topic, encrypt("stt-worker", topic, compressed[:-5]), None),
        ("bytes after the compressed content", topic, encrypt("stt-worker", topic, compressed + b"more"), "ab" * 10),
        ("1,000,009 bytes of content", topic, encrypt("stt-worker", topic, compress(bytes(1_000_009))), None),
    ]
    return {
        "fleet_key": str(FLEET_KEY),
        "cases": [
            {"name": name, "topic": topic, "payload": base64.b64encode(payload).decode(), "content": content}
            for name, topic, payload, content in cases
        ],
    }


def trust_document(version: int, *signers: Signer, v: int = 2, fleet_id: str = FLEET_ID, **fields: object) -> str:
    return line("trust", TRUST_BODY | {"version": version} | fields, *signers, v=v, fleet_id=fleet_id)


def trust_documents() -> list[Json]:
    first, second, fifth = (trust_document(version, ROOT) for version in (1, 2, 5))
    lower, higher = sorted((trust_document(2, ROOT, reason=reason) for reason in "ab"), key=line_id)
    new_root = trust_document(3, ROOT, NEW_ROOT, root=NEW_ROOT.public_key)
    fourth = trust_document(4, NEW_ROOT, root=NEW_ROOT.public_key)
    again = trust_document(3, NEW_ROOT, root=NEW_ROOT.public_key, reason="again")
    extended = trust_document(1, ROOT, colour="red")
    not_utf8 = trust_document(1, ROOT, colour="\udcff")
    ops_1, ops_2, *_ = TRUST_BODY["writers"]
    same_name, same_key = [ops_1, ops_1 | {"key": OPS_2.public_key}], [ops_1, ops_1 | {"name": "ops-2"}]
    without_grants = {name: value for name, value in ops_2.items() if name != "grants"}
    second_by_two = trust_document(2, ROOT, OPS_1)
    unknown_grants = trust_document(1, ROOT, writers=[ops_1 | {"grants": ["~canary"]}, ops_2 | {"grants": []}])
    removes = trust_document(1, ROOT, writers=[ops_1], removed=[OPS_2.key_id])
    returns = trust_document(2, ROOT, writers=[ops_1, ops_2], removed=[])
    # The messages are in the order of their arrival; each is a list of lines. The last column is the line in force.
    cases: list[tuple[str, list[list[str]], str | None]] = [
        ("the root signed it", [[first]], first),
        ("a stranger signed it", [[trust_document(1, STRANGER)]], None),
        ("the root signed it for another fleet", [[trust_document(1, ROOT, fleet_id=NEW_ROOT.key_id)]], None),
        ("the root signed it as a journal", [[line("journal", TRUST_BODY, ROOT)]], None),
        ("it was changed after it had been signed", [[first.replace("ops-2", "ops-3")]], None),
        ("it has an unknown field", [[extended]], extended),
        ("the higher version counts", [[first], [second], [first]], second),
        ("the higher id counts if the versions are equal", [[lower], [higher], [lower]], higher),
        ("the new root did not sign", [[first], [trust_document(2, ROOT, root=NEW_ROOT.public_key)]], first),
        ("both roots signed", [[second], [new_root]], new_root),
        ("one message has the whole chain, in any order", [[fourth, new_root]], fourth),
        ("a replaced root cannot change anything", [[new_root], [fifth]], new_root),
        ("a change of the root replaces higher versions of the old root", [[fifth], [new_root]], new_root),
        ("the new root signed a version that is not higher", [[new_root, again]], new_root),
        ("it lists a removed key", [[trust_document(1, ROOT, removed=[OPS_1.key_id])]], None),
        ("two writers have one name", [[trust_document(1, ROOT, writers=same_name)]], None),
        ("two writers have one key", [[trust_document(1, ROOT, writers=same_key)]], None),
        ("a name is invalid", [[trust_document(1, ROOT, writers=[ops_1 | {"name": "Ops 1"}])]], None),
        ("v is 3", [[first], [trust_document(2, ROOT, v=3)]], first),
        ("a writer signed it, too", [[first], [second_by_two]], second_by_two),
        ("grants are unknown or missing", [[unknown_grants]], unknown_grants),
        ("a grant is not a text", [[first], [trust_document(2, ROOT, writers=[ops_1 | {"grants": [1]}])]], first),
        ("it lists a writer that a former document removed", [[removes], [returns]], returns),
        ("`at` is missing", [[line("trust", {k: v for k, v in TRUST_BODY.items() if k != "at"}, ROOT)]], None),
        ("`reason` is null", [[trust_document(1, ROOT, reason=None)]], None),
        ("`old_read_keys` is a text", [[trust_document(1, ROOT, old_read_keys="none")]], None),
        ("a writer has no grants", [[trust_document(1, ROOT, writers=[ops_1, without_grants])]], None),
        (
            "`reason` has half of an emoji",
            [[line("trust", to_json(TRUST_BODY).replace("{", r'{"reason":"\ud83d",', 1), ROOT)]],
            None,
        ),
        ("`reason` has a byte that is not UTF-8", [[line("trust", TRUST_BODY | {"reason": "\udcff"}, ROOT)]], None),
        ("32 lines are read", [[""] * 31 + [first]], first),
        ("line 33 is not read", [[""] * 32 + [first]], None),
        ("an unknown field has a byte that is not UTF-8", [[not_utf8]], not_utf8),
    ]
    # A member knows that these roots followed the first one (T7).
    third_root = trust_document(4, NEW_ROOT, STRANGER, root=STRANGER.public_key)
    known_roots: list[tuple[str, list[Signer], list[list[str]], str | None]] = [
        ("a known root has not come yet", [NEW_ROOT], [[second]], None),
        ("a known root has come", [NEW_ROOT], [[second], [new_root]], new_root),
        ("another root has come", [STRANGER], [[second], [new_root]], None),
        ("two known roots, and one has come", [NEW_ROOT, STRANGER], [[new_root]], None),
        ("two known roots in their order", [NEW_ROOT, STRANGER], [[new_root, third_root]], third_root),
        ("two known roots in another order", [STRANGER, NEW_ROOT], [[new_root, third_root]], None),
        ("a root after the known one", [NEW_ROOT], [[new_root, third_root]], third_root),
    ]
    return [
        {"name": name, "later_roots": later, "messages": arriving, "in_force": in_force and line_id(in_force)}
        for name, later, arriving, in_force in [
            *((name, [], *case) for name, *case in cases),
            *((name, [root.key_id for root in roots], *case) for name, roots, *case in known_roots),
        ]
    ]


def line_id(text: str) -> str:
    return hashlib.sha512(to_bytes(text.partition(',"body":')[2][:-1])).hexdigest()[:32]


def journal_lines() -> list[Json]:
    body = journal(push(1, {"vad_threshold": 0.5}))
    good = line("journal", body, OPS_1)
    topic, signature = journal_topic("stt-worker", OPS_1), json.loads(good)["sigs"][OPS_1.key_id]
    nested: Any = 1
    for _ in range(59):
        nested = [nested]
    deepest, too_deep = (line("journal", journal(push(1, {"a": value})), OPS_1) for value in (nested, [nested]))
    head, source = good[:-1].split(',"body":')
    cases = [
        ("the writer signed it", topic, good, True),
        ("it has blanks between names and values", topic, good.replace('"v":2', '"v" : 2 '), True),
        ("it ends with a carriage return", topic, good + "\r", True),
        ("it begins with the body", topic, f'{{"body":{source},{head[1:]}}}', True),
        ("it has one more field", topic, f'{{"colour":"red",{good[1:]}', True),
        ("`trust` is missing", topic, line("journal", without(body, "trust"), OPS_1), False),
        ("`complete_since` is missing", topic, line("journal", without(body, "complete_since"), OPS_1), False),
        ("`complete_since` is null", topic, line("journal", body | {"complete_since": None}, OPS_1), False),
        ("`trust` has a point", topic, line("journal", body | {"trust": 3.0}, OPS_1), False),
        (
            "`deltas` is null before it is a list",
            topic,
            line("journal", f'{{"deltas":null,{to_json(body)[1:]}', OPS_1),
            False,
        ),
        ("others signed it too", topic, line("journal", body, STRANGER, OPS_1), True),
        ("it has an unknown field", topic, line("journal", body | {"colour": "red"}, OPS_1), True),
        ("arrays and objects are nested 64 levels deep", topic, deepest, True),
        ("arrays and objects are nested 65 levels deep", topic, too_deep, False),
        ("its signature has capitals", topic, good.replace(signature, signature.upper()), True),
        ("the id of its key has capitals", topic, good.replace(OPS_1.key_id, OPS_1.key_id.upper()), False),
        ("it begins with a byte-order mark", topic, "\ufeff" + good, False),
        ("a stranger signed it", topic, line("journal", body, STRANGER), False),
        ("another writer signed it", topic, line("journal", body, OPS_2), False),
        ("the trust document does not list the writer", journal_topic("stt-worker", REMOVED), good, False),
        ("its topic belongs to another writer", journal_topic("stt-worker", OPS_2), good, False),
        ("its topic belongs to another scope", journal_topic("stt-worker@pi-3", OPS_1), good, False),
        ("the writer signed it for another fleet", topic, line("journal", body, OPS_1, fleet_id=OPS_1.key_id), False),
        ("the writer signed it as a trust document", topic, line("trust", body, OPS_1), False),
        ("it was changed after it had been signed", topic, good.replace("0.5", "0.6"), False),
        ("it was written again, with a blank", topic, good.replace(":0.5", ": 0.5"), False),
        ("the signature is too large by the order of the group", topic, signed_otherwise(body, is_weak=False), False),
        ("OpenSSL accepts the signature, libsodium does not", topic, signed_otherwise(body, is_weak=True), False),
        ("a field is missing", topic, line("journal", {"scope": "stt-worker", "trust": 3}, OPS_1), False),
        ("v is 1", topic, line("journal", body, OPS_1, v=1), False),
        ("v is 3", topic, line("journal", body, OPS_1, v=3), False),
        ("`entries` overflows a double", topic, line("journal", f'{{"entries":1e400,{to_json(body)[1:]}', OPS_1), True),
    ]
    return [{"name": name, "topic": topic, "line": text, "valid": valid} for name, topic, text, valid in cases]


def without(body: Json, name: str) -> Json:
    return {other: value for other, value in body.items() if other != name}


def signing() -> list[Json]:
    """Return bodies with the lines that the library writes for them."""
    body = to_json(journal(push(1, {"vad_threshold": 0.5})))
    return [
        {
            "name": purpose,
            "private_key": str(OPS_1),
            "fleet_id": FLEET_ID,
            "body": body,
            "line": line(purpose, json.loads(body), OPS_1),
        }
        for purpose in ("journal", "trust", "ask")
    ]


def signed_otherwise(body: Json, *, is_weak: bool) -> str:
    """Return a journal of ops-1 with a signature that must not count, although its equation holds.

    The first half of the weak one is the neutral point. The second half of the other one is larger than it may be.
    """
    order = 2**252 + 27742317777372353535851937790883648493
    good = line("journal", body, OPS_1)
    signature = json.loads(good)["sigs"][OPS_1.key_id]
    point, scalar = bytes.fromhex(signature[:64]), int.from_bytes(bytes.fromhex(signature[64:]), "little") + order
    if is_weak:
        point = (1).to_bytes(32, "little")
        content = f"tars2 journal {FLEET_ID} {OPS_1.key_id} {to_json(body)}".encode()
        private = int.from_bytes(hashlib.sha512(bytes([4]) * 32).digest()[:32], "little") & (2**254 - 8) | 2**254
        hashed = hashlib.sha512(point + bytes.fromhex(OPS_1.public_key) + content).digest()
        scalar = int.from_bytes(hashed, "little") * private % order
    return good.replace(signature, (point + scalar.to_bytes(32, "little")).hex())


def whole_scopes() -> Json:
    cases = []
    late = [(name, one(*LATE_CLOCK), settings, known_s) for name, known_s, settings in KNOWN_SINCE]
    for name, journals, settings, known_s in [*((*case, 0) for case in CASES), *late]:
        lines = defaultdict(list)
        for writer, body in journals:
            signer = WRITERS[writer]
            text = line("journal", body, signer, v=body.get("v", 2)) if body else ""
            lines[journal_topic(body.get("scope", "stt-worker"), signer)].append(text)
        cases.append(
            {
                "name": name,
                "known_at": NOW - known_s,
                "journals": [
                    {"writer": writer, "scope": body["scope"], "deltas": [*map(show, body["deltas"])]}
                    for writer, body in journals
                    if body
                ],
                "messages": {topic: messages_of(topic, lines[topic]) for topic in lines},
                "settings": settings,
            }
        )
    return {
        "fleet_key": str(FLEET_KEY),
        "prefix": PREFIX,
        "service": "stt-worker",
        "instance": "pi-3",
        "groups": ["berlin", "pi-3", "alpha"],
        "now": NOW,
        "trust": message(TRUST_TOPIC, [line("trust", TRUST_BODY, ROOT)]),
        "cases": cases,
    }


def show(delta: Json | str) -> Json | str:
    return to_bytes(delta).decode("utf-8", "replace") if isinstance(delta, str) else delta


def next_epochs() -> Json:
    cases = []
    now = [(name, deltas, key, 0, epoch) for name, deltas, key, epoch in EPOCHS]
    later = [(name, deltas, "gain", seconds, epoch) for name, deltas, seconds, epoch in LATER_EPOCHS]
    for name, deltas, key, seconds, epoch in [*now, *later]:
        topics = {writer: journal_topic("stt-worker", WRITERS[writer]) for writer in deltas}
        lines = {writer: line("journal", journal(*deltas[writer]), WRITERS[writer]) for writer in deltas}
        messages = {topics[writer]: message(topics[writer], [lines[writer]]) for writer in deltas}
        push_at = NOW + seconds
        cases.append({"name": name, "deltas": deltas, "messages": messages, "key": key, "now": push_at, "epoch": epoch})
    return {"cases": cases}


def forget_marks() -> Json:
    old, new, attic = "0123456789abcdef", "fedcba9876543210", ["stt-worker@attic"]
    mark, status = f"{PREFIX}/stt-worker/_status/_forgotten", f"{PREFIX}/stt-worker/_status/attic"
    other_mark = f"{PREFIX}/tts-worker/_status/_forgotten"
    known = {"stt-worker": old}
    cases: list[tuple[str, dict[str, str], dict[str, str], list[str]]] = [
        ("the worker has a status", {}, {status: message(status, ['{"state":"offline"}'])}, []),
        ("there has never been a mark", {}, {}, attic),
        ("the mark is unchanged", known, {mark: message(mark, [old])}, attic),
        ("the mark was lost too", known, {}, attic),
        ("the first mark has appeared", {}, {mark: message(mark, [new])}, []),
        ("the mark has changed", known, {mark: message(mark, [new])}, []),
        ("the mark has other content than hex digits", known, {mark: message(mark, ["{}"])}, []),
        ("the mark has no content", known, {mark: message(mark, [""])}, attic),
        ("another service has a new mark", known, {other_mark: message(other_mark, [new])}, attic),
        ("the mark was copied from another topic", known, {mark: message(status, [new])}, attic),
    ]
    return {
        "fleet_key": str(FLEET_KEY),
        "prefix": PREFIX,
        "cases": [
            {"name": name, "recorded": {"workers": attic, "marks": marks}, "messages": retained, "vanished": vanished}
            for name, marks, retained, vanished in cases
        ],
    }


def messages_of(topic: str, lines: list[str]) -> str | list[str]:
    """Return the payload with these lines, or one for each of them if the content were too large."""
    fits = sum(map(len, lines)) < 1_000_000
    return message(topic, lines) if fits else [message(topic, [line]) for line in lines]


def message(topic: str, lines: list[str]) -> str:
    """Return a payload in Base64."""
    service = "_all" if topic == TRUST_TOPIC else topic.removeprefix(f"{PREFIX}/").partition("/")[0].partition("@")[0]
    content = to_bytes("\n".join(lines))
    compressed = uncompressed(content) if len(content) < 2**16 else compress(content)
    return base64.b64encode(encrypt(service, topic, compressed)).decode()


def manifests() -> Json:
    """Return what the worker of `scopes.json` misses, given the manifests and journals that it has received (L4)."""

    def name(scope: str, writer: Signer) -> str:
        return f"{scope}/{writer.key_id}"

    def on_topic(service: str, topic: str, *lines: str) -> Json:
        payload = encrypt(service, topic, uncompressed(to_bytes("\n".join(lines))))
        return {topic: base64.b64encode(payload).decode()}

    def manifest(writer: Signer, *lines: str) -> Json:
        return on_topic("_all", f"{PREFIX}/_all/_manifest/{writer.key_id}", *lines)

    def listing(*names: object, signer: Signer = OPS_1, purpose: str = "manifest") -> str:
        return line(purpose, {"journals": names}, signer)

    first, second = name("stt-worker", OPS_1), name("stt-worker", OPS_2)
    body = {"scope": "stt-worker", "trust": 3, "complete_since": 0, "deltas": [push(1, {"a": 1})]}
    present = on_topic("stt-worker", f"{PREFIX}/{first}", line("journal", body, OPS_1))
    cases: list[tuple[str, Json, list[str]]] = [
        ("no manifest", {}, []),
        ("a listed journal is absent", manifest(OPS_1, listing(first)), [first]),
        ("a listed journal is present", manifest(OPS_1, listing(first)) | present, []),
        ("another writer's journal is absent", manifest(OPS_1, listing(first, second)) | present, [second]),
        ("a journal of another service", manifest(OPS_1, listing(name("other", OPS_1))), []),
        ("a journal of a removed writer", manifest(OPS_1, listing(name("stt-worker", REMOVED))), []),
        ("a journal without a grant", manifest(OPS_1, listing(name("stt-worker", KITCHEN))), []),
        ("the longer of two manifests", manifest(OPS_1, listing(first, "other"), listing(second)), [first]),
        ("a manifest by another signer", manifest(OPS_1, listing(first, signer=OPS_2)), []),
        ("a manifest without a grant for _all", manifest(KITCHEN, listing(first, signer=KITCHEN)), []),
        ("a signature for another purpose", manifest(OPS_1, listing(first, purpose="journal")), []),
        ("an item of the wrong type", manifest(OPS_1, listing(first, 1)), []),
    ]
    return {"cases": [{"name": title, "messages": messages, "missing": missing} for title, messages, missing in cases]}


def make() -> dict[str, str]:
    """Return the content of all files."""
    signed = {
        "first_root": ROOT.public_key,
        "trust_documents": trust_documents(),
        "trust": line("trust", TRUST_BODY, ROOT),
        "journals": journal_lines(),
        "signing": signing(),
    }
    files = {
        "keys": keys(),
        "messages": messages(),
        "signed": signed,
        "scopes": whole_scopes(),
        "manifests": manifests(),
        "epochs": next_epochs(),
        "compaction": compactions(),
        "marks": forget_marks(),
        "since": {"epochs": since.epochs(), "revisions": since.revisions()},
        "work": {"responses": work.responses(), "stages": work.stages()},
    }
    texts = {f"{name}.json": readable(data) + "\n" for name, data in files.items()}
    # JSON can name the characters that stand for single bytes, although UTF-8 has none of them.
    return {name: text.encode("utf-8", "backslashreplace").decode() for name, text in texts.items()}


def readable(content: object, margin: str = "") -> str:
    """Return JSON in which short objects and lists are on one line."""
    text = json.dumps(content, ensure_ascii=False)
    if len(text) < 120 or not isinstance(content, dict | list):
        return text
    inner = margin + "  "
    if isinstance(content, dict):
        items = [f"{json.dumps(key)}: {readable(value, inner)}" for key, value in content.items()]
    else:
        items = [readable(value, inner) for value in content]
    brackets = "{}" if isinstance(content, dict) else "[]"
    return f"{brackets[0]}\n{inner}" + f",\n{inner}".join(items) + f"\n{margin}{brackets[1]}"


if __name__ == "__main__":
    for name, text in make().items():
        (Path(__file__).parent / name).write_text(text, "utf-8")

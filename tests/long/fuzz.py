"""Hostile input for everything that comes from outside: `python -m tests.long.fuzz`.

Texts are changed at random. Most of them are then signed and encrypted properly, as a hostile writer or worker could do
it. Only documented errors may be raised, and no input may take long or need much memory.
"""

import argparse
import random
import re
import resource
import sys
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from random import Random

import msgspec

from tars_settings.errors import ConfigurationError, PushError
from tars_settings.protocol.crypto import Cipher, FleetKey, Signer, encrypt
from tars_settings.protocol.events import (
    CatchUpRequested,
    Connected,
    Disconnected,
    Event,
    Now,
    Publish,
    PublishDenied,
    Received,
    Save,
    ScopesAdded,
    Subscribe,
    Subscribed,
    TakenBack,
    TimerElapsed,
    Written,
)
from tars_settings.protocol.gossip.peer import Peer
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import Period, merge
from tars_settings.protocol.names import Topics
from tars_settings.protocol.signed_lines import VERSION, parse_lines, sign_line
from tars_settings.protocol.status import Status, encode_status, parse_status
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.writing.epochs import next_epoch
from tars_settings.protocol.writing.journal_writer import sign_journal
from tars_settings.schema.model import describe, parse_schema
from tests.vectors.make import (
    AUDIO_TEAM,
    FLEET_KEY,
    NOW,
    OPS_1,
    OPS_2,
    PREFIX,
    ROOT,
    STRANGER,
    TRUST_BODY,
    to_bytes,
    to_json,
)
from tests.vectors.scopes import CASES

MAX_CPU_S = 3.0
MAX_MEMORY_BYTES = 2 * 2**30

TOPICS = Topics(PREFIX)
SCOPES = ("_all", "stt-worker", "stt-worker@pi-3")
JOURNALS = [to_bytes(to_json(body)) for _, journals, _ in CASES for _, body in journals]
TRUST = to_json(TRUST_BODY).encode()
STATUS = encode_status(Status("ready", NOW, 3, ("0" * 32,), problems=("a", "b"), schemas=("c",), release="2.0"))

GAIN = b'{"type":"number","default":1,"minimum":0,"maximum":9,"unit":"dB","description":"Volume"}'
AUDIO = b'{"properties":{"gain":' + GAIN + b',"codec":{"anyOf":[{"enum":["opus","flac"]},{"type":"null"}]}}}'
SCHEMA = (
    b'{"properties":{"audio":' + AUDIO + b',"words":{"type":"array","items":{"type":"string"}}},"required":["audio"]}'
)

TOKEN = re.compile(rb'"(?:[^"\\]|\\.)*"|[^"\[\]{}:,]+|.', re.DOTALL)
HOSTILE_TOKENS = [
    *(b"", b"0", b"-1", b"1.0", b"1e400", b"NaN", b"-Infinity", b"9007199254740992", b"9" * 4000, b"9" * 5000),
    *(b"null", b"true", b"{}", b"[]", b'""', b'"*"', b'"_all"', b'"a.b.c"', b'"__class__"', b'"\\u0000\\n"', b"\n"),
    *(b'"\\ud800"', b'"\xff"', b'"' + b"a" * 10_000 + b'"', b'{"a":1,"a":2}', b'"' + b"a." * 63 + b'a"'),
    *(b"[" * levels + b"]" * levels for levels in (50, 400, 2000)),
    *(b'{"a":' * levels + b"1" + b"}" * levels for levels in (50, 400, 2000)),
]


def change_json(rng: Random, text: bytes) -> bytes:
    """Replace, remove, repeat or move a few tokens."""
    tokens = TOKEN.findall(text)
    for _ in range(rng.choice([0, 0, 0, 1, 1, 2, 5])):
        position = rng.randrange(len(tokens))
        tokens[position] = rng.choice([b"", tokens[position] * 2, rng.choice(tokens), rng.choice(HOSTILE_TOKENS)])
    return b"".join(tokens)


def change_bytes(rng: Random, data: bytes) -> bytes:
    """Replace, remove or insert a few bytes."""
    start = rng.randint(0, len(data))
    return data[:start] + rng.randbytes(rng.randint(0, 3)) + data[start + rng.randint(0, 3) :]


def message(rng: Random) -> tuple[str, bytes]:
    """Return a topic and a payload: sometimes garbage, mostly something that was signed."""
    if rng.random() < 0.1:
        topic, purpose, signer, texts = TOPICS.trust, "trust", ROOT, [TRUST]
    else:
        signer, purpose, texts = rng.choice([OPS_1, OPS_2, AUDIO_TEAM, STRANGER]), "journal", JOURNALS
        topic = TOPICS.journal(rng.choice(SCOPES), signer.key_id)
    bodies = [change_json(rng, rng.choice(texts)) for _ in range(rng.choice([1, 1, 2, 5, 20]))]
    lines = [sign_line(purpose, FLEET_KEY.fleet_id, body, [signer]).text for body in bodies]
    if rng.random() < 0.1:
        lines[0] = change_json(rng, lines[0])
    payload = encrypt(FLEET_KEY.keys_for(TOPICS.service(topic))[0], topic, b"\n".join(lines))
    if rng.random() < 0.1:
        payload = change_bytes(rng, payload)
    if rng.random() < 0.1:
        topic = change_bytes(rng, topic.encode()).decode(errors="replace")
    return topic, payload


GOOD_TRUST = {
    TOPICS.trust: encrypt(
        FLEET_KEY.keys_for("_all")[0], TOPICS.trust, sign_line("trust", FLEET_KEY.fleet_id, TRUST, [ROOT]).text
    )
}


def keys(rng: Random) -> None:
    """Texts that somebody copied into a variable or a file."""
    for parse, key in (
        (Signer.parse, OPS_1),
        (FleetKey.parse, FLEET_KEY),
        (FleetKey.parse, FLEET_KEY.for_service("a")),
    ):
        text = change_bytes(rng, str(key).encode()).decode(errors=rng.choice(["replace", "surrogateescape"]))
        try:
            parsed = parse(text)
        except ConfigurationError:
            continue
        assert str(parse(str(parsed))) == str(parsed)


def status(rng: Random) -> None:
    """What a worker claims about itself."""
    parsed = parse_status(change_json(rng, STATUS))
    assert parsed is None or parse_status(encode_status(parsed)) == parsed


def schema(rng: Random) -> None:
    """The settings that a worker claims to have."""
    msgspec.json.encode(describe(parse_schema(change_json(rng, SCHEMA))))


def check_replication(messages: list[tuple[str, bytes]]) -> JournalStore:
    """Give two stores the messages in opposite orders, check that they agree, and return one of them."""
    journal_store, other = JournalStore(FLEET_KEY, TOPICS, SCOPES), JournalStore(FLEET_KEY, TOPICS, SCOPES)
    for topic, payload in messages * 2:
        journal_store.add(topic, payload)
    for topic, payload in messages[::-1] * 2:
        other.add(topic, payload)
    for topic in (TOPICS.trust, *journal_store.journal_topics()):
        ids = {line.id for line in journal_store.lines(topic)}
        assert ids == {line.id for line in other.lines(topic)}, "the order of arrival matters"
        read_ids = other.add(topic, journal_store.payload(topic))
        # A changed envelope can say `"v":22`. Peers relay such a line, but need not report it as read (M5).
        required_ids = {line.id for line in journal_store.lines(topic) if line.version == VERSION}
        assert required_ids <= read_ids <= ids, "a peer does not read what another one wrote"
    return journal_store


def store(rng: Random) -> None:
    """Messages from the broker or from the disk, and everything that is computed from them."""
    journal_store = check_replication([*GOOD_TRUST.items(), *(message(rng) for _ in range(8))])
    journal_store.missing_trust()
    ended = {Period(a.scope, a.at, a.for_s) for a in journal_store.assignments(SCOPES) if rng.random() < 0.5}
    msgspec.json.encode(merge(journal_store.assignments(SCOPES, ended)))
    epoch = next_epoch(journal_store.journals("stt-worker"))
    with suppress(PushError):
        sign_journal(journal_store, "stt-worker", OPS_1, [Delta(epoch, NOW, values={"audio.gain": 1})])


def peer(rng: Random) -> None:
    """Everything that can happen to a peer, in any order, while its clocks do what they like."""
    member, now = Peer(FLEET_KEY, TOPICS, SCOPES, rng), Now(0, NOW)
    member.load(dict(message(rng) for _ in range(5)) | GOOD_TRUST, now)
    subscriptions: list[tuple[str, ...]] = [()]
    for _ in range(30):
        for effect in member.handle(_event(rng, subscriptions), now):
            match effect:
                case Subscribe(topics):
                    subscriptions.append(topics)
                case Publish() | Save():
                    pass
        now = Now(now.s + rng.choice([0, 0.1, 3, 1000]), now.unix_s + rng.choice([0, 3, 1000, -(10**6), 10**12]))
        member.problems(now)
        assert member.next_timer_s >= now.s or member.handle(TimerElapsed(), now) is not None
    merge(member.assignments(SCOPES))


def _event(rng: Random, subscriptions: list[tuple[str, ...]]) -> Event:
    topic, payload = message(rng)
    lines = parse_lines(Cipher(FLEET_KEY, TOPICS).decrypt(topic, payload) or b"")
    return rng.choice(
        [
            *(Received(topic, payload, retained) for retained in (True, True, True, False)),
            *(Subscribed(rng.choice(subscriptions)) for _ in range(4)),
            Connected(),
            Disconnected(),
            Written(topic, tuple(lines)),
            TakenBack(topic, payload),
            PublishDenied(topic, "no"),
            ScopesAdded(("stt-worker@pi-4",), {topic: payload}),
            CatchUpRequested(),
            TimerElapsed(),
        ]
    )


TARGETS: dict[str, Callable[[Random], None]] = {
    "keys": keys,
    "status": status,
    "schema": schema,
    "store": store,
    "peer": peer,
}


def run(target: str, seed: int) -> None:
    """Run one input. Raises what the tested code raises, and AssertionError if it takes too long."""
    started_s = time.process_time()
    TARGETS[target](Random(seed))
    seconds = time.process_time() - started_s
    assert seconds < MAX_CPU_S, f"{seconds:.1f} s of CPU time"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.long.fuzz", description=__doc__)
    parser.add_argument("--seconds", type=float, default=300)
    parser.add_argument("--target", choices=TARGETS, help="test only this")
    parser.add_argument("--seed", type=int, help="repeat one input")
    arguments = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_AS, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))
    targets = [arguments.target] if arguments.target else list(TARGETS)
    if arguments.seed is not None:
        for target in targets:
            run(target, arguments.seed)
        return 0
    end_s, first, failures = time.monotonic() + arguments.seconds, random.randrange(10**9), 0
    for seed in count(first):
        if time.monotonic() > end_s or failures >= 10:
            break
        for target in targets:
            try:
                run(target, seed)
            except Exception as error:
                failures += 1
                last = traceback.extract_tb(error.__traceback__)[-1]
                print(f"{type(error).__name__}: {error!s:.200} ({last.filename}:{last.lineno})")
                print(f"    python -m tests.long.fuzz --target {target} --seed {seed}", flush=True)
    print(f"{(seed - first) * len(targets)} inputs, {failures} failed")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())

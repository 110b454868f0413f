"""Questions to a worker: what does it use, and what would it use after a push? (PROTOCOL section 13).

The broker stores neither questions nor answers. Listed writers sign questions, and only the process that asked can read
the answer: nobody else in the fleet knows the values of a worker's environment.
"""

import zlib
from collections.abc import Callable
from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct, field
from msgspec.structs import replace

from tars_settings.limits import MAX_CONTENT_BYTES, MAX_JOURNAL_BYTES
from tars_settings.protocol.crypto import ReplyKey, Signer, seal
from tars_settings.protocol.lines import parse_json, parse_lines, sign_line
from tars_settings.protocol.names import from_journal_key, is_key, to_journal_key
from tars_settings.protocol.status import Refusal
from tars_settings.protocol.trust import Trust, Writer

PURPOSE = "ask"
"""A question can contain a push. Nobody can publish that one, because its signature is for another purpose (M3)."""


class Query(Struct, frozen=True, omit_defaults=True):
    """What an operator asks one worker process."""

    to: str
    """The worker, such as `stt-worker@pi-3~2`."""
    id: str
    address: Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]
    """The mailbox for the answer."""
    keys: tuple[str, ...] = ()
    """The settings to explain. Without any, all of them."""
    scope: str = ""
    """Where the following changes would be pushed."""
    values: dict[str, Any] = field(name="set", default_factory=dict)
    removed: tuple[str, ...] = field(name="unset", default=())


class InUse(Struct, frozen=True, omit_defaults=True):
    """A setting as a worker uses it. Secrets are masked."""

    key: str
    value: Any
    source: str
    """Where the value comes from, such as `environment: STT_GAIN`."""
    hides: tuple[str, ...] = ()
    """The weaker sources that also have a value, the strongest first."""


class Answer(Struct, frozen=True, omit_defaults=True):
    """What a worker answers."""

    id: str
    settings: tuple[InUse, ...] = ()
    refused: tuple[Refusal, ...] = ()
    """The changes that the worker would refuse, and why."""
    hidden: tuple[str, ...] = ()
    """Those that its environment would override. It has not validated them."""


def sign_query(question: Query, fleet_id: str, signer: Signer) -> bytes:
    """Return the content of a question's message."""
    return sign_line(PURPOSE, fleet_id, msgspec.json.encode(_with_keys(question, to_journal_key)), [signer]).text


def parse_query(content: bytes, trust: Trust) -> tuple[Query, Writer] | None:
    """Return a question and who asks, or None if no listed writer has signed it."""
    for line in parse_lines(content)[:1]:
        for writer in trust.writers.values():
            if writer.id in line.signatures and line.signed_by([writer.key], PURPOSE, trust.fleet_id):
                question = parse_json(line.body, Query)
                keys = (*question.keys, *question.values, *question.removed) if question else ()
                if question and all(map(is_key, keys)):
                    return _with_keys(question, from_journal_key), writer
                return None
    return None


def _with_keys(question: Query, change: Callable[[str], str]) -> Query:
    keys, removed = tuple(map(change, question.keys)), tuple(map(change, question.removed))
    values = {change(key): value for key, value in question.values.items()}
    return replace(question, keys=keys, values=values, removed=removed)


def seal_answer(answer: Answer, address: str) -> bytes:
    """Return the content of an answer's message, with as many settings as fit in."""
    while len(content := zlib.compress(msgspec.json.encode(answer))) > MAX_JOURNAL_BYTES and answer.settings:
        answer = replace(answer, settings=answer.settings[: len(answer.settings) // 2])
    return seal(address, content)


def open_answer(content: bytes, mailbox: ReplyKey) -> Answer | None:
    """Return the answer in a message, or None for any other message."""
    try:
        text = zlib.decompressobj().decompress(mailbox.open(content), MAX_CONTENT_BYTES)
    except zlib.error:
        return None
    return parse_json(text, Answer)

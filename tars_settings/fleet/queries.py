"""Querying running workers for their effective values, and pre-flight validation of a push."""

import json
import re
import secrets
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum, auto
from functools import reduce
from itertools import chain, islice, zip_longest
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.errors import ObjectionError
from tars_settings.fleet.observer import Observer
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.mask import MASK
from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.query import Answer, Query, sign_query

MAX_ASKED = 8
"""The maximum number of workers to query. In a larger fleet, the first ones serve as a sample."""
CHECK_TIMEOUT_S = 10.0
"""How long the pre-deployment check waits for a response. A busy worker should not fail a CI job."""


class Source(Enum):
    """Where a value in a response comes from."""

    FLEET = auto()
    DEFAULT = auto()
    LOCAL = auto()
    """The worker's environment, files or arguments, or any source that is not recognized."""


def parse_source(text: str) -> Source:
    """Parse `InUse.source`, which is sent as a string such as `fleet, push 3 to ...` or `environment: STT_GAIN`."""
    if text.startswith("fleet, "):
        return Source.FLEET
    return Source.DEFAULT if text == "default" else Source.LOCAL


def format_source(text: str) -> str:
    """Return `InUse.source`, or an item of `InUse.hides`, for display. On the wire, a revision is called a push."""
    return re.sub(r"(^| from )fleet, push (\d+) to ", r"\1fleet, revision \2 of ", text, count=1)


def ask(
    observer: Observer, signer: Signer, workers: Iterable[Worker], *, timeout_s: float | None = None, **fields: Any
) -> dict[str, Answer]:
    """Query workers, and return their responses by name. Workers that miss the timeout are omitted.

    *timeout_s* defaults to the runtime's query timeout, and *fields* are passed to `Query`. Responses are unsigned,
    like reports, so anyone with the fleet key can forge them. Known secrets are masked again here, because a worker's
    class may predate their declaration.
    """
    store = observer.store
    start_s = time.monotonic()
    with observer.client.signal.lock:
        unresponsive = set(observer.unresponsive.values())
        can_answer = (w for w in workers if w.is_online and w.status.answers and w not in unresponsive)
        asked = {secrets.token_hex(8): worker for worker in islice(can_answer, MAX_ASKED)}
        observer.answers |= dict.fromkeys(asked)
    for id_, worker in asked.items():
        message = Query(worker.name, id_, observer.reply_key.address, **fields)
        topic = store.topics.question(worker.service, worker.process)
        content = store.cipher.encrypt(topic, sign_query(message, store.trust.fleet_id, signer))
        observer.client.publish(topic, content, retain=False)

    def is_done() -> bool:
        left = {worker.name for worker in observer.left_since(start_s)}
        return all(observer.answers[id_] or worker.name in left for id_, worker in asked.items())

    observer.client.signal.wait(is_done, observer.client.runtime.query_timeout_s if timeout_s is None else timeout_s)
    with observer.client.signal.lock:
        answers = {worker: answer for id_, worker in asked.items() if (answer := observer.answers.pop(id_))}
        observer.unresponsive |= {id_: worker for id_, worker in asked.items() if worker not in answers}
    snapshot = observer.snapshot()
    return {worker.name: mask_answer(answer, snapshot.report(worker.service)) for worker, answer in answers.items()}


def ask_local_inputs(
    observer: Observer, signer: Signer, workers: Sequence[Worker], variables: Iterable[str]
) -> dict[str, Answer]:
    """Query all *workers* for their local values, and for which of *variables* they have. Return the responses by name.

    Workers before version 0.5.0 respond with their effective values instead.
    """
    online, names = [worker for worker in workers if worker.is_online], tuple(variables)
    answers: dict[str, Answer] = {}
    for start in range(0, len(online), MAX_ASKED):
        answers |= ask(observer, signer, online[start : start + MAX_ASKED], timeout_s=CHECK_TIMEOUT_S, variables=names)
    return answers


def preflight(observer: Observer, signer: Signer, scope: str, values: Mapping[str, Any], unset: Iterable[str]) -> None:
    """Raise ObjectionError if a worker rejects a push, or disconnects while validating it. A timeout is no error.

    A value can crash a worker, so workers are queried one at a time until one objects. Workers that differ in schema,
    groups or journals go first. Similar workers follow, because a worker does not validate a value that its environment
    overrides.
    """
    report, end_s = observer.snapshot().report(scope), time.monotonic() + observer.client.runtime.query_timeout_s
    kinds: defaultdict[object, list[Worker]] = defaultdict(list)
    for worker in report.find_workers(values):
        kinds[worker.status.schemas, worker.status.groups, worker.status.journals].append(worker)
    in_turn = filter(None, chain.from_iterable(zip_longest(*kinds.values())))  # Round-robin over the kinds.
    hidden = [str(values[key]) for key, shown in report.mask(values).items() if shown == MASK]
    removed = tuple(unset)
    for worker in islice(in_turn, MAX_ASKED):
        start_s = time.monotonic()
        if start_s >= end_s:
            break
        answers = ask(
            observer, signer, [worker], timeout_s=end_s - start_s, scope=scope, values=values, removed=removed
        )
        if not answers and any(other.name == worker.name for other in observer.left_since(start_s)):
            raise ObjectionError(f"{worker.name} went offline or restarted while validating the new values")
        if reasons := [f"{r.key or 'the push'}: {r.message}" for answer in answers.values() for r in answer.refused]:
            # An older class may declare a secret as `str`, and its validator may quote the value.
            reason = reduce(lambda text, secret: text.replace(secret, MASK), filter(None, hidden), "; ".join(reasons))
            raise ObjectionError(f"{worker.name} would reject {reason}")


def mask_answer(answer: Answer, report: ScopeSchema) -> Answer:
    """Return a response with the service's secrets masked."""
    if answer.local:
        secret = report.secret_keys(it.key for it in answer.local if it.value != "")
        answer = replace(
            answer, local=tuple(replace(it, value=UNSET) if it.key in secret else it for it in answer.local)
        )
    return _map_values(answer, lambda key, value, _: report.mask({key: value})[key])


def mask_local_strings(answer: Answer) -> Answer:
    """Return a response in which strings from a worker's local sources, such as its environment, are masked."""
    return _map_values(answer, lambda _, value, source: _mask_strings(value) if source is Source.LOCAL else value)


def _mask_strings(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _mask_strings(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return list(map(_mask_strings, value))
    return MASK if isinstance(value, str) else value


def _map_values(answer: Answer, change: Callable[[str, Any, Source], Any]) -> Answer:
    """Return a response with every value replaced by `change(key, value, source)`."""

    def change_hidden(key: str, text: str) -> str:  # For example, `"sesame" from environment: PASSWORD`
        try:
            value, end = json.JSONDecoder().raw_decode(text)
        except (ValueError, RecursionError):  # Any fleet member can forge a response.
            return MASK
        return json.dumps(change(key, value, parse_source(text[end:].removeprefix(" from ")))) + text[end:]

    settings = (
        replace(
            s,
            value=change(s.key, s.value, parse_source(s.source)),
            hides=tuple(change_hidden(s.key, text) for text in s.hides),
        )
        for s in answer.settings
    )
    return replace(answer, settings=tuple(settings))

"""Asking workers what they use, or would use after a push."""

import json
import secrets
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from functools import reduce
from itertools import chain, islice, zip_longest
from typing import Any

from msgspec.structs import replace

from tars_settings.fleet.observer import Observer
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.mask import MASK
from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.query import Answer, Query, sign_query

MAX_ASKED = 8
"""If there are more workers, the first ones speak for all."""


def ask(
    observer: Observer, signer: Signer, workers: Iterable[Worker], *, timeout_s: float | None = None, **question: Any
) -> dict[str, Answer]:
    """Return the answers of some workers by their names. Those that do not answer in time, or in a second, are missing.

    The other arguments are fields of Question. Answers are not signed: like the reports of workers, they help people,
    and whoever has the fleet key can invent them. What the fleet knows to be secret is masked again, because the class
    of a worker can be older.
    """
    store = observer.store
    start_s = time.monotonic()
    with observer.client.signal.lock:
        silent = set(observer.silent.values())
        can_answer = (w for w in workers if w.is_online and w.status.answers and w not in silent)
        asked = {secrets.token_hex(8): worker for worker in islice(can_answer, MAX_ASKED)}
        observer.answers |= dict.fromkeys(asked)
    for id_, worker in asked.items():
        message = Query(worker.name, id_, observer.mailbox.address, **question)
        topic = store.topics.question(worker.service, worker.process)
        content = store.cipher.encrypt(topic, sign_query(message, store.trust.fleet_id, signer))
        observer.client.publish(topic, content, retain=False)

    def is_over() -> bool:
        left = {worker.name for worker in observer.left_since(start_s)}
        return all(observer.answers[id_] or worker.name in left for id_, worker in asked.items())

    observer.client.signal.wait(is_over, observer.client.runtime.query_timeout_s if timeout_s is None else timeout_s)
    with observer.client.signal.lock:
        answers = {worker: answer for id_, worker in asked.items() if (answer := observer.answers.pop(id_))}
        observer.silent |= {id_: worker for id_, worker in asked.items() if worker not in answers}
    snapshot = observer.snapshot()
    return {worker.name: mask_answer(answer, snapshot.report(worker.service)) for worker, answer in answers.items()}


def preflight(observer: Observer, signer: Signer, scope: str, values: Mapping[str, Any], **push: Any) -> str:
    """Return which worker would refuse a push, and why. The text is empty if none objects within a second.

    Values can end a program. So the workers try them one after the other, until one objects. The first ones have
    different programs, or different values of the fleet. Others follow, because a worker does not validate what its
    environment overrides.
    """
    report, end_s = observer.snapshot().report(scope), time.monotonic() + observer.client.runtime.query_timeout_s
    kinds: defaultdict[object, list[Worker]] = defaultdict(list)
    for worker in report.find_workers(values):
        kinds[worker.status.schemas, worker.status.groups, worker.status.journals].append(worker)
    in_turn = filter(None, chain.from_iterable(zip_longest(*kinds.values())))  # the first ones of all kinds, and so on
    hidden = [str(values[key]) for key, shown in report.mask(values).items() if shown == MASK]
    for worker in islice(in_turn, MAX_ASKED):
        start_s = time.monotonic()
        if start_s >= end_s:
            break
        answers = ask(observer, signer, [worker], timeout_s=end_s - start_s, scope=scope, values=values, **push)
        if not answers and any(other.name == worker.name for other in observer.left_since(start_s)):
            return f"{worker.name} went offline or restarted while it tried the new values"
        if reasons := [f"{r.key or 'the push'}: {r.message}" for answer in answers.values() for r in answer.refused]:
            # An older class calls a secret a `str`, and its validator can quote the value.
            reason = reduce(lambda text, secret: text.replace(secret, MASK), filter(None, hidden), "; ".join(reasons))
            return f"{worker.name} would refuse {reason}"
    return ""


def mask_answer(answer: Answer, report: ScopeSchema) -> Answer:
    """Return an answer with asterisks in place of the secrets of a service."""
    return _change_values(answer, lambda key, value, _: report.mask({key: value})[key])


def hide_environment(answer: Answer) -> Answer:
    """Return an answer without the texts that come from the worker itself, for example from its environment."""
    return _change_values(
        answer, lambda _, value, source: value if source.startswith(("fleet, ", "default")) else _mask_texts(value)
    )


def _mask_texts(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _mask_texts(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return list(map(_mask_texts, value))
    return MASK if isinstance(value, str) else value


def _change_values(answer: Answer, change: Callable[[str, Any, str], Any]) -> Answer:
    """Return an answer with other values. *change* gets a key, a value and its source."""

    def change_hidden(key: str, text: str) -> str:  # such as `"sesame" from environment: PASSWORD`
        try:
            value, end = json.JSONDecoder().raw_decode(text)
        except (ValueError, RecursionError):  # Any member of the fleet can invent answers.
            return MASK
        return json.dumps(change(key, value, text[end:].removeprefix(" from "))) + text[end:]

    settings = (
        replace(s, value=change(s.key, s.value, s.source), hides=tuple(change_hidden(s.key, text) for text in s.hides))
        for s in answer.settings
    )
    return replace(answer, settings=tuple(settings))

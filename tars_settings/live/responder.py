"""Responding to operators' queries: a worker's effective values, and pre-flight validation of a push."""

import json
import threading
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any

from tars_settings.config import FleetConfig
from tars_settings.connection.client import Client
from tars_settings.limits import MAX_STATUS_ITEMS
from tars_settings.live.binding import Binding, log_error
from tars_settings.live.local_inputs import list_local_inputs
from tars_settings.protocol.events import Received
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import overlap
from tars_settings.protocol.query import Answer, InUse, Query, parse_query, seal_answer
from tars_settings.protocol.status import Refusal
from tars_settings.protocol.trust import Writer
from tars_settings.protocol.writing.epochs import order_of
from tars_settings.schema.model import describe, parse_schema
from tars_settings.settings.explain import Origin, build_explanation, format_origin
from tars_settings.settings.model import Settings
from tars_settings.settings.redact import Redactor, to_json_data
from tars_settings.settings.validation.aliases import field_key
from tars_settings.settings.validation.snapshot import Snapshot

MAX_ANSWERED = 10_000
"""How many query IDs a process remembers, so that it responds to each query only once."""


class Responder:
    """Responds to the queries for one worker process in a background thread."""

    def __init__(self) -> None:
        self.pending: list[Received] = []
        self.thread: threading.Thread | None = None
        """The most recent responder thread. Pushes do not wait for it, because validators can be slow."""
        self._is_busy = False
        self._answered: deque[str] = deque(maxlen=MAX_ANSWERED)

    def answer(self, client: Client, worker: str, bindings: Sequence[Binding[Any]], config: FleetConfig) -> None:
        """Start a thread that responds to all pending queries, unless one is still running."""
        if self._is_busy or not self.pending:
            return
        messages, self.pending = self.pending, []

        def answer_all() -> None:
            for message in messages:
                try:
                    self._answer(message, client, worker, bindings, config)
                except Exception:  # User types can raise anything.
                    log_error(f"{worker} failed to respond to an operator's query: please report this error", bindings)
            self._is_busy = False
            client.wake()  # More queries may have arrived.

        self.thread, self._is_busy = threading.Thread(target=answer_all, name="tars-settings-answer", daemon=True), True
        try:
            self.thread.start()
        except RuntimeError:  # No thread could be started. Operators can retry.
            self._is_busy = False

    def _answer(
        self,
        message: Received,
        client: Client,
        worker: str,
        bindings: Sequence[Binding[Any]],
        config: FleetConfig,
    ) -> None:
        """Respond to one query. A query that an attacker replays is ignored."""
        store = client.peer.store
        found = parse_query(store.cipher.decrypt(message.topic, message.payload) or b"", store.trust)
        if not found or found[0].to != worker or found[0].id in self._answered:
            return
        query, writer = found
        self._answered.append(query.id)
        service = store.topics.service(message.topic)
        if answer := _build_answer(query, writer, bindings, config.scopes_of(service)):
            topic = store.topics.answer(service, query.address)
            client.publish(topic, store.cipher.encrypt(topic, seal_answer(answer, query.address)), retain=False)


def _build_answer(
    query: Query, writer: Writer, bindings: Iterable[Binding[Any]], scopes: Sequence[str]
) -> Answer | None:
    """Return the effective values, or the outcome of validating the push in the query. Has no side effects.

    The response covers only settings that the operator may change for this worker. Returns None if the operator is not
    permitted to make the push.
    """
    changes = (*query.values, *query.removed)
    if query.variables is not None and not changes:
        local = list_local_inputs(bindings, query.variables, lambda key: any(writer.may_set(s, key) for s in scopes))
        return Answer(query.id, local=local)
    if changes and not (query.scope in scopes and writer.may_set(query.scope, *changes)):
        return None
    settings: list[InUse] = []
    refused: list[Refusal] = []
    hidden: list[str] = []
    for binding in bindings:
        if not (current := binding.snapshot):
            continue
        if changes:
            snapshot, epoch = _dry_run(binding, current, query, writer, scopes)
            refused += [it for it in snapshot.refused if (it.scope, it.epoch) == (query.scope, epoch)]
            hidden += [key for key in snapshot.hidden if any(overlap(key, change) for change in changes)]
        else:
            keys = query.keys or [info.key for info in describe(parse_schema(binding.load_schema()))]
            allowed = [key for key in keys if any(writer.may_set(scope, key) for scope in scopes)]
            settings += _explain_all(binding.instance or current.settings, allowed, with_hidden=bool(query.keys))
    return Answer(query.id, tuple(settings), tuple(refused[:MAX_STATUS_ITEMS]), tuple(hidden))


def _dry_run(
    binding: Binding[Any], current: Snapshot[Any], query: Query, writer: Writer, scopes: Sequence[str]
) -> tuple[Snapshot[Any], int]:
    """Return the snapshot that the push in a query would produce, and the epoch assumed for that push."""
    assignments = list(binding.get_assignments(current.assignments))
    epoch = 1 + max((other.epoch for other in assignments if other.scope == query.scope), default=0)
    # Order the simulated push last, whatever the timestamps of the other pushes are.
    now = int(binding.runtime.clock.time())
    at, values = max([now, *(order_of(a.at, a.order) // 1000 + 1 for a in assignments)]), query.values
    pushed = [
        Assignment(query.scope, key, values.get(key), epoch, writer.id, writer.name, at, is_unset=key not in values)
        for key in sorted((*values, *query.removed))
    ]
    assignments = sorted([*assignments, *pushed], key=lambda assignment: scopes.index(assignment.scope))
    return binding.dry_run(assignments, current), epoch


def _explain_all(settings: Settings, keys: Iterable[str], *, with_hidden: bool) -> Iterable[InUse]:
    redactor = Redactor.for_settings(settings)
    for key in keys:
        own_key = field_key(type(settings), key)
        try:
            explanation = build_explanation(settings, own_key, redactor)
        except KeyError:  # The key belongs to another class.
            continue
        in_use, *hidden = map(to_json_data, (explanation.value, *(origin.value for origin in explanation.hidden)))
        source, *others = [_encode_origin(origin) for origin in explanation.origins] or ["unknown"]
        hides = tuple(f"{json.dumps(value)} from {other}" for value, other in zip(hidden, others, strict=True))
        yield InUse(key, in_use, source, hides if with_hidden else ())


def _encode_origin(origin: Origin) -> str:
    """Return `InUse.source`. It appears in `--json` output, so it keeps the wording that every version sends."""
    return format_origin(origin, f"push {origin.epoch} to {origin.place}")

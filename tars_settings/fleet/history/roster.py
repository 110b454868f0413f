"""The memory of an operator's computer for facts that other members could remove or change on the broker."""

from collections.abc import Iterable
from contextlib import suppress

import msgspec
from msgspec import Struct

from tars_settings.errors import StorageError
from tars_settings.limits import MAX_CONTENT_BYTES
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.lines import parse_json
from tars_settings.protocol.trust import Writer
from tars_settings.storage.replica import Replica

MAX_WORKERS = 5_000
"""Any member of the fleet can invent workers."""


class _Content(Struct):
    writers: dict[str, Writer] = {}
    """All writers that were ever listed, by id."""
    secret_keys: dict[str, set[str]] = {}
    """What 0.3.0 remembers here. Since then, each push signs which values are secret."""
    workers: set[str] = set()
    """The scopes of single workers, such as `stt-worker@kitchen`, that were ever online and not forgotten."""


class Roster:
    """A file of its own, because earlier releases take a changed `operator.db` for a damaged one.

    It is encrypted like a message on *topic*. If it cannot be read or written, this host remembers less.
    """

    def __init__(self, replica: Replica, topic: str) -> None:
        self._replica = replica
        self._topic = topic
        self._payload = b""
        self._content = _Content()

    def load(self, cipher: Cipher, writers: Iterable[Writer], workers: Iterable[str]) -> None:
        """Read the file, and remember the present writers and workers."""
        self._cipher = cipher
        self._read()
        self._content.writers |= {writer.id: writer for writer in writers}
        known = self._content.workers
        known.update(sorted({*workers} - known)[: MAX_WORKERS - len(known)])
        self._save()

    def writers(self, ids: Iterable[str]) -> list[Writer]:
        """Return the writers with these ids, as far as they are known."""
        return [self._content.writers[writer_id] for writer_id in ids if writer_id in self._content.writers]

    def missing_workers(self, present: Iterable[str]) -> list[str]:
        """Return the workers that are known and not present."""
        return sorted(self._content.workers.difference(present))

    def forget_workers(self, present: Iterable[str]) -> None:
        """Forget all workers that are not present."""
        self._read()  # Since the start of this process, others can have added writers.
        self._content.workers.intersection_update(present)
        self._save()

    def _read(self) -> None:
        self._payload = self._replica.load().get(self._topic, b"")
        content = self._cipher.decrypt(self._topic, self._payload)
        self._content = (parse_json(content, _Content) if content else None) or _Content()

    def _save(self) -> None:
        content = msgspec.json.encode(self._content, order="deterministic")
        payload = self._cipher.encrypt(self._topic, content)
        if payload != self._payload and len(content) <= MAX_CONTENT_BYTES:
            self._payload = payload
            with suppress(StorageError):
                self._replica.save({self._topic: payload})

"""A fleet whose messages are on the disk of this host only."""

from pathlib import Path
from typing import Any

import msgspec

from tars_settings.config import FleetConfig
from tars_settings.protocol.crypto import FleetKey, Signer
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.names import Topics
from tars_settings.protocol.signed_lines import join_lines, sign_line
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import TrustDocument, Writer
from tars_settings.protocol.writing.epochs import next_epoch
from tars_settings.protocol.writing.journal_writer import sign_journal
from tars_settings.settings.stored_values import open_replica

START_UNIX_S = 1_767_323_045  # 2026-01-02 03:04:05 UTC


class StoredFleet:
    """A root key, the writer `ops-1` that may set everything, and the replica of a worker named `pi-3`."""

    def __init__(self, state_dir: Path) -> None:
        root, self.writer = Signer(b"r" * 32), Signer(b"w" * 32)
        self.key = FleetKey.create(root.public_key, b"k" * 32)
        self.config = FleetConfig(None, self.key, None, "pi-3", state_dir, "system/config")
        self.environment = {
            "TARS_SETTINGS_FLEET_KEY": str(self.key),
            "TARS_SETTINGS_INSTANCE": "pi-3",
            "TARS_SETTINGS_STATE_DIR": str(state_dir),
        }
        self.replica = open_replica(self.config)
        document = TrustDocument(1, root.public_key, (Writer("ops-1", self.writer.public_key, ("*",)),), START_UNIX_S)
        self._trust = sign_line("trust", self.key.fleet_id, msgspec.json.encode(document), [root])

    def push(
        self, scope: str, values: dict[str, Any], unset: tuple[str, ...] = (), reason: str = "", for_s: int = 0
    ) -> int:
        """Store a push as if a worker had received it, and return its epoch."""
        store = JournalStore(self.key, Topics("system/config"), [scope])
        store.add(store.topics.trust, store.cipher.encrypt(store.topics.trust, join_lines([self._trust])))
        store.load(self.replica.load())
        epoch = next_epoch(store.journals(scope))
        delta = Delta(epoch, START_UNIX_S + epoch, "ann", reason, values, unset, for_s)
        topic = store.topics.journal(scope, self.writer.key_id)
        store.add(topic, store.cipher.encrypt(topic, sign_journal(store, scope, self.writer, [delta]).text))
        self.replica.save({name: store.payload(name) for name in (store.topics.trust, topic)})
        return epoch

"""The keys of a fleet: who may write, and who can read (PROTOCOL sections 2, 3 and 10)."""

import dataclasses
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import date
from pathlib import Path

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.config import PREFIX, FleetConfig
from tars_settings.errors import BrokerError, ConfigurationError, PushError, StorageError
from tars_settings.fleet.credentials import (
    ENVIRONMENT_FILE,
    ROOT_KEY_FILE,
    load_root_key,
    load_writer_key,
    save_operator_config,
)
from tars_settings.fleet.history.roster import Roster
from tars_settings.fleet.observer import MAX_NAMES, Observer
from tars_settings.fleet.push.pending import write_journal
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.crypto import Cipher, FleetKey, Signer
from tars_settings.protocol.epochs import last_epoch
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.journal_writer import REVISION_KEY, check_grants
from tars_settings.protocol.lines import join_lines, sign_line
from tars_settings.protocol.merge import Assignment, effective
from tars_settings.protocol.names import ALL, is_name
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.takeover import take_over
from tars_settings.protocol.trust import FREE_VERSIONS, TrustDocument, Writer, encode_document, is_grant
from tars_settings.storage.private_files import read_private_file, replace_file, write_private_file
from tars_settings.text import list_names

TIMEOUT_S = 15.0
NEXT_FLEET_KEY_FILE = "next-fleet.key"
"""Exists while the read key is being replaced."""


class Keys:
    """The keys of a fleet. All members can read the list of writers. Changing it needs the root key."""

    def __init__(self, observer: Observer, config: FleetConfig, record: Roster) -> None:
        self.problems: tuple[str, ...] = ()
        """What the removal of a writer can still change, one sentence for each writer."""
        self._client = observer.client
        self._observer = observer
        self._config = config
        self._record = record
        self._next_fleet_key_path = config.state_dir / NEXT_FLEET_KEY_FILE

    @property
    def writers(self) -> Sequence[Writer]:
        """All writers, and what they may set."""
        return self._document.writers

    @property
    def other_writers(self) -> Sequence[Writer]:
        """All writers except this operator."""
        own_key = self._config.writer_key
        return [writer for writer in self.writers if not (own_key and writer.id == own_key.key_id)]

    def create(self) -> str:
        """Return the public key with which this operator wants to write. The private key stays on this host.

        The present key is used if there is one and the fleet has not removed it.
        """
        signer = self._config.writer_key
        if signer is None or signer.key_id in self._document.removed:
            signer = Signer(os.urandom(32))
            self._config = dataclasses.replace(self._config, writer_key=signer)
            save_operator_config(self._config)
        return signer.public_key

    def add(self, name: str, public_key: str, grants: Sequence[str] = ("*",)) -> None:
        """Let a writer set what the grants include: `*`, a scope like `stt-worker`, or `stt-worker.audio`.

        If a writer has this name and this key already, the grants are replaced. The settings stay as they are.
        Raises PushError if an argument is not valid, or if the name or the key is in use or was removed before.
        """
        if not is_name(name):
            raise PushError(f"{name!r} is not a valid name: use a-z, 0-9, _ and -, beginning with a letter")
        if not re.fullmatch("[0-9a-f]{64}", public_key):
            raise PushError("this is not a public key: `tars-settings keys new` prints it, 64 digits and letters a-f")
        for grant in grants:
            if not is_grant(grant):
                raise PushError(f"{grant!r} is not a valid grant: write *, a service, service@name or service.key")
        document, writer = self._document, Writer(name, public_key, tuple(grants))
        former = document.writer(writer.id)
        if former and former.name == name:
            self._take_over(self._find(name), writer.grants)
        elif name in {other.name for other in document.writers}:
            raise PushError(f"there is a writer {name} already, with another key: choose another name")
        elif former or writer.id in document.removed:
            raise PushError("this key is in use, or it was removed: create a new one with `tars-settings keys new`")
        others = (other for other in document.writers if other != former)
        self._publish(replace(document, writers=(*others, writer)), f"add {name}")

    def remove(self, name: str) -> None:
        """Remove a writer who leaves. The settings stay as they are: your journals take over the values (X1)."""
        writer = self._find(name)
        self._take_over(writer, remaining_grants=())
        self._remove(writer, f"remove {name}")

    def missing_workers(self) -> list[str]:
        """Return the workers that have not been online since the broker lost their last reports.

        They can have pushes that nobody else has. After the removal of their writer, these do not count any more.
        """
        return self._record.missing_workers(self._observer.snapshot().worker_scopes())

    def find_lost(self, name: str, since: date | None = None) -> list[Assignment]:
        """Return the values that would no longer apply after `revoke`. This changes nothing."""
        writer, store, lost = self._find(name), self._store, []
        for scope in sorted(store.scopes):
            former = self._find_former(writer, scope, since)
            kept = {(delta.epoch, key): delta.values.get(key) for delta in former for key in delta.keys}
            lost += [
                assignment
                for assignment in effective(store.assignments([scope]))
                if assignment.writer_id == writer.id
                if kept.get((assignment.epoch, assignment.key), UNSET) != assignment.value
            ]
        return lost

    def revoke(self, name: str, since: date | None = None) -> list[Assignment]:
        """Remove a writer at once, because the key was stolen. Return the values that no longer apply (X2).

        Look at them before you push them again: the thief may have set them. With *since*, the day of the theft, the
        values stay in force that this host knew before that day: your journals take them over (J6). The times in the
        pushes have no meaning, because the thief chose them.
        """
        writer, lost = self._find(name), self.find_lost(name, since)
        former = {scope: self._find_former(writer, scope, since) for scope in self._store.scopes}
        last_epochs = {scope: last_epoch(self._store.journals(scope)) for scope in former}
        self._remove(writer, f"revoke {name}")
        for scope, deltas in former.items():
            if deltas:
                write_journal(self._observer, load_writer_key(self._config), scope, deltas)
        self._client.catch_up(TIMEOUT_S)  # Otherwise the next journal would not contain these deltas.
        for scope, epoch in last_epochs.items():
            self._keep_number(scope, epoch)
        self._client.catch_up(TIMEOUT_S)
        return lost

    def rotate_root(self) -> Path:
        """Replace the root key, and return the file with the new one. The old key cannot change anything again (T2)."""
        path = self._config.state_dir / ROOT_KEY_FILE
        new_path = path.with_name(f"new-{ROOT_KEY_FILE}")
        if not new_path.exists():  # Otherwise an earlier attempt may have published this key (T3).
            write_private_file(new_path, f"{Signer(os.urandom(32))}\n".encode())  # A lost root key cannot be replaced.
        new_key = Signer.parse(read_private_file(new_path).decode())
        if new_key.public_key != self._store.trust.root:
            self._publish(replace(self._document, root=new_key.public_key), "new root key", new_key)
        assert self._config.fleet_key
        fleet_key = replace(self._config.fleet_key, later_roots=self._store.trust.root_ids)
        self._config = dataclasses.replace(self._config, fleet_key=fleet_key)
        save_operator_config(self._config)
        return replace_file(new_path, path)

    @property
    def root_id(self) -> str:
        """The ids of all root keys after the first one.

        If members know them, a thief of an earlier root key cannot mislead them (T7).
        """
        return ",".join(self._store.trust.root_ids)

    def rotate_read(self) -> FleetKey:
        """Begin to replace the key that decrypts messages. Return the fleet key for all members: it has both keys (M2).

        When all members use it, call `finish_read_rotation`. Until then, this returns the same key again. Raises
        PushError while workers still have only the key before the last replacement.
        """
        next_key = self._load_next_fleet_key()
        if next_key is None:
            assert self._config.fleet_key
            if self._config.fleet_key.service != ALL:
                raise ConfigurationError(
                    f"this needs the key of the whole fleet, and {PREFIX}FLEET_KEY is for one service"
                )
            if len(self._config.fleet_key.read_keys) > 1 and (workers := self.workers_without_next_key()):
                file, names = self._config.state_dir / ENVIRONMENT_FILE, ", ".join(w.name for w in workers[:MAX_NAMES])
                raise PushError(
                    f"the fleet key was replaced, and {names} cannot read new pushes: set {PREFIX}FLEET_KEY there as "
                    f"in {file}. To replace the key once more, first remove the old one, after the comma, there"
                )
            fleet_key = self._config.fleet_key.with_last(self._store.trust.old_read_keys)
            read_keys = (os.urandom(32), fleet_key.read_keys[0])
            next_key = replace(self._config.fleet_key, read_keys=read_keys)
            write_private_file(self._next_fleet_key_path, str(next_key).encode())
        # The first key encrypts. That is the old one until all members have both.
        fleet_key = replace(next_key, read_keys=next_key.read_keys[::-1])
        save_operator_config(dataclasses.replace(self._config, fleet_key=fleet_key))
        return fleet_key

    def workers_without_next_key(self) -> list[Worker]:
        """Return the workers that do not have the newest read key, or do not report it: see `finish_read_rotation`."""
        newest_key = self._load_next_fleet_key() or self._config.fleet_key
        next_id = newest_key.read_key_ids[0] if newest_key else ""
        return [worker for worker in self._observer.snapshot().workers() if next_id not in worker.status.read_keys]

    def finish_read_rotation(self) -> FleetKey:
        """Encrypt everything with the new key. Return the fleet key with which all members write with it, too.

        It still contains the old key, so that each member can read its own disk. Members that have both keys change to
        the new one by themselves, if the root key is on this host to sign the change (T8). Earlier releases change when
        they are restarted with the returned key.
        """
        next_key = self._load_next_fleet_key()
        if next_key is None:
            raise PushError("there is no new key yet: begin with `tars-settings keys rotate read`")
        assert self._config.fleet_key
        if next_key.read_keys[0] not in self._config.fleet_key.read_keys:
            raise ConfigurationError(
                f"{PREFIX}FLEET_KEY does not have the new key: `tars-settings keys rotate read` prints it"
            )
        with suppress(ConfigurationError, PushError):  # Without the root key, members follow when they are restarted.
            old_keys = dict.fromkeys((*self._store.trust.old_read_keys, *next_key.read_key_ids[1:]))
            self._publish(replace(self._document, old_read_keys=tuple(old_keys)), "new fleet key")
        store = self._store
        cipher = Cipher(next_key, store.topics)
        for topic in (store.topics.trust, *store.journal_topics()):
            if lines := store.lines(topic):
                self._client.publish(topic, cipher.encrypt(topic, join_lines(lines)))
        self._client.catch_up(TIMEOUT_S)
        save_operator_config(dataclasses.replace(self._config, fleet_key=next_key))
        self._next_fleet_key_path.unlink()
        return next_key

    def is_old_key_signed(self, fleet_key: FleetKey) -> bool:
        """Return whether the list of writers says that all read keys after the first one were replaced (T8)."""
        return set(fleet_key.read_key_ids[1:]).issubset(self._store.trust.old_read_keys)

    def _load_next_fleet_key(self) -> FleetKey | None:
        path = self._next_fleet_key_path
        if not path.exists():
            return None
        assert self._config.fleet_key
        fleet_key = FleetKey.parse(read_private_file(path).decode())
        return replace(fleet_key, later_roots=self._config.fleet_key.later_roots)

    @property
    def _store(self) -> JournalStore:
        return self._observer.store

    @property
    def _document(self) -> TrustDocument:
        document = self._store.trust.document
        if document is None:
            raise BrokerError("this broker has no fleet that your fleet key belongs to: run `tars-settings init`")
        return document

    def _find(self, name: str) -> Writer:
        """Return a writer to change or remove. Raises PushError if the writer does not exist or is this operator."""
        writer = next((writer for writer in self.writers if name in (writer.name, writer.id)), None)
        if writer is None:
            raise PushError(f"there is no writer {name}. The fleet has: {', '.join(w.name for w in self.writers)}")
        if writer not in self.other_writers:
            raise PushError(
                "this is your own key. Another writer can change or remove it. To replace it yourself, delete "
                f"{PREFIX}WRITER_KEY from {self._config.state_dir / ENVIRONMENT_FILE}, and type "
                "`tars-settings keys new`"
            )
        return writer

    def _take_over(self, writer: Writer, remaining_grants: tuple[str, ...]) -> None:
        """Add what a writer has set to your own journals, except what the remaining grants still allow (X1)."""
        self._load_root_key()  # Without it, the grants cannot change, so neither may the journals.
        store, remaining, topics = self._store, replace(writer, grants=remaining_grants), []
        own_id = self._config.writer_key.key_id if self._config.writer_key else ""
        for scope in store.scopes:
            taken = take_over(store, scope, writer, remaining, own_id, int(self._client.runtime.clock.time()))
            if taken.deltas:
                signer = load_writer_key(self._config)
                write_journal(self._observer, signer, scope, (), taken)
                topics.append(store.topics.journal(scope, signer.key_id))
        self._client.catch_up(TIMEOUT_S)
        if not self._client.signal.wait(lambda: all(map(self._client.peer.is_stored, topics)), TIMEOUT_S):
            raise BrokerError(f"nothing was changed, because the broker does not keep the values of {writer.name}")

    def _find_former(self, writer: Writer, scope: str, since: date | None) -> list[Delta]:
        """Return the deltas of a writer that this host had when a day began, as far as it knows."""
        topic = self._store.topics.journal(scope, writer.id)
        past = self._client.past(topic) if since and self._store.lines(topic) else []
        if since is None or not any(day <= since.isoformat() for day, _ in past):
            return []
        store = self._store.copy()
        for day, payload in past:
            if day >= since.isoformat():
                store.reset(topic, payload)
        journals = [journal for journal in store.journals(scope) if journal.writer_id == writer.id]
        deltas = [delta for journal in journals for delta in journal.deltas]
        return [delta for delta in deltas if writer.may_set(scope, *delta.keys)]

    def _keep_number(self, scope: str, epoch: int) -> None:
        """Let the next push to a scope have a higher number than a lost one, if this operator may push there."""
        if last_epoch(self._store.journals(scope)) < epoch:
            with suppress(ConfigurationError, PushError):
                signer = load_writer_key(self._config)
                check_grants(self._store, scope, signer, [REVISION_KEY])
                write_journal(self._observer, signer, scope, [Delta(epoch, 0)])

    def _remove(self, writer: Writer, reason: str) -> None:
        store, document = self._store, self._document
        if missing := self.missing_workers():
            self.problems += (
                f"values of {writer.name} that only {list_names(missing, MAX_NAMES)} had do not apply any more: "
                "look at the settings there when these workers are online again",
            )
        # The history still needs them, and the client saves only journals that count.
        with suppress(StorageError):
            self._client.save_now(store.topics.journal(scope, writer.id) for scope in store.scopes)
        writers = tuple(other for other in document.writers if other != writer)
        self._publish(replace(document, writers=writers, removed=(*document.removed, writer.id)), reason)

    def _load_root_key(self) -> Signer:
        """Return the key that signs the list of writers. Raises ConfigurationError or PushError without it."""
        root_key = load_root_key(self._config)
        if root_key.public_key != self._store.trust.root:
            raise PushError("this is not the fleet's root key, or it was replaced")
        if self._store.trust.later_lines:
            raise PushError("a newer release of tars-settings has changed the list of writers: upgrade this one first")
        return root_key

    def _publish(self, document: TrustDocument, reason: str, *new_root: Signer) -> None:
        """Sign the next version of the trust document, and wait until it is in force."""
        store, root_key = self._store, self._load_root_key()
        # A thief of the root key cannot use up all versions (T2).
        former_version = store.trust.root_since if new_root and document.version > FREE_VERSIONS else document.version
        version, at = former_version + 1, int(self._client.runtime.clock.time())
        old_read_keys = document.old_read_keys or store.trust.old_read_keys  # Earlier releases leave them out.
        document = replace(
            document, version=version, at=at, reason=reason, old_read_keys=old_read_keys, since=document.began_at
        )
        assert store.trust.newest_line
        body = encode_document(document, store.trust.newest_line.body)
        line = sign_line("trust", store.trust.fleet_id, body, [root_key, *new_root])
        self._client.write(store.topics.trust, store.trust.with_lines([line]).lines)

        def is_in_force() -> bool:
            trust = self._store.trust
            return trust.root == document.root and trust.version >= document.version

        if not self._client.signal.wait(is_in_force, TIMEOUT_S):
            raise BrokerError("the broker does not return the new list of writers: run `tars-settings doctor`")

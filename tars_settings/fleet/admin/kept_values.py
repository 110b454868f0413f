"""The values that a revocation keeps (PROTOCOL rule X2): finding them, signing them, and their backup.

The key is revoked first, so for a moment no valid journal on the broker has them. The backup covers that moment.
"""

import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import date
from pathlib import Path
from typing import NamedTuple

from tars_settings.config import CompleteConfig
from tars_settings.errors import ConfigurationError, PushError
from tars_settings.fleet.admin.backup import export_store
from tars_settings.fleet.credentials import require_writer_key
from tars_settings.fleet.observer import Observer
from tars_settings.fleet.operator_client import OperatorClient
from tars_settings.fleet.push.signing import JournalDrafts
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import Writer
from tars_settings.protocol.writing.epochs import last_epoch
from tars_settings.protocol.writing.journal_writer import REVISION_KEY, check_grants
from tars_settings.storage.private_files import write_private_file


class KeptJournals(NamedTuple):
    """This operator's journals with the values to keep."""

    drafts: JournalDrafts
    errors: dict[str, ConfigurationError | PushError]
    """By scope, why this operator cannot sign its values."""


def find_kept_deltas(
    client: OperatorClient, store: JournalStore, writer: Writer, since: date | None
) -> dict[str, list[Delta]]:
    """Return, for every scope, the writer's deltas that this host is known to have held before the day *since*.

    Raises StorageError.
    """
    kept: dict[str, list[Delta]] = {scope: [] for scope in store.scopes}
    if since is None:
        return kept
    topics = [store.topics.journal(scope, writer.id) for scope in store.scopes]
    client.save_now(topics)  # The current messages may not have been saved yet.
    earlier = store.copy()
    for topic in filter(store.lines, topics):
        past = client.replica.past(topic)
        is_recorded_since_then = any(day <= since.isoformat() for day, _ in past)
        if not is_recorded_since_then:
            continue
        for day, payload in past:
            if day >= since.isoformat():
                earlier.reset(topic, payload)
        scope = store.topics.scope(topic)
        for journal in earlier.journals(scope):
            if journal.writer_id == writer.id:
                kept[scope] += [delta for delta in journal.deltas if writer.may_set(scope, *delta.keys)]
    return kept


def sign_kept_deltas(
    observer: Observer, config: CompleteConfig, writer: Writer, kept: Mapping[str, Sequence[Delta]]
) -> KeptJournals:
    """Return the fleet's journals without those of *writer*, and with its *kept* deltas in this operator's."""
    drafts = JournalDrafts(observer)
    errors: dict[str, ConfigurationError | PushError] = {}
    for scope in sorted(kept):
        drafts.store.reset(drafts.store.topics.journal(scope, writer.id), b"")
        if not kept[scope]:
            continue
        try:
            drafts.append(require_writer_key(config), scope, kept[scope])
        except (ConfigurationError, PushError) as error:
            errors[scope] = error
    return KeptJournals(drafts, errors)


def reserve_revisions(drafts: JournalDrafts, config: CompleteConfig, before: JournalStore) -> None:
    """Keep each scope's next revision above those *before* the revocation, where this operator is allowed to push."""
    for scope in sorted(before.scopes):
        epoch = last_epoch(before.journals(scope))
        if last_epoch(drafts.store.journals(scope)) < epoch:
            with suppress(ConfigurationError, PushError):
                signer = require_writer_key(config)
                check_grants(drafts.store, scope, signer, [REVISION_KEY])
                drafts.append(signer, scope, [Delta(epoch=epoch, at=0)])


def backup_path(config: CompleteConfig, writer_id: str) -> Path:
    """Return the file that exists while the values of a revoked writer may be missing on the broker."""
    return config.state_dir / f"revoked-{writer_id}.jsonl"


def save_backup(path: Path, drafts: JournalDrafts, *, sync: bool) -> None:
    """Write a file for `import` if there is a value to keep. Raises StorageError."""
    if drafts.lines:
        write_private_file(path, b"\n".join(export_store(drafts.store)) + b"\n", sync=sync)
    elif path.exists():
        path.unlink()  # An earlier attempt would have kept values that this one drops.


def describe_restore(path: Path) -> str:
    """Return the hint that finishes an interrupted revocation."""
    return f"To restore the values to keep, run `tars-settings import {shlex.quote(str(path))}`, and delete that file"

"""What workers on older versions cannot do: count work, mark open models, or follow rule K2 for dict entries."""

from collections.abc import Collection, Iterable, Iterator
from functools import reduce
from typing import Any

from msgspec import UNSET

from tars_settings.protocol.legacy.entries import values_of_old_worker
from tars_settings.protocol.merge import Period, merge, overlay
from tars_settings.protocol.names import quote_name
from tars_settings.protocol.status import Status
from tars_settings.protocol.store import JournalStore


def _is_older_than(status: Status, version: tuple[int, int]) -> bool:
    """Return whether a worker reports a release before this major and minor version. False if it reports none."""
    try:
        major, minor, _patch = status.release.split(".", 2)
        return (int(major), int(minor)) < version
    except ValueError:
        return False


def can_count_work(status: Status) -> bool:
    """Return whether a worker runs 0.9.0 or later."""
    return not _is_older_than(status, (0, 9))


def marks_open_models(status: Status) -> bool:
    """Return whether a worker runs 0.10.0 or later. In older schemas, `extra="allow"` looks like `extra="ignore"`."""
    return bool(status.release) and not _is_older_than(status, (0, 10))


def is_on_first_entry_version(status: Status) -> bool:
    """Return whether a worker runs 0.4.0, which reads entries but does not let a dict replace them."""
    return status.entries and status.release.startswith("0.4.")


def may_differ(status: Status) -> bool:
    """Return whether a worker's version can compute other values than this one."""
    return not status.entries or is_on_first_entry_version(status)


class OldVersions:
    """Predicts which values the workers on older versions compute differently from the same journals."""

    def __init__(self, store: JournalStore, ended: Collection[Period]) -> None:
        self._store = store
        self._ended = ended
        self._keys: dict[object, list[str]] = {}

    def differing_keys(self, status: Status, worker_scopes: Iterable[str]) -> list[str]:
        """Return the keys at which a worker computes another value."""
        if not may_differ(status):
            return []
        scopes = tuple(filter(self._store.journals, worker_scopes))
        # Cache the result, because most workers of a large fleet have the same scopes and the same support for dict
        # entries (`status.entries`), and nothing else affects the comparison.
        kind = scopes, status.entries
        if kind not in self._keys:
            self._keys[kind] = self._compare(scopes, reads_entries=status.entries)
        return self._keys[kind]

    def _compare(self, scopes: tuple[str, ...], *, reads_entries: bool) -> list[str]:
        store = self._store
        if not any(self._has_entries(scope) for scope in scopes):
            return []
        trees = [
            values_of_old_worker(
                scope, store.journals(scope), store.trust.writers, self._ended, reads_entries=reads_entries
            )
            for scope in scopes
        ]
        old_values = reduce(overlay, trees)
        current_values = merge(store.assignments(scopes, self._ended))
        return sorted(_differences(old_values, current_values, prefix=""))

    def _has_entries(self, scope: str) -> bool:
        return any(journal.has_entries for journal in self._store.journals(scope))


def _differences(old: dict[str, Any], new: dict[str, Any], prefix: str) -> Iterator[str]:
    """Yield the keys at which two trees differ. A dict that only one of them has differs in each of its entries."""
    for name in old.keys() | new.keys():
        key = prefix + quote_name(name)
        old_tree = old.get(name, {})
        new_tree = new.get(name, {})
        if isinstance(old_tree, dict) and isinstance(new_tree, dict) and (old_tree or new_tree):
            yield from _differences(old_tree, new_tree, f"{key}.")
        elif old.get(name, UNSET) != new.get(name, UNSET):
            yield key

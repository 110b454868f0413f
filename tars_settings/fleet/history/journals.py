"""The pushes until one moment: the signed journals, and earlier ones that this computer remembers."""

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from typing import NamedTuple

from tars_settings.fleet.history.archive import JournalArchive
from tars_settings.fleet.history.inversions import find_order_problems
from tars_settings.fleet.history.log import PastPush, add_revoked, find_gaps, list_pushes
from tars_settings.fleet.history.roster import Roster
from tars_settings.protocol.epochs import last_epoch
from tars_settings.protocol.journal import Journal
from tars_settings.protocol.merge import Assignment, Period
from tars_settings.protocol.store import JournalStore
from tars_settings.storage.replica import Replica


class LocalHistory(NamedTuple):
    """The files of this computer with pushes that the journals have no more."""

    log: JournalArchive
    record: Roster
    messages: Replica


class Journals:
    """The journals of a fleet. *ended* are the temporary values whose time is over."""

    def __init__(
        self, store: JournalStore, ended: frozenset[Period], memory: LocalHistory, now: Callable[[], float]
    ) -> None:
        self.now = now
        """Returns the operator's wall time as a Unix timestamp."""
        self.store = store
        self.ended = ended
        self._memory = memory
        self._followed = memory.log.followed or store
        self._histories: dict[object, list[PastPush]] = {}

    def assignments(self, scopes: Iterable[str]) -> list[Assignment]:
        """Return all assignments that count in some scopes, scope after scope."""
        return self.store.assignments(scopes, self.ended)

    def last_epoch(self, scope: str) -> int:
        """Return the number of the last push to a scope. It is 0 if nothing was pushed."""
        return last_epoch(self.store.journals(scope))

    def history(self, scope: str, names: Mapping[str, str] | None = None) -> list[PastPush]:
        """Return the pushes of a year to a scope, as far as this host has seen them, newest first.

        *names* maps the old names of renamed settings to their current ones.
        """
        key = scope, frozenset((names or {}).items())
        if key not in self._histories:
            past = self.past_journals(scope, self._with_removed)
            known, of_all = (list_pushes(store, scope, past, names) for store in (self.store, self._with_removed))
            self._histories[key] = add_revoked(known, of_all)
        return list(self._histories[key])

    def history_keys(self, scope: str) -> set[str]:
        """Return all keys in the history of a scope, as they were pushed."""
        return {key for push in self.history(scope) for key in (*push.values, *push.unset)}

    def history_gaps(self, scope: str) -> list[str]:
        """Return which pushes to a scope this computer has not seen."""
        return find_gaps(self.store, scope, self.past_journals(scope, self.store))

    def past_journals(self, scope: str, store: JournalStore) -> list[Journal]:
        """Return the journals with earlier pushes to a scope, of writers in a store."""
        return [*self._followed.journals(scope), *self._memory.log.journals(store, scope)]

    @cached_property
    def _with_removed(self) -> JournalStore:
        """The journals with those of removed writers, for people who look at the history."""
        document = self.store.trust.document
        removed = self._memory.record.writers(document.removed) if document else []
        return self.store.with_writers(removed, self._memory.messages.load()) if removed else self.store

    @cached_property
    def order_problems(self) -> list[str]:
        """Which older pushes are in force in place of later ones, as a sentence each."""
        return find_order_problems(self.store)

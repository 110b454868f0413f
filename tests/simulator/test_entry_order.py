"""Entries keep their places through compaction and a takeover, and the last release carries the places along."""

import json
from collections.abc import Iterator
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import merge
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.writing.entry_places import EntryPlaces
from tars_settings.protocol.writing.re_signing import take_over
from tests.simulator import reference
from tests.simulator.fleet import CIPHER, COLLEAGUE, FLEET_KEY, LEAVER, OPS, shortcuts
from tests.simulator.releases import Release
from tests.simulator.test_entries import old_store, write
from tests.simulator.world import SERVICE, TOPICS
from tests.support.dict_changes import apply_changes, draw_changes
from tests.support.journals import message, new_store

pytestmark = pytest.mark.xdist_group("entries")


@pytest.fixture(autouse=True)
def _compact_early() -> Iterator[None]:
    with shortcuts():
        yield


def placed(
    store: JournalStore, epoch: int, values: dict[str, Any], unset: tuple[str, ...] = (), for_s: int = 0
) -> Delta:
    delta = Delta(epoch, 0, values=values, removed=unset, for_s=for_s)
    return EntryPlaces(store.assignments([SERVICE], ended=())).add_to(delta)


def routes_in(store: JournalStore) -> str:
    return json.dumps(merge(store.assignments([SERVICE])).get("routes", {}))


@pytest.mark.parametrize("seed", range(30))
def test_pushes_change_a_dict_as_python_does_and_a_takeover_moves_nothing(seed: int) -> None:
    random, store, messages = Random(seed), new_store(), {}
    routes: dict[str, Any] = {}
    # A shared epoch makes the takeover push the values again, with new epochs.
    for signer in (LEAVER, COLLEAGUE)[: seed % 3]:
        messages.update([write(store, signer, Delta(1, 0, values={"rate": 1}))])
    for epoch in range(2, 22):
        values, unset = draw_changes(random, routes)
        routes = apply_changes(routes, values, unset)
        messages.update([write(store, random.choice([OPS, LEAVER]), placed(store, epoch, values, unset))])
        assert routes_in(store) == json.dumps(routes)
    expected = reference.settings(messages, CIPHER, FLEET_KEY.fleet_id, store.trust.document, (SERVICE,))
    assert json.dumps(expected.get("routes", {})) == json.dumps(routes)

    leaver = store.trust.writers[LEAVER.key_id]
    alone = write(store, OPS, takeover=take_over(store, SERVICE, leaver, replace(leaver, grants=()), OPS.key_id))
    assert routes_in(new_store(alone)) == json.dumps(routes)


def test_the_last_release_keeps_the_places_when_it_compacts(tmp_path_factory: pytest.TempPathFactory) -> None:
    release = Release(tmp_path_factory.mktemp("release"))
    store, old, topic = new_store(), old_store(release), TOPICS.journal(SERVICE, OPS.key_id)
    for epoch, values in enumerate([{"routes./api": 1}, {"routes.*": 1}, {"routes./api": 2, "rate": 0}], 1):
        old.add(*write(store, OPS, placed(store, epoch, values)))
    assert old.journal_ids([SERVICE]) == store.journal_ids([SERVICE])
    assert release.merge(old.assignments([SERVICE])) == merge(store.assignments([SERVICE]))

    for epoch in range(4, 20):
        delta = release.fleet.Delta(epoch, 0, values={"rate": epoch})
        published = message(topic, [release.fleet.sign_journal(old, SERVICE, release.fleet.OPS, [delta])])
        old.add(*published)
    late = new_store(published)
    assert [delta.keys for delta in late.journals(SERVICE)[0].deltas[:2]] == [("routes.*",), ("routes./api",)]
    assert routes_in(late) == '{"/api": 2, "*": 1}'

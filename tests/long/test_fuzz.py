"""A short run of tests/long/fuzz.py, and inputs that once took too long."""

import tracemalloc
import zlib
from random import Random

import pytest

from tars_settings.protocol.crypto import decrypt
from tars_settings.protocol.events import Received
from tars_settings.protocol.gossip.catchup import CatchUp, Pass
from tars_settings.protocol.merge import merge
from tars_settings.protocol.store import JournalStore
from tars_settings.schema.model import Schema, describe
from tests.growth.lines import count_lines
from tests.long import fuzz
from tests.support.sampling import sample
from tests.vectors.make import FLEET_KEY, OPS_1, encrypt, journal_topic, line
from tests.vectors.scopes import journal, push

TOPIC = journal_topic("stt-worker", OPS_1)


@pytest.mark.parametrize("batch", sample(range(3), every=3))
@pytest.mark.parametrize(
    ("target", "runs"), [("keys", 200), ("status", 200), ("schema", 200), ("store", 7), ("peer", 5)]
)
def test_hostile_input_raises_only_documented_errors(target: str, runs: int, batch: int) -> None:
    for seed in range(batch * runs, (batch + 1) * runs):
        fuzz.TARGETS[target](Random(seed))


def test_a_journal_in_a_newer_format_is_no_failure_of_replication() -> None:
    newer = line("journal", journal(push(1, {"a": 1})), OPS_1).replace('"v":2', '"v":22')
    payload = encrypt("stt-worker", TOPIC, zlib.compress(newer.encode()))
    store = fuzz.check_replication([*fuzz.GOOD_TRUST.items(), (TOPIC, payload)])
    assert [stored.version for stored in store.lines(TOPIC)] == [22]


def test_a_few_bytes_that_decompress_to_many_megabytes_need_little_memory() -> None:
    compressor = zlib.compressobj()
    bomb = b"".join(compressor.compress(bytes(2**20)) for _ in range(50))
    payload = encrypt("stt-worker", TOPIC, bomb)
    tracemalloc.start()
    assert decrypt(FLEET_KEY.keys_for("stt-worker"), TOPIC, payload) is None
    assert tracemalloc.get_traced_memory()[1] < 5_000_000
    tracemalloc.stop()


def test_a_hostile_writer_cannot_occupy_workers_with_journals_that_nearly_cover_each_other() -> None:
    keys = [f"key_{number}" for number in range(100)]
    lines = [line("journal", journal(push(1, None, [*keys, f"only_{number}"])), OPS_1) for number in range(32)]
    store = JournalStore(FLEET_KEY, fuzz.TOPICS, fuzz.SCOPES)
    store.load(fuzz.GOOD_TRUST)
    payload = encrypt("stt-worker", TOPIC, zlib.compress("\n".join(lines).encode()))

    def receive() -> None:
        assert store.add(TOPIC, payload)
        assert merge(store.assignments(fuzz.SCOPES)) == {}

    comparisons = len(lines) ** 2 * len(keys)
    assert count_lines(receive) < 15 * comparisons


def test_a_hostile_worker_cannot_occupy_operators_with_a_schema() -> None:
    # Copying the earlier choices for each member would run into the timeout. A count of lines cannot see that.
    member = Schema(properties={"x": Schema(enum=(1,) * 50)})
    schema = Schema(properties={"a": Schema(any_of=(member,) * 100_000)})
    assert len(describe(schema)) == 1


def test_a_hostile_broker_cannot_fill_the_memory_with_garbage_on_invented_topics() -> None:
    catch_up = CatchUp(Pass.ALL, JournalStore(FLEET_KEY, fuzz.TOPICS, fuzz.SCOPES), now_s=0)
    for number in range(10):
        topic = fuzz.TOPICS.journal("stt-worker", f"{number:032x}")
        catch_up.on_received(Received(topic, b"garbage", retained=True), now_s=0)
    assert catch_up.retained_ids == {}

"""Properties of epochs over long histories (W1)."""

from random import Random

import pytest

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.trust import TrustDocument
from tars_settings.protocol.writing.epochs import next_epoch
from tests.simulator.fleet import OPS, ROOT, WRITERS, sign_deltas
from tests.simulator.order import DAY_S, YEAR_S
from tests.simulator.world import SERVICE, START_UNIX_S, TOPICS
from tests.support.journals import message, new_store
from tests.support.sampling import sample

SKEW_S = 5
YEAR_9999 = 253_370_764_800


def push(known: list[Delta], now_unix_s: int, began_at: int = START_UNIX_S) -> Delta:
    """Return the push of a writer that has received only the *known* pushes."""
    store = new_store(message(TOPICS.journal(SERVICE, OPS.key_id), [sign_deltas(OPS, *known)]))
    trust = TrustDocument(1, ROOT.public_key, WRITERS, began_at)
    epoch = next_epoch(store.journals(SERVICE), now_unix_s=now_unix_s, trust=trust)
    assert all(epoch > delta.epoch for delta in known)
    return Delta(epoch, now_unix_s, values={"a": 1})


def gap_s(random: Random) -> int:
    """Return between a second and three years. Half of the gaps are shorter than the skew."""
    return random.randint(1, 4) if random.random() < 0.5 else int(10 ** random.uniform(0, 8))


@pytest.mark.parametrize("seed", sample(range(20), every=4))
def test_an_epoch_is_the_age_of_the_fleet_whatever_its_writer_has_missed(seed: int) -> None:
    random, pushes = Random(seed), []
    age_s = 600 + int(10 ** random.uniform(1, 9))
    for _ in range(60):
        age_s += gap_s(random)
        share = random.choice((0, 0.5, 1, 1))
        known = [delta for delta in pushes if random.random() < share]
        pushes.append(push(known, START_UNIX_S + age_s + random.randint(-SKEW_S, SKEW_S)))
        assert abs(pushes[-1].epoch - (age_s - 600)) <= SKEW_S


@pytest.mark.parametrize("age_s", [5, DAY_S, 30 * YEAR_S])
@pytest.mark.parametrize("wrong_unix_s", [0, START_UNIX_S + YEAR_S, START_UNIX_S + 60 * YEAR_S, YEAR_9999])
def test_time_counts_for_years_after_one_wrong_clock(wrong_unix_s: int, age_s: int) -> None:
    random, began_at = Random(age_s), START_UNIX_S - age_s
    pushes = [push([], START_UNIX_S, began_at)]
    pushes.append(push(pushes, wrong_unix_s, began_at))
    first = push(pushes, START_UNIX_S + 100, began_at)
    pushes.append(first)
    for elapsed_s in sorted(random.sample(range(100, 3 * YEAR_S), 30)):
        pushes.append(push(pushes, first.at + elapsed_s + random.randint(-SKEW_S, SKEW_S), began_at))
        assert abs(pushes[-1].epoch - first.epoch - elapsed_s) <= SKEW_S
    assert pushes[-1].epoch < 2**32 - 30 * YEAR_S


@pytest.mark.parametrize("wrong_unix_s", [0, YEAR_9999])
def test_a_clock_that_stays_wrong_does_not_use_up_epochs(wrong_unix_s: int) -> None:
    pushes: list[Delta] = []
    for elapsed_s in range(DAY_S, 40 * DAY_S, DAY_S):
        pushes.append(push(pushes, START_UNIX_S + elapsed_s))
        pushes.append(push(pushes, wrong_unix_s + elapsed_s))
    assert pushes[-1].epoch < 80 * DAY_S


@pytest.mark.parametrize("began_at", [0, START_UNIX_S + YEAR_S, YEAR_9999])
def test_time_counts_in_a_fleet_that_was_created_with_a_wrong_clock(began_at: int) -> None:
    first = push([], START_UNIX_S, began_at)
    assert push([first], START_UNIX_S + DAY_S, began_at).epoch == first.epoch + DAY_S

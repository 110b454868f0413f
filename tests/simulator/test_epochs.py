"""Epochs count time in fleets of any age, and after pushes from wrong clocks (W1)."""

from collections.abc import Collection, Iterator
from random import Random
from unittest.mock import patch

import pytest

from tars_settings.protocol.journal import Journal
from tars_settings.protocol.trust import TrustDocument
from tars_settings.protocol.writing.epochs import NEW_FLEET_S, last_epoch
from tests.simulator import fleet
from tests.simulator.fleet import COLLEAGUE, LEAVER, OPS, Fleet, shortcuts
from tests.simulator.order import DAY_S, FLEET_AGES_S, YEAR_S
from tests.simulator.world import SERVICE, START_UNIX_S, Host, World

WRONG_CLOCKS_S = {"1970": -START_UNIX_S, "year behind": -YEAR_S, "year ahead": YEAR_S, "9999": 7970 * YEAR_S}


@pytest.fixture(autouse=True)
def fast() -> Iterator[None]:
    with shortcuts():
        yield


class Story:
    """A fleet with one broker, one worker and three operators."""

    def __init__(self, age_s: int) -> None:
        self.fleet = Fleet(World(seed=1), workers=1, signers=(OPS, COLLEAGUE, LEAVER), age_s=age_s)
        self.fleet.world.is_stormy = False
        self.ann, self.ben, self.cem = self.fleet.operators
        self.start(*self.fleet.hosts)

    def start(self, *hosts: Host) -> None:
        for host in hosts:
            host.start()
        self.wait(30)

    def wait(self, seconds: float) -> None:
        self.fleet.world.run(self.fleet.world.now_s + seconds)

    def push(self, host: Host, value: str, clock_error_s: float = 0) -> None:
        host.clock_error_s = clock_error_s
        host.begin(self.fleet.push(host, SERVICE, values={"a": value}))
        self.wait(1)
        host.clock_error_s = 0
        assert host.settings == {"a": value}

    def check_that_ben_wins_after_a_loss(self, seconds: float) -> None:
        """The broker loses everything. Later Ben, who was offline, pushes before any other host is back."""
        for host in self.fleet.hosts:
            host.stop()
        self.fleet.brokers[0].restart({})
        self.wait(seconds)
        self.start(self.ben)
        self.push(self.ben, "latest")
        self.start(*self.fleet.hosts)
        assert self.fleet.workers[0].settings == {"a": "latest"}


@pytest.mark.parametrize("age_s", FLEET_AGES_S)
def test_a_new_scope_counts_time(age_s: int) -> None:
    story = Story(age_s)
    story.ben.stop()
    story.push(story.ann, "first")
    story.wait(60)
    story.push(story.ann, "second")
    story.check_that_ben_wins_after_a_loss(DAY_S)


@pytest.mark.parametrize("quiet_s", [60 * DAY_S, 425 * DAY_S, 20 * YEAR_S])
def test_two_seconds_of_skew_do_not_count_a_quiet_period_twice(quiet_s: int) -> None:
    story = Story(23 * DAY_S)
    story.push(story.ann, "long ago")
    for host in story.fleet.hosts:
        host.stop()
    story.wait(quiet_s)
    story.start(story.ann, story.cem)
    story.push(story.ann, "first")
    story.push(story.cem, "second", clock_error_s=-2)
    story.check_that_ben_wins_after_a_loss(7 * DAY_S)


@pytest.mark.parametrize("age_s", [5, 425 * DAY_S, 50 * YEAR_S])
@pytest.mark.parametrize("clock", WRONG_CLOCKS_S)
def test_time_counts_after_a_push_from_a_wrong_clock(clock: str, age_s: int) -> None:
    story = Story(age_s)
    story.push(story.cem, "wrong", WRONG_CLOCKS_S[clock])
    story.wait(5)
    story.ben.stop()
    for value in ("first", "second"):
        story.wait(60)
        story.push(story.ann, value)
    story.check_that_ben_wins_after_a_loss(700)


def run_slow_storm(seed: int) -> None:
    """Let random operators with slightly skewed clocks push between outages of up to years. Each push must win."""
    random = Random(seed)
    story = Story(random.choice(FLEET_AGES_S[2:]))
    hosts = story.fleet.hosts
    for number in range(5):
        for host in hosts:
            host.stop()
        if random.random() < 0.5:
            story.fleet.brokers[0].restart({})
        story.wait(random.choice((60, DAY_S, 60 * DAY_S, 425 * DAY_S)))
        operator = random.choice((story.ann, story.ben, story.cem))
        story.start(operator)
        story.push(operator, str(number), random.uniform(-2, 2))
        worker = story.fleet.workers[0]
        story.start(worker)
        story.wait(60)
        assert worker.settings == {"a": str(number)}


def count_from_latest_push(
    journals: Collection[Journal], _writer: str, _keys: object, now_unix_s: int, trust: TrustDocument
) -> int:
    """Return the epoch that version 0.4.0 chooses below 2^52."""
    times = {delta.pushed_at for journal in journals for delta in journal.deltas} or {trust.began_at + NEW_FLEET_S}
    last_unix_s = max((time for time in times if time <= now_unix_s), default=now_unix_s)
    return last_epoch(journals) + min(max(1, now_unix_s - last_unix_s), 2**25)


def test_only_the_current_rule_survives_storms_that_last_years() -> None:
    def run_all() -> None:
        for seed in range(20):
            run_slow_storm(seed)

    run_all()
    with patch.object(fleet, "next_epoch", count_from_latest_push), pytest.raises(AssertionError):
        run_all()

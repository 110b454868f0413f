"""When failing work is a problem, on a clock that the test moves."""

import pytest

from tars_settings.live.work.failure_rate import FailureRate
from tars_settings.live.work.shared_counts import Window, claim_pool, reserve_pools
from tests.support.processes import run_in_child
from tests.support.worker_internals import forget_reserved_pools


class Service:
    def __init__(self, window=None, max_rate=0.1):
        self.max_rate = max_rate
        self.now_s = 1000
        self.rate = FailureRate(window or Window())

    def run(self, seconds, *, good=0, bad=0):
        """Serve this many requests each second, the bad ones first. Return whether there is a problem at the end."""
        for _ in range(seconds):
            self.now_s += 1
            for has_failed in [True] * bad + [False] * good:
                self.rate.record(self.now_s, has_failed=has_failed)
            has_problem = self.rate.poll(self.now_s, self.max_rate)
        return has_problem


@pytest.mark.parametrize(
    ("seconds", "good", "bad", "is_problem"),
    [(9, 0, 100, False), (10, 0, 1, True), (10, 4, 1, True), (10, 5, 1, False), (60, 24, 3, True), (600, 9, 1, False)],
)
def test_a_problem_needs_a_tenth_of_the_traffic_and_five_more_failures_in_ten_seconds(seconds, good, bad, is_problem):
    assert Service().run(seconds, good=good, bad=bad) is is_problem


@pytest.mark.parametrize(
    ("failures", "pause_s", "good", "is_problem"),
    [(3, 4, 0, True), (3, 3, 0, False), (2, 600, 0, False), (3, 4, 1, False)],
)
def test_three_failures_in_a_row_over_ten_seconds_are_a_problem(failures, pause_s, good, is_problem):
    service = Service()
    for _ in range(failures):
        service.run(pause_s)
        has_problem = service.run(1, bad=1, good=good)
    assert has_problem is is_problem


@pytest.mark.parametrize(("max_rate", "streak"), [(1e-9, 3), (0.05, 3), (0.1, 3), (0.2, 6), (0.5, 15), (1, 30)])
def test_a_raised_limit_needs_a_longer_streak(max_rate, streak):
    service = Service(max_rate=max_rate)
    service.run(1, good=1000)
    for _ in range(streak - 1):
        service.run(1, bad=1)
        assert not service.run(10)
    assert service.run(1, bad=1)


@pytest.mark.parametrize(("outage_s", "is_problem"), [(3, False), (5, True)])
def test_a_short_outage_among_occasional_errors_is_no_problem(outage_s, is_problem):
    service = Service()
    service.run(outage_s, bad=20)
    assert service.run(10, good=19, bad=1) is is_problem


def test_only_seconds_with_traffic_count():
    service = Service()
    for _ in range(9):
        assert not service.run(1, bad=1, good=1)
        service.run(100)
    assert service.run(1, bad=1, good=1)


def test_old_successes_do_not_hide_failures():
    service = Service()
    service.run(600, good=10)
    assert service.run(10, bad=10, good=1)


def test_a_problem_clears_a_minute_after_the_last_failure_and_stays_away():
    service = Service()
    service.run(10, bad=1, good=1)
    assert [service.run(59), service.run(1), service.run(1, bad=1)] == [True, False, False]


@pytest.mark.parametrize(
    "recover", [lambda it: it.run(1, good=1), lambda it: it.rate.record_push()], ids=["success", "push"]
)
def test_silence_is_no_recovery(recover):
    service = Service()
    service.run(10, bad=1)
    assert service.run(600)
    recover(service)
    assert not service.run(1)


def test_a_push_every_four_seconds_hides_nothing():
    service, verdicts = Service(), []
    for _ in range(30):
        service.rate.record_push()
        verdicts.append(service.run(1))
        service.run(4, bad=5)
    assert verdicts == [False] * 3 + [True] * 27


@pytest.mark.posix
def test_a_process_sees_the_failures_of_a_sibling_in_whatever_order_each_claims_its_counts(monkeypatch):
    forget_reserved_pools(monkeypatch)
    reserve_pools()
    run_in_child(lambda: Service(claim_pool("Api").claim_subject("requests").window).run(10, bad=1))
    other, first, second = map(claim_pool, ["Other", "Api", "Api"])
    subjects = [(other, "requests"), (first, "tasks"), (first, "requests"), (second, "requests")]
    has_problem = [Service(pool.claim_subject(name).window).run(1) for pool, name in subjects]
    assert has_problem == [False, False, True, False]

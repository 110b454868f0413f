"""A count of lines or calls leaves out the code that a garbage collection would run."""

import gc
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.growth.calls import count_own_calls, counting_worker_calls
from tests.growth.lines import count_lines


def allocate():
    """Create enough objects to trigger a collection."""
    return [[] for _ in range(10 * gc.get_threshold()[0])]


def count_worker_calls(action):
    with counting_worker_calls() as count_calls, ThreadPoolExecutor(1) as worker:
        return worker.submit(count_calls, action).result()


@pytest.mark.parametrize("count", [count_lines, count_own_calls, count_worker_calls])
def test_a_callback_of_the_collector_adds_nothing(count):
    def callback(phase, info):
        pass

    expected = count(allocate)
    gc.callbacks.append(callback)
    try:
        assert count(allocate) == expected
    finally:
        gc.callbacks.remove(callback)
    assert gc.isenabled()

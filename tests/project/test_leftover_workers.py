"""No worker outlives its test, because it would log its attempts to reconnect in later ones."""

import threading

from tars_settings import Settings, join
from tests.support.waiting import wait_until
from tests.support.worker_internals import stop_new_workers


class Shared(Settings, service="shared"):
    rate: int = 1


class Forgotten(Settings, service="forgotten"):
    rate: int = 1


def test_only_the_workers_of_the_block_are_stopped(operator):
    with join(Shared) as shared:
        earlier_threads = set(threading.enumerate())
        with stop_new_workers():
            forgotten = join(Forgotten).start()
            assert forgotten.wait_until_ready(30)
        assert set(threading.enumerate()) <= earlier_threads
        operator.push("shared", {"rate": 2}, force=True)
        wait_until(lambda: shared.current.rate == 2)
    forgotten.close()

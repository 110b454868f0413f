"""The full failover trial for the mosquitto pair and the NATS cluster. Run it with `tox -e brokers`.

It prints the failover times. If TRIAL_LOG names a file, every command and its output is appended to that file.
"""

import os
import time
from contextlib import nullcontext
from pathlib import Path

import pytest

from tests.support.clusters import bridged_mosquittos, nats_cluster
from tests.support.failover_trial import IDLE_SERVICE, SERVICE, Trial
from tests.support.watch_service import WatchService

FAULTS = {
    "mosquitto": {"kill": "start", "pause": "resume", "stop": "start"},
    # The manual says to restart a hung node. If resumed, it can lack retained messages, and still pass the probe.
    "nats": {"kill": "start", "pause": "restart", "stop": "start"},
}
"""For each setup, the method of a node that causes each fault, and the method that ends it."""
FAILOVER_TIMEOUT_S = 45.0
REPAIR_TIMEOUT_S = 60.0
LONG_OUTAGE_S = 130.0
"""Longer than NATS caches retained messages, and than the bridge's keepalive."""


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("setup", ["mosquitto", "nats"])
def test_answers_are_true_and_no_push_is_lost_while_each_node_fails(setup: str, tmp_path: Path) -> None:
    may_fail = setup == "nats"  # All surviving nodes can be stale, and then every command must fail.
    with (
        nats_cluster() if setup == "nats" else bridged_mosquittos(tmp_path) as cluster,
        Trial(cluster, tmp_path, workers=10) as trial,
        nullcontext() if setup == "nats" else WatchService(cluster, trial.fleet_key, tmp_path),
    ):
        indexes = range(len(cluster.nodes))

        def fail(index: int, fault: str) -> None:
            trial.wait_until_redundant()
            seconds = trial.measure_failover(getattr(cluster.nodes[index], fault), FAILOVER_TIMEOUT_S)
            outcome = "no failover" if seconds is None else f"{seconds:.1f} s"
            print(f"{fault} node {index + 1}: {outcome}, load average {os.getloadavg()[0]:.1f}", flush=True)
            assert seconds is not None or may_fail
            # Commands skip the failed node and use the next one, so only the other survivors need a turn of their own.
            for first in [index] if seconds is None else set(indexes) - {(index + 1) % len(indexes)}:
                trial.use_new_hosts(first, may_fail=may_fail)
            if not may_fail:
                trial.wait_until_settled()

        trial.wait_until_settled()
        trial.use_new_hosts()
        for fault, remedy in FAULTS[setup].items():
            for index in indexes:
                fail(index, fault)
                getattr(cluster.nodes[index], remedy)()
                trial.use_new_hosts(index)
                trial.wait_until_settled(index)

        fail(0, "kill")
        down_until_s = time.monotonic() + LONG_OUTAGE_S
        while time.monotonic() < down_until_s:
            trial.read()
        trial.use_new_hosts(may_fail=may_fail)
        if not may_fail:
            trial.assert_nothing_is_lost()

        cluster.nodes[0].start()
        trial.wait_until_redundant()
        trial.wait_until_settled()
        for index in indexes:
            trial.assert_nothing_is_lost(index)
        print("exit codes:", dict(sorted(trial.exit_codes.items())))


@pytest.mark.timeout(600)
def test_metered_workers_get_the_pushes_that_their_only_server_missed(tmp_path: Path) -> None:
    with (
        bridged_mosquittos(tmp_path) as cluster,
        Trial(cluster, tmp_path, workers=2, metered_on=(0, 1)) as trial,
        WatchService(cluster, trial.fleet_key, tmp_path),
    ):
        trial.wait_until_settled()
        for index, node in enumerate(cluster.nodes):
            trial.wait_until_redundant()
            node.kill()
            for scope in (SERVICE, IDLE_SERVICE):
                trial.push(scope, 1 - index)
            node.start()
            print(f"node {index + 1} repaired after {trial.measure_repair(REPAIR_TIMEOUT_S):.0f} s")
            trial.wait_until_listed()
            trial.wait_until_settled()
            trial.wait_until_schema_is_served()

"""The full failover trial for the setups of docs/run/high-availability.rst. Run it with `tox -e brokers`.

It prints the failover times. If TRIAL_LOG names a file, every command and its output is appended to that file.
"""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clusters import Cluster, bridged_mosquittos, nats_cluster
from tests.support.failover_trial import Trial

FAULTS = {"kill": "start", "pause": "resume", "stop": "start"}
"""The method of a node that causes each fault, and the method that ends it."""


@pytest.fixture(params=["mosquitto", "nats"])
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Cluster]:
    with bridged_mosquittos(tmp_path) if request.param == "mosquitto" else nats_cluster() as running:
        yield running


@pytest.mark.timeout(3600)
def test_answers_are_true_and_no_push_is_lost_while_each_node_fails(cluster: Cluster, tmp_path: Path) -> None:
    indexes = range(len(cluster.nodes))
    with Trial(cluster, tmp_path, workers=10) as trial:

        def fail(index: int, fault: str) -> None:
            trial.wait_until_redundant()
            seconds = trial.measure_failover(getattr(cluster.nodes[index], fault))
            print(f"{fault} node {index + 1}: {seconds:.1f} s, load average {os.getloadavg()[0]:.1f}", flush=True)
            for survivor in (other for other in indexes if other != index):
                trial.use_new_hosts(survivor)
            trial.read(index)
            trial.wait_until_settled()

        trial.wait_until_settled()
        trial.use_new_hosts()
        for fault, remedy in FAULTS.items():
            for index in indexes:
                fail(index, fault)
                getattr(cluster.nodes[index], remedy)()
                trial.use_new_hosts(index)
                trial.wait_until_settled(index)
        fail(0, "kill")
        for index in indexes[1:]:
            trial.assert_nothing_is_lost(index)
        print("exit codes:", dict(sorted(trial.exit_codes.items())))

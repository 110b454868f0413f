"""The recommended setup of docs/run/high-availability.rst. `tox -e brokers` runs the full trial."""

from pathlib import Path

import pytest

from tests.support.clusters import bridged_mosquittos
from tests.support.failover_trial import Trial


@pytest.mark.timeout(300)
def test_a_fleet_on_two_bridged_mosquittos_survives_the_loss_of_either(tmp_path: Path) -> None:
    with bridged_mosquittos(tmp_path) as cluster, Trial(cluster, tmp_path, workers=2) as trial:
        trial.wait_until_settled()
        for node in cluster.nodes:
            trial.wait_until_redundant()
            assert trial.measure_failover(node.kill) is not None
            trial.wait_until_settled()
            trial.use_new_hosts()
            trial.assert_nothing_is_lost()
            node.start()

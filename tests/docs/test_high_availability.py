"""The recommended setup of docs/run/high-availability.rst. `tox -e brokers` runs the full trial."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.clusters import bridged_mosquittos
from tests.support.failover_trial import Trial
from tests.support.watch_service import UNIT, read_unit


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


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd")
def test_systemd_accepts_every_line_of_the_watch_unit(tmp_path: Path) -> None:
    unit = tmp_path / UNIT.name
    unit.write_text(read_unit())
    verified = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert verified.returncode == 0, verified.stderr
    assert UNIT.name not in verified.stderr, "systemd only warns of the lines that it ignores"

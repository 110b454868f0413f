"""Releases before 0.18.0 neither send nor read the `running` field of a status."""

import subprocess
import sys

import pytest

from tests.compatibility.releases import on_releases
from tests.support import slow_loads
from tests.support.slow_loads import Stt, has_begun, hold, swap_model
from tests.support.waiting import wait_until

pytestmark = [on_releases(["0.17.0"]), pytest.mark.usefixtures("slow_loads")]


def test_an_old_operator_pushes_to_a_worker_that_loads(old, fleet):
    worker = fleet.workers.join("board", Stt)
    worker.on_change(swap_model)
    hold("base")
    assert old.read(fleet.ann, "push", "stt", "model=base", "--timeout", "1m")["applied"] == ["stt@board"]
    assert worker.status.running
    assert "stt@board" in old.type(fleet.ann, "status", "stt")


def test_an_old_worker_that_loads_delays_no_push(old, fleet, tmp_path):
    options = old.python_options(fleet.workers.environment("board")) | {"cwd": tmp_path}
    with subprocess.Popen([sys.executable, "-P", slow_loads.__file__], stdin=subprocess.PIPE, **options):
        fleet.workers.wait_for("board", "stt")
        hold("base")
        result = fleet.ann.read("push", "stt", "model=base", "--timeout", "1h")
        wait_until(lambda: has_begun("base"))
    assert (result["applied"], "running" in result) == (["stt@board"], False)

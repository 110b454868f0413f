"""The manual's asyncio service is a good canary."""

import os
import subprocess
import sys
from contextlib import ExitStack

from tars_settings.fleet.rollout.canaries import Canaries
from tests.docs.reader import read_file
from tests.support.waiting import wait_until


def test_it_can_restart_during_a_rollout(operator, tmp_path, monkeypatch):
    (tmp_path / "listen.py").write_text(read_file("library/frameworks.rst", "listen.py"))

    def is_ready():
        return any(worker.status.state == "ready" and worker.status.schemas for worker in operator.workers())

    def start():
        options = {"cwd": tmp_path, "env": os.environ | {"PYTHONUNBUFFERED": "1"}, "stdout": subprocess.PIPE}
        process = stack.enter_context(subprocess.Popen([sys.executable, "listen.py"], text=True, **options))
        stack.callback(process.kill)
        wait_until(is_ready)
        return process

    def restart_instead_of_waiting(canaries, _bake_s, on_progress, watch=Canaries.watch):
        assert first.stdout.readline() == "listening for hello\n"
        first.terminate()
        assert first.wait(60) == 0
        wait_until(lambda: not is_ready())
        assert start().stdout.readline() == "listening for hello\n"
        return watch(canaries, 0, on_progress)

    monkeypatch.setattr(Canaries, "watch", restart_instead_of_waiting)
    with ExitStack() as stack:
        first = start()
        assert first.stdout.readline() == "listening for hey tars\n"
        result = operator.roll_out("wake-worker", {"phrase": "hello"}, canary=["pi-3"], bake_s=60)
    assert result.rollout.state == "completed", result.rollout.outcome

"""Recognizing a server that forks without Python's hooks."""

import sys
from types import SimpleNamespace

import pytest

from tars_settings.connection.fork import diagnose_fork


@pytest.mark.parametrize(
    ("worker_id", "master", "processes", "options", "is_problem"),
    [
        (0, 7, 1, {}, True),
        (0, 0, 2, {}, True),
        (0, 0, 1, {}, False),
        (1, 7, 2, {}, False),
        (0, 7, 2, {"py-call-uwsgi-fork-hooks": True}, False),
    ],
)
def test_uwsgi_is_a_problem_only_if_it_will_fork_without_hooks(
    monkeypatch, worker_id, master, processes, options, is_problem
):
    uwsgi = SimpleNamespace(worker_id=lambda: worker_id, masterpid=lambda: master, numproc=processes, opt=options)
    monkeypatch.setitem(sys.modules, "uwsgi", uwsgi)
    assert ("lazy-apps = true" in diagnose_fork()) is is_problem

"""What operators see belongs to one moment, and a question costs nobody anything."""

import inspect
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tars_settings import Settings, join
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.journal import Delta
from tars_settings.storage.replica import Replica
from tars_settings.testing import InMemoryFleet
from tests.support.connection_lock import connection_withheld
from tests.support.waiting import wait_until


class AppSettings(Settings, service="app"):
    volume: int = 5
    token: str = ""


@pytest.fixture
def view(tars_fleet: InMemoryFleet) -> Iterator[FleetSnapshot]:
    with join(AppSettings) as live:
        tars_fleet.push("app", {"volume": 6})
        live.wait_until_ready(20)
        yield tars_fleet.snapshot("app")


def test_a_view_never_changes(tars_fleet: InMemoryFleet, view: FleetSnapshot) -> None:
    tars_fleet.push("app", {"volume": 7})
    assert (view.values("app"), view.last_epoch("app"), len(view.history("app"))) == ({"volume": 6}, 1, 1)
    later = tars_fleet.snapshot()
    assert (later.values("app"), later.last_epoch("app"), len(later.history("app"))) == ({"volume": 7}, 2, 2)
    assert tars_fleet.snapshot() is later, "nothing has changed since then"


def test_a_temporary_value_also_ends_if_nobody_sends_anything(tars_fleet: InMemoryFleet, view: FleetSnapshot) -> None:
    tars_fleet.push("app", {"volume": 9}, for_s=2)
    assert tars_fleet.snapshot().values("app") == {"volume": 9}
    tars_fleet.broker.wait_until_quiet(20)
    wait_until(lambda: tars_fleet.snapshot().values("app") == view.values("app") == {"volume": 6})


QUESTIONS = {name: question for name, question in vars(FleetSnapshot).items() if callable(question) and name[0] != "_"}


@pytest.mark.parametrize("question", QUESTIONS.values(), ids=QUESTIONS)
def test_no_question_sends_waits_or_writes(
    tars_fleet: InMemoryFleet, view: FleetSnapshot, monkeypatch: pytest.MonkeyPatch, question: Callable[..., object]
) -> None:
    """A question that needed the lock of the connection would wait here until the time is over."""
    values = {
        "scope": "app",
        "service": "app",
        "worker": view.workers()[0],
        "scopes": ["app", "_all"],
        "assignments": [],
        "push": view.history("app")[0] if question is FleetSnapshot.find_users else Delta(1, 0),
        "count_ended": True,
        "with_replaced": False,
        "key": "volume",
        "default": None,
        "keys": ["volume"],
        "names": ["VOLUME"],
        "texts": {"volume": "8"},
        "values": {"token": "sesame"},
        "unset": ["volume"],
        "epoch": 1,
        "to": None,
        "undo": view.plan_rollback("app", 1),
        "rollout": Mock(stages=[Mock(scope="app", epoch=1)]),
        "epochs": [1],
    }
    parameters = list(inspect.signature(question).parameters.values())[1:]
    arguments = {it.name: values[it.name] for it in parameters if it.kind is not it.VAR_POSITIONAL}

    def forbid(*_: Any, **__: Any) -> None:
        raise AssertionError("a question has an effect")

    for owner, name in (
        (Replica, "save"),
        (Path, "write_bytes"),
        (socket.socket, "send"),
    ):
        monkeypatch.setattr(owner, name, forbid)
    # If this fails, the lock is free before the executor waits for its thread.
    with ThreadPoolExecutor() as executor, connection_withheld(tars_fleet):
        executor.submit(question, view, **arguments).result(timeout=60)

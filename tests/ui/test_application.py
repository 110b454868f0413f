"""The page in the application of the documentation: a real server, two people with a login, and programs."""

import asyncio
import gc
import json
import mimetypes
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest.mock import patch

import httpx
import pytest
from playwright.sync_api import expect
from starlette.middleware.gzip import GZipMiddleware
from starlette.testclient import TestClient

from tars_settings import Fleet, PushResult, Settings, join
from tars_settings.protocol.names import ALL
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.api import streams
from tars_settings.ui.api.streams import stream_events
from tars_settings.ui.responses import describe_workers, list_settings
from tars_settings.ui.views import page_state
from tests.docs.reader import read_file
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.port_ranges import free_port
from tests.support.waiting import wait_until
from tests.ui.actions import (
    control,
    push,
    row,
)
from tests.ui.conftest import OpenPage

ANN, BEN = ("ann", "kitchen-7"), ("ben", "hallway-3")
SECRET = "open-sesame"
ENDLESS_STREAMS = """
import tars_settings.ui.api.streams

tars_settings.ui.api.streams.MAX_STATE_S = 3600
"""
"""Otherwise a server that waits for its streams would also end in time."""

Start = Callable[..., AbstractContextManager[tuple[subprocess.Popen[bytes], str]]]


@pytest.fixture(scope="module")
def start(fleet: BrokerFleet, workers: object, tmp_path_factory: pytest.TempPathFactory) -> Start:
    """Starts the application with options of uvicorn, and yields its process and the address of the page."""
    directory = tmp_path_factory.mktemp("admin")
    (directory / "admin.py").write_text(read_file("change/web-ui.rst", "admin.py") + ENDLESS_STREAMS)
    variables = os.environ | fleet.environment("server") | {"TARS_SETTINGS_WRITER_KEY": str(fleet.writers[0])}

    @contextmanager
    def run(*options: str) -> Iterator[tuple[subprocess.Popen[bytes], str]]:
        port = free_port()
        command = [
            sys.executable,
            "-m",
            "uvicorn",
            "admin:app",
            "--port",
            str(port),
            "--log-level",
            "warning",
            *options,
        ]
        with subprocess.Popen(command, cwd=directory, env=variables) as process:
            try:
                wait_until(lambda: is_open(port))
                yield process, f"http://127.0.0.1:{port}/settings"
            finally:
                process.kill()

    return run


def is_open(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def address(start: Start) -> Iterator[str]:
    with start() as (_, address):
        yield address


@pytest.fixture
def program(address: str) -> Iterator[httpx.Client]:
    # There is no TLS, and loading the certificates takes longer than most tests.
    with httpx.Client(base_url=address, auth=ANN, timeout=60, verify=False) as client:
        yield client


def test_the_application_asks_for_a_login(program: httpx.Client) -> None:
    assert program.get("/", auth=None).status_code == 401


def test_two_people_edit_at_once_and_nothing_is_lost(
    open_page: OpenPage, address: str, workers: dict[str, WorkerProcess], program: httpx.Client
) -> None:
    ann, ben = (
        open_page(address, http_credentials={"username": name, "password": password}) for name, password in (ANN, BEN)
    )
    ann.evaluate("localStorage['tars-settings token'] = 'of `tars-settings ui`, which has used this address before'")
    ann.reload()
    control(ann, "vad_threshold").fill("0.7")
    control(ben, "vad_threshold").fill("0.9")
    control(ben, "keep_recordings").check()
    push(ann)
    expect(ann.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    expect(row(ben, "vad_threshold")).to_contain_text("ann (ops-1) changed this to 0.7 while you were editing")
    ben.get_by_role("button", name="Use theirs").click()
    push(ben)
    expect(ben.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    settings = workers["kitchen"].state.settings
    assert (settings["vad_threshold"], settings["keep_recordings"]) == (0.7, True)
    history = program.get("/api/history", params={"scope": "stt-worker"}).json()
    assert [entry["by"] for entry in history[:2]] == ["ben", "ann"]


def test_a_program_changes_a_setting_and_hears_of_it(address: str, program: httpx.Client, tmp_path: Path) -> None:
    (tmp_path / "raise.py").write_text(read_file("reference/http-api.rst", "raise.py"))
    with program.stream("GET", "/api/events", params={"scope": "stt-worker"}) as events:
        command = [sys.executable, tmp_path / "raise.py"]
        output = subprocess.check_output(command, env=os.environ | {"PAGE": address}, text=True)
        lines = events.iter_lines()
        assert "event: push" in lines  # The events before it are reports of workers.
        event = json.loads(next(lines).removeprefix("data: "))
    assert output.startswith("200 {")
    assert "'is_ok': True" in output
    assert (event["by"], event["reason"], list(event["values"])) == ("ann", "noise", ["vad_threshold"])


@pytest.mark.parametrize(
    ("path", "body", "status", "error"),
    [
        ("settings?scope=stt-wrker", None, 400, "no worker of stt-wrker is known in this fleet. Did you mean"),
        ("history?scope=a b", None, 400, "no worker of a b is known in this fleet."),
        ("workers?limit=many", None, 400, "Expected `int`, got `str` - at `$.limit`"),
        ("workers?scop=stt-worker", None, 400, "invalid request: Object contains unknown field `scop`"),
        ("push", None, 404, "GET /api/push does not exist. /api/openapi.json lists all endpoints"),
        ("push", {"scope": "stt-worker"}, 400, "there is nothing to change"),
        ("push", {"values": {}}, 400, "Object missing required field `scope`"),
        ("push", {"scope": "stt-worker", "values": {"beam_size": 70}}, 400, "beam_size must be at most 10"),
        ("push", {"scope": "stt-worker", "texts": {"silence": "soon"}}, 400, "silence must be a duration such as 10m"),
        ("push", {"scope": "stt-worker", "values": {"beam": 7}}, 400, "stt-worker has no setting beam."),
        ("push", {"scope": "stt-worker", "unset": ["beam"]}, 400, "stt-worker has no setting beam."),
        ("push", {"scope": "stt-worker", "values": {"beam_size": 7}, "expect_epoch": 999}, 409, "latest revision of"),
        ("push", {"scope": "router", "values": {"humor": 1}, "expect": 9}, 400, "contains unknown field `expect`"),
        ("push", "{", 400, "Input data was truncated"),
        ("push", '{"scope": "_all", "values": ' + 2000 * '{"a": ' + "1" + 2001 * "}", 400, "nested"),
        pytest.param("check", "9" * 1_000_001, 413, "larger than 1000000 bytes", id="large"),
        ("undo", {"scope": "router", "epoch": 1}, 400, "nothing was pushed to router"),
        ("reveal", {"scope": "stt-worker", "key": "cloud"}, 400, "stt-worker has no setting cloud"),
    ],
)
def test_a_wrong_request_gets_the_sentence_of_the_command_line(
    program: httpx.Client, path: str, body: object, status: int, error: str
) -> None:
    content = body if isinstance(body, str) else json.dumps(body)
    response = program.post(f"/api/{path}", content=content) if body else program.get(f"/api/{path}")
    assert response.status_code == status
    assert error in response.json()["error"]


@pytest.mark.parametrize(
    "headers",
    [{"Sec-Fetch-Site": "cross-site"}, {"Origin": "https://attacker.example"}, {"Origin": "http://["}],
    ids=str,
)
def test_another_website_cannot_use_the_login_of_a_person(program: httpx.Client, headers: dict[str, str]) -> None:
    response = program.post("/api/undo", json={"scope": "stt-worker", "epoch": 1}, headers=headers)
    assert response.status_code == 403
    assert "comes from another website, or a proxy changes its Host header" in response.json()["error"]


def test_a_secret_leaves_by_one_route_which_can_be_closed(program: httpx.Client, ben: Fleet) -> None:
    with program.stream("GET", "/api/events") as events:
        pushes = [{"cloud": {"key": SECRET, "region": "us"}}, {"cloud.key": SECRET}]
        answers = [program.post("/api/push", json={"scope": "stt-worker", "values": push}).text for push in pushes]
        answers.append(next(line for line in events.iter_lines() if "cloud" in line))
    description = program.get("/api/openapi.json").json()
    assert description["servers"] == [{"url": "/settings"}]
    for path, methods in description["paths"].items():
        if "get" in methods and path != "/api/events":
            answers.append(program.get(path, params={"scope": "stt-worker"}).text)
    with program.stream("GET", "/api/state", params={"scope": "stt-worker"}) as state:
        answers.append(next(state.iter_lines()))
    assert "cloud.key" in answers[-1]
    assert SECRET not in "".join(answers)
    request = {"scope": "stt-worker", "key": "cloud.key"}
    assert program.post("/api/reveal", json=request).json() == SECRET

    async def reveal() -> object:
        transport = httpx.ASGITransport(create_app(ben, lambda _: "ann", reveal_secrets=False))
        async with httpx.AsyncClient(transport=transport, base_url="http://page") as client:
            return (await client.post("/api/reveal", json=request)).json()

    with ThreadPoolExecutor() as executor:  # The browser has a loop on this thread.
        answer = executor.submit(asyncio.run, reveal()).result()
    assert answer == {"error": "this application does not show secrets"}


def test_news_for_a_page_are_not_compressed_and_end_after_a_while(ben: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    """GZipMiddleware can keep small parts. After --limit-max-requests, uvicorn waits for the end of all streams."""
    monkeypatch.setattr(streams, "MAX_STATE_S", 0.1)

    async def read_state() -> httpx.Response:
        transport = httpx.ASGITransport(GZipMiddleware(create_app(ben, lambda _: "ann"), minimum_size=0))
        async with httpx.AsyncClient(transport=transport, base_url="http://page") as client:
            return await asyncio.wait_for(client.get("/api/state"), 60)

    with ThreadPoolExecutor() as executor:  # The browser has a loop on this thread.
        response = executor.submit(asyncio.run, read_state()).result()
    assert "stt-worker" in response.text
    assert response.headers["Content-Encoding"] == "identity"


def test_a_state_shows_one_moment_whenever_a_colleague_pushes(
    tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the next push of the page would be refused, or overwrite something that nobody has seen."""

    def push_and_describe(workers: Iterable[Any]) -> object:
        tars_fleet.push("app", {"volume": 6}, force=True)
        return describe_workers(workers)

    monkeypatch.setattr(page_state, "describe_workers", push_and_describe)
    state = page_state.describe_page(tars_fleet, "app")
    assert [state.epoch, state.services, state.settings, state.history, state.targets.changed] == [0, [], [], [], []]
    state = page_state.describe_page(tars_fleet, "app")
    assert [(setting.info.key, state.epoch) for setting in state.settings] == [("volume", 1)]


def test_abandoning_the_progress_of_a_push_does_not_wait_for_the_push(tars_fleet) -> None:
    """The garbage collector closes the stream of a closed tab, in whichever thread it happens to run."""
    may_end, has_ended = threading.Event(), threading.Event()

    def push(on_progress):
        on_progress(PushResult("app", 1, is_stored=True))
        may_end.wait(60)
        has_ended.set()

    async def read_one_line() -> None:
        await anext(aiter(streams.stream_push(tars_fleet, push).body_iterator))

    with ThreadPoolExecutor(1) as thread:  # Playwright may be running an event loop in this one.
        thread.submit(asyncio.run, read_one_line()).result()
    gc.collect()
    assert not has_ended.is_set()
    may_end.set()
    assert has_ended.wait(60)


def test_a_frozen_worker_is_not_listed_as_a_lost_connection(tars_fleet: InMemoryFleet) -> None:
    class LampSettings(Settings, service="lamp"):
        is_on: bool = True

    with patch.dict(os.environ, tars_fleet.environment("attic") | {"TARS_SETTINGS_FOLLOW": "no"}), join(LampSettings):
        wait_until(tars_fleet.workers)
    state = page_state.describe_page(tars_fleet, "lamp")
    (problem,) = state.worker_problems.listed
    assert problem.workers == ["lamp@attic"]
    assert problem.text.startswith("is frozen")


def test_a_reset_leads_to_the_value_for_all_services_also_if_that_is_off(tars_fleet: InMemoryFleet) -> None:
    class LampSettings(Settings, service="lamp"):
        is_on: bool = True

    with join(LampSettings):
        tars_fleet.push("_all", {"is_on": False})
        tars_fleet.push("lamp", {"is_on": True})
        (setting,) = list_settings(tars_fleet.snapshot(), "lamp", {})
    assert (setting.text, setting.inherited) == ("true", "false")


def test_the_history_of_all_services_is_in_the_order_of_time(
    tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = time.time
    for age_s, service in ((30, "app"), (20, "app"), (10, "door")):
        monkeypatch.setattr(time, "time", lambda age_s=age_s: now() - age_s)
        tars_fleet.push(service, {"volume": age_s}, force=True)
    pushes = page_state.describe_page(tars_fleet, ALL).history
    assert [(push.scope, push.epoch) for push in pushes] == [("door", 1), ("app", 2), ("app", 1)]


def test_browsers_can_run_the_page_if_the_system_takes_scripts_for_text(tars_fleet: InMemoryFleet) -> None:
    """On Windows, other programs change the types of files."""
    mimetypes.add_type("text/plain", ".js")
    page = TestClient(create_app(tars_fleet, lambda _: "ann"))
    assert page.get("/page.js").headers["content-type"].startswith("text/javascript")


def test_a_server_ends_after_its_last_request_while_a_program_follows_events(start: Start) -> None:
    """uvicorn waits for the end of all streams. gunicorn has the same option, and starts another process then."""
    with start("--limit-max-requests", "3") as (process, address):

        def has_ended() -> bool:
            with suppress(httpx.TransportError):
                httpx.get(address)
            return process.poll() is not None

        with httpx.stream("GET", f"{address}/api/events", auth=ANN, timeout=60):
            wait_until(has_ended, 60)


def test_a_stream_ends_when_its_process_accepts_no_more_connections(tars_fleet: InMemoryFleet) -> None:
    """All servers begin their end like this. Some of them wait for all streams, without a limit."""

    async def read(listener: socket.socket) -> list[object]:
        stream = stream_events(tars_fleet, "_all").body_iterator
        parts = [await anext(stream), await anext(stream)]
        listener.close()
        return [*parts, *[part async for part in stream]]

    # The thread of the tests has the event loop of the browser.
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.setblocking(False)
        assert len(pool.submit(asyncio.run, read(listener)).result(60)) <= 3


def test_the_application_ends_while_a_page_is_open(open_page: OpenPage, start: Start) -> None:
    with start() as (process, address):
        page = open_page(address, http_credentials={"username": "ann", "password": "kitchen-7"})
        process.send_signal(signal.SIGINT)
        process.wait(60)
        expect(page.get_by_role("alert")).to_contain_text("Cannot reach the server. Reconnecting")


def test_a_reason_cannot_imitate_a_rollback(program: httpx.Client) -> None:
    body = {"scope": "stt-worker", "values": {"vad_threshold": 0.4}, "reason": "take back push 1"}
    program.post("/api/push", json=body).raise_for_status()
    assert program.get("/api/history", params={"scope": "stt-worker"}).json()[0]["reason"] == " take back push 1"

"""A rollout whose server process stops, with a real broker and worker processes."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import pytest

from tars_settings import Fleet
from tars_settings.ui.api.rollouts import SHUT_DOWN
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.waiting import wait_until
from tests.ui.conftest import Command

EMBEDDED = """
from starlette.testclient import TestClient
from tars_settings import Fleet
from tars_settings.ui import create_app

client = TestClient(create_app(Fleet(), lambda request: "ann"))
body = {"scope": "stt-worker", "values": {"beam_size": 9}, "canary": ["rev-b"]}
print(client.post("/api/rollout", json=body).json()["id"])
"""

MOUNTED = """
import signal
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Mount, Route
from tars_settings import Fleet
from tars_settings.ui import create_app

async def describe_handler(request):
    return PlainTextResponse(repr(signal.getsignal(signal.SIGTERM)))

def get_user(request):
    if "x-stop" in request.headers:
        signal.raise_signal(signal.SIGTERM)
    return "" if "x-guest" in request.headers and request.method == "POST" else "ann"

app = Starlette(routes=[Route("/handler", describe_handler), Mount("/", create_app(Fleet(), get_user))])
"""
SERVERS = {
    "uvicorn": "uvicorn mounted:app --fd {fd}",
    "gunicorn with uvicorn": "gunicorn mounted:app --bind fd://{fd} -k uvicorn.workers.UvicornWorker",
    "gunicorn with add_signal_handler": "gunicorn mounted:app --bind fd://{fd} -k asgi",
}
ROLLOUT = {"scope": "stt-worker", "values": {"beam_size": 9}, "canary": ["rev-b"]}


@contextmanager
def serve_mounted(
    server: str, fleet: BrokerFleet, directory: Path
) -> Iterator[tuple[subprocess.Popen[bytes], httpx.Client]]:
    """Run an application that mounts the UI, and yield the server's process and a client."""
    (directory / "mounted.py").write_text(MOUNTED)
    variables = os.environ | fleet.environment("server") | {"TARS_SETTINGS_WRITER_KEY": str(fleet.writers[0])}
    variables |= {"HOME": str(directory), "XDG_RUNTIME_DIR": str(directory)}  # For gunicorn's control socket.
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", *SERVERS[server].format(fd=listener.fileno()).split()]
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        with (
            subprocess.Popen(command, env=variables, cwd=directory, pass_fds=[listener.fileno()]) as process,
            httpx.Client(base_url=url, timeout=60, trust_env=False, headers={"Connection": "close"}) as client,
        ):
            try:
                yield process, client
            finally:
                process.kill()


def post(address: str, route: str, **body: object) -> httpx.Response:
    url = urlsplit(address)
    headers = {"Authorization": f"Bearer {url.fragment.removeprefix('token=')}"}
    response = httpx.post(f"http://{url.netloc}/api/{route}", json=body, headers=headers, timeout=60, trust_env=False)
    return response.raise_for_status()


def start(address: str, workers: dict[str, WorkerProcess], ben: Fleet) -> str:
    wait_until(lambda: [worker.status.state for worker in ben.workers("stt-worker")] == 3 * ["ready"])
    rollout = post(address, "rollout", scope="stt-worker", texts={"beam_size": "9"}, canary=["rev-b"]).json()
    wait_until(lambda: sizes(workers) == [5, 5, 9])
    return rollout["id"]


def sizes(workers: dict[str, WorkerProcess]) -> list[int]:
    return [worker.state.settings["beam_size"] for worker in workers.values()]


def outcome(ben: Fleet, rollout_id: str) -> tuple[str, str]:
    ben.refresh()
    return next((it.state, it.outcome) for it in ben.snapshot().rollouts() if it.id == rollout_id)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_clean_shutdown_rolls_back(
    number: int, ui_command: Command, workers: dict[str, WorkerProcess], ben: Fleet
) -> None:
    with ui_command() as (process, address):
        rollout_id = start(address, workers, ben)
        process.send_signal(number)
        process.wait(60)
    assert outcome(ben, rollout_id) == ("aborted", SHUT_DOWN)
    wait_until(lambda: sizes(workers) == [5, 5, 5])


def test_an_application_that_embeds_the_ui_rolls_back_when_it_exits(
    fleet: BrokerFleet, workers: dict[str, WorkerProcess], ben: Fleet
) -> None:
    wait_until(lambda: [worker.status.state for worker in ben.workers("stt-worker")] == 3 * ["ready"])
    variables = os.environ | fleet.environment("server") | {"TARS_SETTINGS_WRITER_KEY": str(fleet.writers[0])}
    rollout_id = subprocess.check_output([sys.executable, "-c", EMBEDDED], env=variables, text=True, timeout=60)
    assert outcome(ben, rollout_id.strip()) == ("aborted", SHUT_DOWN)
    wait_until(lambda: sizes(workers) == [5, 5, 5])


@pytest.mark.parametrize(
    "server", [pytest.param(name, marks=[] if name == "uvicorn" else pytest.mark.release) for name in SERVERS]
)
def test_an_embedded_ui_handles_sigterm_from_its_first_rollout_on(
    server: str, fleet: BrokerFleet, workers: dict[str, WorkerProcess], ben: Fleet, tmp_path: Path
) -> None:
    wait_until(lambda: [worker.status.state for worker in ben.workers("stt-worker")] == 3 * ["ready"])
    with serve_mounted(server, fleet, tmp_path) as (process, client):
        servers_handler = client.get("/handler").text
        client.get("/api/services").raise_for_status()
        assert client.post("/api/rollout", json=ROLLOUT, headers={"X-Guest": "yes"}).is_client_error
        assert client.post("/api/rollout", json=ROLLOUT | {"values": {"beam_size": "many"}}).is_client_error
        assert client.get("/handler").text == servers_handler

        rollout_id = client.post("/api/rollout", json=ROLLOUT).raise_for_status().json()["id"]
        wait_until(lambda: sizes(workers) == [5, 5, 9])
        process.terminate()
        process.wait(60)
    assert outcome(ben, rollout_id) == ("aborted", SHUT_DOWN)
    wait_until(lambda: sizes(workers) == [5, 5, 5])


def test_a_sigterm_during_the_request_for_the_first_rollout_rolls_it_back(
    fleet: BrokerFleet, workers: dict[str, WorkerProcess], ben: Fleet, tmp_path: Path
) -> None:
    wait_until(lambda: [worker.status.state for worker in ben.workers("stt-worker")] == 3 * ["ready"])
    with serve_mounted("uvicorn", fleet, tmp_path) as (process, client):
        rollout_id = client.post("/api/rollout", json=ROLLOUT, headers={"X-Stop": "yes"}).json()["id"]
        process.wait(60)
    assert outcome(ben, rollout_id) == ("aborted", SHUT_DOWN)
    wait_until(lambda: sizes(workers) == [5, 5, 5])


def test_the_canary_of_a_killed_server_has_a_ttl_and_another_server_can_stop_it(
    ui_command: Command, workers: dict[str, WorkerProcess], ben: Fleet
) -> None:
    with ui_command() as (_, address):
        rollout_id = start(address, workers, ben)
    ben.refresh()
    assert [value.for_s for value in ben.assignments("stt-worker@rev-b")] == [900]
    with ui_command() as (_, address):
        stopped = post(address, "abort", scope="stt-worker", rollout_id=rollout_id).json()
        assert stopped["outcome"] == "stopped by ann (ops-1)"
    wait_until(lambda: sizes(workers) == [5, 5, 5])

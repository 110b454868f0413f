"""The recipes in the documentation do what their pages say."""

import contextlib
import json
import logging
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from runpy import run_path
from typing import Any

import msgspec
import paho.mqtt.client
import pytest
from dotenv import dotenv_values
from msgspec.structs import replace

from tars_settings import PushResult, join
from tars_settings.fleet.push.result import WorkerKey
from tars_settings.testing import InMemoryFleet
from tests.docs.reader import DOCS, Reader, read_file
from tests.support.brokers import Mosquitto
from tests.support.command_line import SttSettings, Workers
from tests.support.waiting import wait_for_worker, wait_until

EXAMPLES = DOCS / "examples"


def run_program(page: str, name: str, run: Callable[[], object]) -> None:
    """Run a program of a page. *run* is the part that readers write themselves."""
    exec(compile(read_file(page, name), name, "exec"), {"run": run})


def test_a_pushed_level_changes_logging(tars_fleet: InMemoryFleet) -> None:
    root = logging.getLogger()
    former = root.level

    def run() -> None:
        assert root.level == logging.INFO
        tars_fleet.push("app", {"log_level": "DEBUG"})
        wait_until(lambda: root.level == logging.DEBUG)

    try:
        run_program("library/settings.rst", "with_log_level.py", run)
    finally:
        root.setLevel(former)


@pytest.mark.parametrize("is_abstract", [False, True])
def test_systemd_learns_when_a_worker_has_the_newest_values(
    is_abstract: bool, tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # The name of a socket must be short.
    name = f"notify-{os.getpid()}"
    monkeypatch.setenv("NOTIFY_SOCKET", f"@{name}" if is_abstract else name)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{name}" if is_abstract else name)
        systemd.settimeout(60)
        messages: list[bytes] = []
        run_program("run/deployment.rst", "with_systemd.py", lambda: messages.append(systemd.recv(100)))
    assert messages == [b"READY=1"]


def test_openfeature_reads_pushed_values(tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    api = pytest.importorskip("openfeature.api")
    changed = pytest.importorskip("openfeature.event").ProviderEvent.PROVIDER_CONFIGURATION_CHANGED
    monkeypatch.syspath_prepend(EXAMPLES)
    events: list[object] = []

    def run() -> None:
        client = api.get_client()
        assert client.get_boolean_value("new_engine", True) is False
        client.add_handler(changed, events.append)
        tars_fleet.push("app", {"new_engine": True})
        assert client.get_boolean_value("new_engine", False) is True
        assert client.get_string_value("new_engine", "of another type") == "of another type"
        assert client.get_string_details("old_engine", "unknown").error_message == "there is no setting old_engine"
        wait_until(lambda: events)

    run_program("recipes.rst", "with_openfeature.py", run)
    api.shutdown()


def test_an_admin_application_lists_and_changes_settings(tars_fleet: InMemoryFleet) -> None:
    from fastapi.testclient import TestClient

    tars_fleet.push("stt-worker", {"api_key": "s3cret"})
    with join(SttSettings) as live, TestClient(run_path(str(EXAMPLES / "own_admin_page.py"))["app"]) as browser:
        wait_for_worker(tars_fleet, "stt-worker")

        def change(text: str) -> object:
            return browser.put("/settings/stt-worker/vad_threshold", json={"text": text, "reason": "noise"}).json()

        assert change("0.7") == {"used_by": ["stt-worker@test"], "refused_by": []}
        assert live.current.vad_threshold == 0.7
        assert change("7") == {"detail": "vad_threshold must be at most 1, not '7'"}
        settings = browser.get("/settings/stt-worker").json()
        assert (settings["vad_threshold"], settings["api_key"]) == (0.7, "**********")


@contextlib.contextmanager
def web_server(requests: list[tuple[str, Any]]) -> Iterator[int]:
    """Yield the port of a server that adds each path and message to *requests*."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            requests.append((self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@pytest.mark.skipif(not hasattr(paho.mqtt.client, "CallbackAPIVersion"), reason="the recipe is for paho-mqtt 2")
def test_programs_announce_pushes_and_connect_home_assistant(broker: Mosquitto, tmp_path: Path) -> None:
    requests: list[tuple[str, Any]] = []
    with web_server(requests) as port:
        addresses = {
            "mqtt://localhost:1883": broker.url,
            "localhost:8065": f"127.0.0.1:{port}",
            "localhost:3000": f"127.0.0.1:{port}",
        }
        for example in EXAMPLES.glob("*.py"):
            text = example.read_text()
            for address, replacement in addresses.items():
                text = text.replace(address, replacement)
            (tmp_path / example.name).write_text(text)
        with Reader(tmp_path, addresses) as reader:
            reader.follow(DOCS / "quickstart.rst", until="python worker.py")
            fleet = {name: str(value) for name, value in dotenv_values(tmp_path / ".env").items()}
            with Workers(fleet, broker, tmp_path) as workers:
                live = workers.join("kitchen")
                reader.follow(DOCS / "recipes.rst", section="Slack, Mattermost and Grafana")
                reader.follow(DOCS / "recipes.rst", section="Home Assistant")

                # What Home Assistant would do:
                device = "tars-settings/stt-worker"
                wait_until(lambda: broker.retained(device) == {device: b"online"})
                topic = f"{device}/vad_threshold"
                wait_until(lambda: broker.retained(topic) == {topic: b"0.5"})
                broker.publish(f"{topic}/set", b"0.8", retain=False)
                wait_until(lambda: broker.retained(topic) == {topic: b"0.8"})
                assert live.current.vad_threshold == 0.8
                wait_until(lambda: len(requests) == 2)
    text = "home assistant changed stt-worker: vad_threshold=0.8 (Home Assistant)"
    (chat, message), (grafana, mark) = requests
    assert (chat, message) == ("/hooks/your-key", {"text": text})
    assert (grafana, mark.pop("time") > 0, mark) == ("/api/annotations", True, {"tags": ["settings"], "text": text})


@pytest.mark.parametrize(
    ("changes", "is_accepted"),
    [
        ({"waiting": ("a@dark",), "left": ("a@lost",)}, True),
        ({"waiting": ("a@dark",) * 3}, False),
        ({"applied": (), "offline": ("a@dark",)}, False),
        ({"refused": (WorkerKey("a@old", "rate"),)}, False),
        ({"failed": (WorkerKey("a@broken", ""),)}, False),
        ({"running": (WorkerKey("a@loading", ""),)}, False),
        ({"is_stored": False}, False),
    ],
)
def test_ci_accepts_a_few_silent_workers_and_no_objection(changes: dict[str, Any], is_accepted: bool) -> None:
    result = replace(PushResult("a", 1, is_stored=True, applied=("a@fine",) * 40), **changes)
    program = [sys.executable, "-c", read_file("change/scripting.rst", "accept.py")]
    done = subprocess.run(program, input=msgspec.json.encode(result.to_dict()), capture_output=True, check=False)
    assert (done.returncode == 0, b"Traceback" in done.stderr) == (is_accepted, False)

"""A reader can follow the pages of the documentation."""

import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.reader import DOCS, Reader, read_blocks, read_file
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.port_ranges import free_port
from tests.support.programs import find_program

FRAMEWORKS = DOCS / "library" / "frameworks.rst"
TESTING = DOCS / "library" / "testing.rst"
SECTIONS = ("Django", "Celery", "FastAPI", "Flask and gunicorn", "asyncio", "Cron jobs and scripts")
"""The sections of this page are independent programs."""
PROGRAMS = {"Django": "django-admin", "Celery": "celery"}
"""What a section needs, and not every environment has."""
PAGES = [
    (page, "")
    for page in sorted(DOCS.rglob("*.rst"))
    if any(block.language == "console" for block in read_blocks(page))
    and page not in (FRAMEWORKS, TESTING)
    and page.stem != "recipes"  # test_recipes.py and test_fleet_recipes.py run this page
]
CELERY_QUEUE = """"filesystem://", changes={
    "broker_transport_options": {"data_folder_in": "/home/ann/queue", "data_folder_out": "/home/ann/queue"}
}"""
"""A queue that needs no server."""
SKIPPING_CLOCK = """
import os, time, types
from dotenv import dotenv_values
from tars_settings.connection.runtime import Runtime, use_runtime

clock = types.SimpleNamespace(time=time.time, monotonic=lambda: time.monotonic() + 600 * os.path.exists("later"))
runtime = use_runtime(dotenv_values(".env")["TARS_SETTINGS_BROKER"], Runtime(clock=clock))
runtime.__enter__()
"""
"""A worker that imports this module is ten minutes older once the file `later` exists."""


@pytest.mark.timeout(240)
@pytest.mark.parametrize(
    ("page", "section"),
    [*PAGES, *((FRAMEWORKS, section) for section in SECTIONS)],
    ids=lambda value: value.stem if isinstance(value, Path) else value,
)
def test_a_reader_can_follow(page: Path, section: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if not shutil.which(PROGRAMS.get(section, "sh")):
        pytest.skip(f"needs {PROGRAMS[section]}")
    if any("$ curl " in block.text for block in read_blocks(page, section)):
        find_program("curl")
    (tmp_path / "queue").mkdir()
    (tmp_path / "at").write_text('#!/bin/sh\ntest "$*" = 02:00 && exec sh\n')  # This `at` does not wait.
    (tmp_path / "at").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with Mosquitto("mqtts" if section == "FastAPI" else "mqtt") as broker:  # Everything also works over TLS.
        replacements = {
            '"redis://localhost"': CELERY_QUEUE.replace("/home/ann", str(tmp_path)),
            "celery@kitchen": f"celery@{socket.gethostname()}",
            "mqtt://localhost:1883": broker.url,
            "8883": free_port(),
            "8000": free_port(),
            "/home/ann": tmp_path,
            "/media/backup": tmp_path / ".local/state/tars-settings",
        }
        if os.geteuid() == 0:  # Otherwise mosquitto becomes a user that cannot read the directory.
            replacements["allow_anonymous true"] = "allow_anonymous true\nuser root"
        if "$ sleep 600" in page.read_text():
            (tmp_path / "skipping_clock.py").write_text(SKIPPING_CLOCK)
            replacements |= {"sleep 600": "touch later", "# listen.py": "import skipping_clock"}
        with Reader(tmp_path, replacements) as reader:
            if "$ tars-settings init" not in page.read_text():
                # Guides continue with the fleet and the worker of the first page.
                reader.follow(DOCS / "quickstart.rst", until="tars-settings push")
            reader.follow(page, section=section)
            if section == "Django":  # Its tests continue with the same project.
                reader.follow(TESTING, section=section)


def test_the_processes_of_a_pool_do_not_join(broker: Mosquitto, tmp_path: Path) -> None:
    for name in ("site_settings.py", "pool.py"):
        (tmp_path / name).write_text(read_file("library/frameworks.rst", name))
    variables = os.environ | BrokerFleet(broker, tmp_path).environment()
    output = subprocess.check_output([sys.executable, "pool.py"], cwd=tmp_path, env=variables, text=True)
    assert output == "Hello Ann\n"
    assert broker.log.count(" as site-") == 2, "only the parent connects: for `fetch`, and for `join`"


def test_the_conftest_keeps_a_test_client_out_of_an_exported_fleet(broker: Mosquitto, tmp_path: Path) -> None:
    variables = BrokerFleet(broker, tmp_path).environment()
    (tmp_path / "app.py").write_text(read_file("library/frameworks.rst", "app.py"))
    (tmp_path / "conftest.py").write_text(read_file("library/testing.rst", "conftest.py"))
    (tmp_path / "test_plain.py").write_text(
        "from app import app\n"
        "from fastapi.testclient import TestClient\n"
        "def test_a_request():\n"
        "    with TestClient(app) as client:\n"
        "        assert client.get('/is-speech?probability=0.7').json() is True\n"
    )
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "TARS_"))}
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, env=environment | variables, check=True)
    assert " as speech-api-" not in broker.log


def test_celery_does_not_run_without_valid_settings(tmp_path: Path) -> None:
    pytest.importorskip("celery")
    program = read_file("library/frameworks.rst", "tasks.py").replace("redis://localhost", "memory://")
    (tmp_path / "tasks.py").write_text(program)
    command = [sys.executable, "-m", "celery", "-A", "tasks", "worker", "--pool", "solo"]
    done = subprocess.run(command, cwd=tmp_path, env=os.environ | {"MAX_PAGES": "many"}, capture_output=True, text=True)
    assert done.returncode == 1
    assert "max_pages" in done.stderr

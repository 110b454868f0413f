"""The embedded UI behind nginx, with the guide's configuration and `get_user`."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
from playwright.sync_api import expect
from starlette.applications import Starlette
from starlette.routing import Mount

from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.docs.reader import read_file
from tests.docs.startup import wait_for_port
from tests.support.port_ranges import free_port
from tests.support.programs import find_program
from tests.support.web import serve_app
from tests.ui.actions import control, push
from tests.ui.conftest import OpenPage
from tests.ui.robot import SttSettings

GUIDE = "change/web-ui.rst"
CONFIG = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    server {
        listen 127.0.0.1:PORT;
        include settings.conf;
    }
}
"""


@contextmanager
def run_nginx(directory: Path, backend: str) -> Iterator[str]:
    """Yield the address of an nginx that keeps all of its files in *directory*."""
    port = free_port()
    location = read_file(GUIDE, "/etc/nginx/snippets/settings.conf")
    (directory / "settings.conf").write_text(
        location.replace("/etc/nginx/", "").replace("http://127.0.0.1:8000", backend)
    )
    (directory / "htpasswd").write_text("ann:{PLAIN}kitchen-7\n")
    (directory / "nginx.conf").write_text(CONFIG.replace("PORT", str(port)))
    with subprocess.Popen([find_program("nginx"), "-p", directory, "-c", "nginx.conf", "-e", "error.log"]) as process:
        try:
            wait_for_port(port)
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()


def test_nginx_names_the_user_and_passes_streams_on(
    open_page: OpenPage, tars_fleet: InMemoryFleet, tmp_path: Path
) -> None:
    live = tars_fleet.join(SttSettings)
    example = {}
    exec(read_file(GUIDE, "proxy_login.py"), example)
    app = Starlette(routes=[Mount("/settings", create_app(tars_fleet, example["get_user"]))])
    own_header = {"X-Forwarded-User": "ben"}
    with serve_app(app) as backend, run_nginx(tmp_path, backend) as proxy:
        assert httpx.get(f"{backend}/settings/api/services").status_code == 401
        assert httpx.get(f"{proxy}/settings/api/services", headers=own_header).status_code == 401

        login = {"username": "ann", "password": "kitchen-7"}
        page = open_page(f"{proxy}/settings/", http_credentials=login, extra_http_headers=own_header)
        # This stream never ends, and takes far longer than the timeout to fill a buffer of nginx.
        with httpx.stream("GET", f"{proxy}/settings/api/events", auth=("ann", "kitchen-7"), timeout=30) as events:
            control(page, "vad_threshold").fill("0.7")
            push(page)
            lines = events.iter_lines()
            assert "event: push" in lines
            assert json.loads(next(lines).removeprefix("data: "))["by"] == "ann"
        expect(page.get_by_role("status")).to_have_text("1 of 1 worker applied it")
    assert live.current.vad_threshold == 0.7
    assert tars_fleet.history("stt-worker")[0].by == "ann"

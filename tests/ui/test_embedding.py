"""The page as a guest: in an application that other people use too, and behind proxies and login pages."""

import json
import runpy
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Page, expect
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse
from starlette.routing import Mount, Route
from starlette.testclient import TestClient
from starlette.types import Receive, Scope, Send
from starlette.websockets import WebSocketDisconnect

from tars_settings import join
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui import security as protection
from tests.docs.reader import DOCS
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.web import serve_app
from tests.ui.actions import (
    control,
    push,
)
from tests.ui.conftest import OpenPage
from tests.ui.robot import TtsSettings

EXAMPLES = DOCS / "examples"
DJANGO_SITE = """
import django
from django.conf import settings

apps = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"]
databases = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "site.db"}}
settings.configure(SECRET_KEY="secret", INSTALLED_APPS=apps, DATABASES=databases)
django.setup()

from django.contrib.auth.models import User
from django.core.management import call_command
from django.test import Client
from django_login import get_user
from starlette.exceptions import HTTPException
from starlette.requests import Request

call_command("migrate", verbosity=0)
for name, is_staff in {"ann": True, "customer": False, "": False}.items():
    browser = Client()
    if name:
        browser.force_login(User.objects.create_user(name, is_staff=is_staff))
    cookies = browser.cookies.output(attrs=[], header="", sep=";").strip().encode()
    try:
        print(get_user(Request({"type": "http", "headers": [(b"cookie", cookies)]})))
    except HTTPException as error:
        print(error.headers["Location"])
"""


@pytest.fixture(scope="module")
def workers() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet, join(TtsSettings) as live:
        live.wait_until_ready()
        yield fleet


def show(page: Page, address: str) -> None:
    page.goto(f"{address}#tts-worker")
    expect(page.get_by_role("heading", level=1)).to_have_text("tts-worker")


@pytest.mark.usefixtures("short_waits")
def test_the_application_starts_without_the_broker(tab: Page, tmp_path: Path) -> None:
    with Mosquitto() as broker, ExitStack() as stack:
        fleet = BrokerFleet(broker, tmp_path).operator()
        stack.push(fleet)  # The page opens it.
        broker.stop()
        with serve_app(create_app(fleet, lambda _: "ann")) as address:
            tab.goto(address)
            expect(tab.get_by_role("alert")).to_contain_text(f"cannot connect to {broker.url}")
            broker.start()
            expect(tab.get_by_text("No worker has joined this fleet yet.")).to_be_visible()
            expect(tab.get_by_role("alert")).to_have_count(0)


@pytest.mark.usefixtures("short_waits")
def test_a_push_that_failed_without_the_broker_is_forgotten_when_it_is_back(tab: Page, tmp_path: Path) -> None:
    with Mosquitto() as broker:
        fleet = BrokerFleet(broker, tmp_path)
        worker = WorkerProcess(fleet, TtsSettings, fleet.environment())
        with fleet.operator() as operator, serve_app(create_app(operator, lambda _: "ann")) as address:
            show(tab, address)
            control(tab, "volume").fill("60")
            broker.stop()
            expect(tab.get_by_role("alert")).to_contain_text("cannot connect")
            expect(tab.get_by_label("Fleet problems")).to_contain_text("Lost the connection to the broker")
            expect(tab.get_by_label("Health")).to_have_count(0)
            push(tab)
            failure = tab.get_by_role("heading", name="Nothing was changed")
            expect(failure).to_be_visible()
            broker.start()
            expect(failure).to_have_count(0)
            expect(tab.get_by_label("Health")).to_contain_text("1 healthy")
            push(tab)
            expect(tab.get_by_role("status")).to_have_text("1 of 1 worker applied it")
            tab.goto("about:blank")
        worker.kill()


def test_the_login_of_the_application_stays(tab: Page, workers: InMemoryFleet) -> None:
    def get_user(request: Request) -> str:
        assert "Authorization" not in request.headers
        return "ann"

    home = Route("/", lambda _: HTMLResponse("<script>localStorage.token = 'of the application'</script>"))
    with serve_app(Starlette(routes=[home, Mount("/settings", create_app(workers, get_user))])) as address:
        tab.goto(address)
        show(tab, f"{address}/settings")
        assert tab.evaluate("localStorage.token") == "of the application"


@pytest.mark.parametrize("is_redirected", [True, False])
def test_edits_survive_the_end_of_a_login(tab: Page, workers: InMemoryFleet, is_redirected: bool) -> None:
    """Single sign-on redirects requests to another host, which the page cannot read, or answers them with a page."""
    page, is_logged_in = create_app(workers, lambda _: "ann"), True

    async def sign_on(scope: Scope, receive: Receive, send: Send) -> None:
        await HTMLResponse("<h1>Sign in</h1>")(scope, receive, send)

    async def proxy(scope: Scope, receive: Receive, send: Send) -> None:
        is_refused = scope["type"] == "http" and not is_logged_in
        login = RedirectResponse(sign_on_address) if is_redirected else sign_on
        await (login if is_refused else page)(scope, receive, send)

    with serve_app(sign_on) as sign_on_address, serve_app(proxy) as address:
        show(tab, address)
        is_logged_in = False
        control(tab, "volume").fill("60" if is_redirected else "61")
        expect(tab.get_by_role("alert")).to_contain_text("You are no longer logged in.")
        with tab.expect_popup() as popup:
            tab.get_by_role("link", name="Log in").click()
        expect(popup.value.get_by_role("heading")).to_have_text("Sign in")
        popup.value.close()
        is_logged_in = True
        expect(tab.get_by_role("alert")).to_have_count(0)
        push(tab)
        expect(tab.get_by_role("status")).to_have_text("1 of 1 worker applied it")
        tab.goto("about:blank")


def test_a_program_gets_no_events_after_the_end_of_its_login(
    workers: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(protection, "LOGIN_CHECK_S", 0)
    users = iter(["ann", "ann"])

    def get_user(_: Request) -> str:
        if user := next(users, ""):
            return user
        raise HTTPException(303, headers={"Location": "/login"})

    with serve_app(create_app(workers, get_user)) as address:
        assert httpx.get(f"{address}/api/events", timeout=60).status_code == 200, "the stream must end"


@pytest.mark.parametrize("path", ["/api/events", "/api/state"])
def test_after_a_question_about_a_stream_the_connection_is_free(workers: InMemoryFleet, path: str) -> None:
    with (
        serve_app(create_app(workers, lambda _: "ann")) as address,
        httpx.Client(base_url=address, timeout=60) as client,
    ):
        assert client.head(path).status_code == 200
        assert client.get("/api/services").json()[0]["name"] == "tts-worker"


def test_a_websocket_is_refused(workers: InMemoryFleet) -> None:
    client = TestClient(create_app(workers, lambda _: "ann"))
    with pytest.raises(WebSocketDisconnect), client.websocket_connect("/api/events"):
        pass


def test_pushes_pass_a_proxy_that_replaces_the_host(tab: Page, workers: InMemoryFleet) -> None:
    """nginx does, unless it is told not to. For http://, browsers do not say which website sends a request."""
    page = create_app(workers, lambda _: "ann")

    async def proxy(scope: Scope, receive: Receive, send: Send) -> None:
        headers = [(name, b"backend" if name == b"host" else value) for name, value in scope.get("headers", ())]
        await page({**scope, "headers": headers}, receive, send)

    with serve_app(proxy) as address:
        show(tab, address.replace("127.0.0.1", "robot.test"))
        control(tab, "volume").fill(str(50 + time.time_ns() % 2))
        with tab.expect_request("**/api/push") as request:
            push(tab)
        assert "sec-fetch-site" not in request.value.all_headers()
        expect(tab.get_by_role("status")).to_have_text("1 of 1 worker applied it")


@pytest.mark.parametrize(
    ("root_path", "address"),
    [("", "/settings"), ("/robot", "/robot/settings"), ("/robot", "/settings")],
    ids=["no prefix", "prefix in the path, as uvicorn has it", "prefix beside the path, as daphne has it"],
)
def test_the_page_is_beside_an_application_that_cannot_mount_it(
    workers: InMemoryFleet, root_path: str, address: str
) -> None:
    mount_ui = runpy.run_path(str(EXAMPLES / "mount_ui.py"))["mount_ui"]
    application = mount_ui(create_app(workers, lambda _: "ann"), PlainTextResponse("home"))
    browser = TestClient(application, root_path=root_path)
    assert [browser.get(path).text for path in (f"{root_path}/", f"{address}-of-ann")] == ["home", "home"]
    assert browser.get(address, follow_redirects=False).status_code == 307
    assert browser.get(f"{address}/page.js").status_code == 200
    description = browser.get(f"{address}/api/openapi.json").json()
    assert description["servers"] == [{"url": f"{root_path}/settings"}]


def test_a_login_of_django_opens_the_page(tmp_path: Path) -> None:
    pytest.importorskip("django")
    (tmp_path / "django_login.py").write_text((EXAMPLES / "django_login.py").read_text())
    (tmp_path / "shop.py").write_text(DJANGO_SITE)
    output = subprocess.check_output([sys.executable, tmp_path / "shop.py"], cwd=tmp_path, text=True)
    assert output.splitlines() == ["ann", "/admin/login/?next=/settings/", "/admin/login/?next=/settings/"]


@pytest.mark.parametrize(("options", "is_shown"), [({}, False), ({"frame_ancestors": "http://127.0.0.1:*"}, True)])
def test_other_websites_show_the_page_in_a_frame_only_if_the_application_allows_it(
    tab: Page, workers: InMemoryFleet, options: Any, is_shown: bool
) -> None:
    with serve_app(create_app(workers, lambda _: "ann", **options)) as address:
        home = HTMLResponse(f"<iframe src={json.dumps(address)}></iframe>")
        with serve_app(home) as other_address:
            with tab.expect_event("framenavigated", lambda frame: frame.parent_frame):
                tab.goto(other_address)
            frame = tab.frame_locator("iframe")
            expect(frame.get_by_role("heading", name="Overview")).to_have_count(int(is_shown))


def test_the_page_works_if_the_browser_stores_nothing(new_tab: OpenPage, workers: InMemoryFleet) -> None:
    """In a frame of another website, a private window of Chromium raises an error for each access."""
    page = new_tab()
    refuse = "{ get() { throw new DOMException('refused', 'SecurityError'); } }"
    page.add_init_script(
        f"for (const it of ['localStorage', 'sessionStorage']) Object.defineProperty(window, it, {refuse})"
    )
    with serve_app(create_app(workers, lambda _: "ann")) as address:
        show(page, address)
        control(page, "volume").fill("33")
        push(page)
        expect(page.get_by_role("status")).to_have_text("1 of 1 worker applied it")

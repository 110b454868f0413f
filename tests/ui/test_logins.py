"""What the page keeps and what it forgets when a login ends, changes or returns."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect
from pydantic import SecretStr
from starlette.requests import Request
from starlette.testclient import TestClient

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.local_server import LocalApp
from tests.support.web import serve_app
from tests.ui.actions import control, push, push_button, row
from tests.ui.conftest import OpenPage
from tests.ui.logins import get_user

SECRET = "open-sesame"
READ_PAGE = """() => document.body.innerHTML + JSON.stringify({ ...sessionStorage })
  + [...document.querySelectorAll("input, textarea")].map(({ value }) => value)"""


class SttSettings(Settings, service="stt-worker", env_prefix="STT_"):
    beams: int = 5
    prompt: str = ""
    token: SecretStr | None = None
    headers: dict[str, str] = {}


@pytest.fixture
def live(tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch) -> Live[SttSettings]:
    monkeypatch.setenv("STT_HEADERS", '{"region": "eu"}')
    # The page learns of a new login when it renews its stream.
    monkeypatch.setattr("tars_settings.ui.api.streams.MAX_STATE_S", 0.3)
    live = tars_fleet.join(SttSettings, instance="kitchen")
    tars_fleet.push("stt-worker", {"token": SECRET})
    return live


@pytest.fixture
def address(tars_fleet: InMemoryFleet, live: object) -> Iterator[str]:
    with serve_app(create_app(tars_fleet, get_user)) as address:
        yield address


@pytest.fixture
def page(open_page: OpenPage, address: str) -> Page:
    return open_page(address, extra_http_headers={"user": "ann"})


def log_in(page: Page, user: str) -> None:
    page.context.set_extra_http_headers({"user": user})


def reveal(page: Page) -> None:
    page.get_by_role("button", name="Show token").click()
    expect(control(page, "token")).to_have_value(SECRET)


def draft(page: Page) -> None:
    control(page, "prompt").fill("a draft of ann")
    page.get_by_label("Reason").fill("a reason of ann")
    expect(push_button(page)).to_be_enabled()
    page.wait_for_function("() => JSON.stringify({ ...sessionStorage }).includes('a draft of ann')")


def test_secrets_end_with_a_login_and_other_edits_wait_for_the_user(page: Page, live: Live[SttSettings]) -> None:
    reveal(page)
    control(page, "token").fill(f"{SECRET}-2")
    draft(page)
    log_in(page, "")
    expect(page.get_by_role("alert")).to_contain_text("You are no longer logged in")
    assert SECRET not in page.evaluate(READ_PAGE)

    log_in(page, "ann")
    expect(page.get_by_role("alert")).to_have_count(0)
    push(page)
    expect(page.get_by_role("status")).to_have_text("1 of 1 worker applied it")
    assert (live.current.prompt, live.current.token) == ("a draft of ann", SecretStr(SECRET))


def test_a_refused_push_does_not_call_the_user_logged_out_after_a_new_login(page: Page) -> None:
    draft(page)
    log_in(page, "")
    push(page)
    expect(page.get_by_label("Last push")).to_contain_text("Nothing was changed")
    log_in(page, "ann")
    expect(page.get_by_text("no longer logged in")).to_have_count(0)


def test_a_secret_is_masked_when_its_user_becomes_read_only(
    open_page: OpenPage, tars_fleet: InMemoryFleet, live: object
) -> None:
    def get_role(request: Request) -> str:
        return get_user(request) and "ann"

    with serve_app(create_app(tars_fleet, get_role)) as address:
        page = open_page(address, extra_http_headers={"user": "ann"})
        reveal(page)
        log_in(page, "eva")
        expect(page.get_by_text("Read-only")).to_be_visible()
        assert SECRET not in page.evaluate(READ_PAGE)


def test_the_next_user_inherits_nothing_in_an_open_tab(page: Page) -> None:
    reveal(page)
    draft(page)
    control(page, "New entry in headers").fill("a name of ann")
    with page.expect_event("load"):
        log_in(page, "ben")
    expect(page.get_by_role("navigation")).to_contain_text("as ben")
    content = page.evaluate(READ_PAGE)
    assert SECRET not in content
    assert "of ann" not in content


def test_the_next_user_inherits_nothing_after_a_reload(page: Page, address: str) -> None:
    draft(page)
    page.goto("about:blank")
    log_in(page, "ben")
    page.goto(f"{address}/#stt-worker")
    expect(page.get_by_role("navigation")).to_contain_text("as ben")
    assert "of ann" not in page.evaluate(READ_PAGE)


def test_a_page_that_has_not_noticed_the_next_user_cannot_push_as_that_user(
    open_page: OpenPage, tars_fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    def get_late_user(request: Request) -> str:
        return "ben" if request.url.path == "/api/push" else "Zoë 李"

    with serve_app(create_app(tars_fleet, get_late_user)) as address:
        page = open_page(address)
        draft(page)
        push(page)
        expect(page.get_by_label("Last push")).to_contain_text("Nothing was changed")
        assert live.current.prompt == ""


def test_an_old_token_costs_neither_an_edit_nor_access(
    open_page: OpenPage, tars_fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    local = LocalApp(tars_fleet)
    with serve_app(local.app) as address:
        old_link = f"{address}/#token={local.token}"
        page = open_page(old_link)
        reveal(page)
        local.token = "of-the-next-run"
        expect(page.get_by_role("alert")).to_contain_text("Open the URL shown in the terminal")
        assert SECRET not in page.evaluate(READ_PAGE)
        with page.expect_response("**/api/check"):
            control(page, "beams").fill("7")

        for link in (f"{address}/#token={local.token}", old_link):
            page.goto(link)
            expect(page.get_by_role("heading", level=1)).to_have_text("Overview")
            page.goto(f"{address}/#stt-worker")
            expect(push_button(page)).to_be_enabled()
        page.wait_for_function("() => JSON.stringify({ ...sessionStorage }).includes('beams')")
        page.reload()
        push(page)
        expect(page.get_by_role("status")).to_have_text("1 of 1 worker applied it")
        assert live.current.beams == 7


def test_a_firewall_that_denies_an_input_is_not_asked_for_ever(page: Page) -> None:
    page.route("**/api/check", lambda route: route.fulfill(status=403, content_type="text/plain", body="Blocked"))
    control(page, "token").fill("' or 1=1")
    expect(row(page, "token")).to_contain_text("Blocked")
    expect(control(page, "token")).to_have_value("' or 1=1")


def test_a_read_only_user_is_told_so_on_every_page_and_in_an_alarm(
    open_page: OpenPage, address: str, tars_fleet: InMemoryFleet
) -> None:
    tars_fleet.push("stt-worker", {"beams": "many"}, force=True)
    page = open_page(address, extra_http_headers={"user": "eva"})
    for title in ("History", "Overview"):
        page.get_by_role("navigation").get_by_role("link", name=title).click()
        expect(page.get_by_role("heading", level=1)).to_have_text(title)
        expect(page.get_by_text("Read-only", exact=True)).to_be_in_viewport()
    expect(page.get_by_label("Health")).to_contain_text("ask a user with write access")


def test_a_masked_entry_from_the_environment_is_not_called_a_default(
    tab: Page, tars_fleet: InMemoryFleet, live: object
) -> None:
    with serve_app(create_app(tars_fleet, lambda _: "ann", reveal_secrets=False)) as address:
        tab.goto(f"{address}/#stt-worker@kitchen")
        expect(control(tab, "headers.region")).to_have_attribute("placeholder", "••••••••")


def test_a_number_is_a_user_name_and_another_object_is_refused(tars_fleet: InMemoryFleet, live: object) -> None:
    body = {"scope": "stt-worker", "values": {"beams": 6}}
    assert TestClient(create_app(tars_fleet, lambda _: 42)).post("/api/push", json=body).status_code == 200
    assert tars_fleet.history("stt-worker")[0].by == "42"
    response = TestClient(create_app(tars_fleet, lambda _: True)).get("/api/services")
    assert response.json() == {"error": "get_user returned a bool. Return the user's name as a string"}

"""The page in headless Chromium, with a real broker, the workers of a robot, and two operators."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from tars_settings import Fleet
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.web import open_browser
from tests.ui.robot import RouterSettings, SttSettings, TtsSettings

FORGET_EDITS = """
if (location.protocol !== "about:") {
  sessionStorage.clear();
  Object.defineProperty(window, "sessionStorage", { value: {} });  // The page stores them until its end.
}
"""

expect.set_options(timeout=60_000)  # On a busy machine, a page needs some seconds.

Command = Callable[[], AbstractContextManager[tuple[subprocess.Popen[str], str]]]
OpenPage = Callable[..., Page]


def control(page: Page, key: str) -> Locator:
    return page.get_by_label(key, exact=True)


def push_button(page: Page) -> Locator:
    return page.get_by_role("button", name="Push to ")


def push(page: Page) -> None:
    push_button(page).click()


def expire_in(page: Page, duration: str) -> None:
    page.get_by_role("radio", name="For a while").check()
    page.get_by_label("Expiry").select_option(f"Expires in {duration}")


def undo(page: Page, name: str) -> None:
    """Press a button that undoes a push, and confirm what the page shows. "Roll back" is that of the last push."""
    (page.get_by_label("Last push") if name == "Roll back" else page).get_by_role("button", name=name).first.click()
    page.get_by_label("Rollback", exact=True).get_by_role("button", name="Roll back").click()


def open_history(page: Page) -> None:
    """Go from a scope's page to its history. `page.go_back()` returns."""
    page.get_by_role("link", name="History of").click()


def row(page: Page, key: str) -> Locator:
    return page.get_by_role("listitem").filter(has=control(page, key))


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BrokerFleet]:
    with Mosquitto() as broker:
        yield BrokerFleet(broker, tmp_path_factory.mktemp("fleet"))


@pytest.fixture(scope="module")
def workers(fleet: BrokerFleet) -> Iterator[dict[str, WorkerProcess]]:
    """Three workers that recognise speech. The one in the studio has a group, and a language of its own."""
    environments = {room: fleet.environment(room) for room in ("hallway", "kitchen", "studio")}
    environments["studio"] |= {"STT_LANGUAGE": "en", "TARS_SETTINGS_GROUPS": "rev-b"}
    workers = {room: WorkerProcess(fleet, SttSettings, environment) for room, environment in environments.items()}
    others = [WorkerProcess(fleet, model, environments["kitchen"]) for model in (TtsSettings, RouterSettings)]
    yield workers
    for worker in (*workers.values(), *others):
        worker.kill()


@pytest.fixture(scope="module")
def ui_command(fleet: BrokerFleet, workers: object) -> Command:
    """Runs `tars-settings ui` as the user ann, and yields the process and the address that it prints."""
    variables = fleet.environment("laptop") | {"LOGNAME": "ann"}
    variables["TARS_SETTINGS_WRITER_KEY"] = str(fleet.operator("laptop").config.writer_key)
    command = [sys.executable, "-m", "tars_settings", "ui", "--no-browser"]

    @contextmanager
    def run() -> Iterator[tuple[subprocess.Popen[str], str]]:
        with subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout
            try:
                yield process, process.stdout.readline().strip()
            finally:
                process.kill()

    return run


@pytest.fixture(scope="module")
def address(ui_command: Command) -> Iterator[str]:
    with ui_command() as (_, address):
        yield address


@pytest.fixture(scope="module")
def ben(fleet: BrokerFleet, workers: object) -> Iterator[Fleet]:
    """Another operator, who uses Python or the command line."""
    with pytest.MonkeyPatch.context() as patch, fleet.operator("desk") as ben:
        patch.setenv("LOGNAME", "ben")
        yield ben


@pytest.fixture(scope="module")
def browser(workers: object) -> Iterator[Browser]:
    with open_browser() as browser:
        yield browser


@pytest.fixture(scope="module")
def problems() -> list[object]:
    """Errors of the pages, and their requests to other hosts."""
    return []


@pytest.fixture(scope="module")
def new_page(browser: Browser, problems: list[object]) -> Callable[..., Page]:
    def create(**options: object) -> Page:
        page = browser.new_page(**options)
        page.on("pageerror", problems.append)
        page.on("request", lambda request: request.url.startswith("http://127.0.0.1:") or problems.append(request.url))
        return page

    return create


@pytest.fixture(scope="module")
def tab(new_page: Callable[..., Page]) -> Page:
    """A tab of the browser for tests that need only one: each new tab takes a second."""
    return new_page()


@pytest.fixture
def open_page(new_page: Callable[..., Page], problems: list[object]) -> Iterator[OpenPage]:
    """Opens the page of `stt-worker`, by default in a new tab.

    The test fails if the page has an error or sends a request to another host.
    """
    pages = []

    def open_(address: str, tab: Page | None = None, **options: object) -> Page:
        page = tab or new_page(**options)
        pages.append(page)
        page.goto(address)
        expect(page.get_by_role("heading", level=1)).to_have_text("Overview")
        page.get_by_role("main").get_by_role("link", name="stt-worker", exact=True).first.click()
        expect(page.get_by_role("heading", level=1)).to_have_text("stt-worker")
        return page

    yield open_
    for page in pages:
        page.unroute_all(behavior="ignoreErrors")  # An unused fault would hit the next test in this tab.
        page.evaluate(FORGET_EDITS)
        page.goto("about:blank")
    errors = problems.copy()
    problems.clear()
    assert not errors


@pytest.fixture
def page(open_page: OpenPage, address: str, tab: Page) -> Page:
    return open_page(address, tab)

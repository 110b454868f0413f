"""The page in headless Chromium, with a real broker, the workers of a robot, and two operators."""

import os
import subprocess
import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from tars_settings import Fleet
from tars_settings.ui import create_app
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.runtimes import change_runtime
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.robot import RouterSettings, SttSettings, TtsSettings
from tests.ui.tabs import SharedBrowser, Tab

Command = Callable[..., AbstractContextManager[tuple[subprocess.Popen[str], str]]]
OpenPage = Callable[..., Page]

BROWSER = pytest.StashKey[SharedBrowser]()


def pytest_itemcollected(item: pytest.Item) -> None:
    """Let tests fork workers while the browser runs. asyncio may wait for Playwright in a thread that holds no lock."""
    item.add_marker(pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    """Close the browser before a test of another folder, which Playwright's event loop and processes would disturb."""
    try:
        return (yield)
    finally:
        is_leaving = nextitem is None or not nextitem.path.is_relative_to(Path(__file__).parent)
        if is_leaving and BROWSER in item.config.stash:
            item.config.stash[BROWSER].close()


@pytest.fixture(scope="session")
def shared_browser(pytestconfig: pytest.Config) -> Iterator[SharedBrowser]:
    browser = pytestconfig.stash[BROWSER] = SharedBrowser()
    yield browser
    browser.close()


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
    everyone = [*workers.values(), *others]
    wait_until(lambda: all(worker.state.status.state == "ready" for worker in everyone))
    yield workers
    for worker in everyone:
        worker.kill()


@pytest.fixture(scope="module")
def ui_command(fleet: BrokerFleet, workers: object) -> Command:
    """Runs `tars-settings ui` as the user ann, and yields the process and the address that it prints."""
    variables = fleet.environment("laptop") | {"LOGNAME": "ann"}
    variables["TARS_SETTINGS_WRITER_KEY"] = str(fleet.operator("laptop").config.writer_key)
    command = [sys.executable, "-m", "tars_settings", "ui", "--no-browser"]

    @contextmanager
    def run(**options: Any) -> Iterator[tuple[subprocess.Popen[str], str]]:
        environment = os.environ | variables
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True, **options) as process:
            assert process.stdout
            try:
                yield process, process.stdout.readline().strip()
            finally:
                process.kill()

    return run


@pytest.fixture(scope="module")
def ann(fleet: BrokerFleet, workers: object) -> Iterator[Fleet]:
    """The operator behind the page."""
    with fleet.operator("laptop") as ann:
        change_runtime(ann, query_timeout_s=30.0)  # On a busy machine, workers need seconds to respond.
        yield ann


@pytest.fixture(scope="module")
def ben(fleet: BrokerFleet, workers: object) -> Iterator[Fleet]:
    """Another operator, who uses Python or the command line."""
    with pytest.MonkeyPatch.context() as patch, fleet.operator("desk") as ben:
        patch.setenv("LOGNAME", "ben")
        change_runtime(ben, query_timeout_s=30.0)
        yield ben


@pytest.fixture(scope="module")
def server(ann: Fleet) -> Iterator[str]:
    app = create_app(ann, lambda _: "ann")
    with serve_app(app) as address:
        yield address
    app.state.rollouts.close()


@pytest.fixture
def address(server: str, ann: Fleet, ben: Fleet) -> str:
    """The address of the page. Both operators have received all earlier pushes."""
    ann.refresh()
    ben.refresh()
    return server


@pytest.fixture(scope="module")
def shared_tab(shared_browser: SharedBrowser) -> Iterator[Tab]:
    tab = Tab(shared_browser.get())
    yield tab
    tab.page.close()


@pytest.fixture
def page(address: str, shared_tab: Tab, request: pytest.FixtureRequest) -> Iterator[Page]:
    """The page of `stt-worker`, as an earlier test has loaded it. With `--release`, each test loads it.

    A test that changes the page's scripts or the browser needs `own_page`.
    """
    failures = request.session.testsfailed
    shared_tab.show(address, "stt-worker")
    yield shared_tab.page
    if request.config.getoption("release") or request.session.testsfailed > failures:
        shared_tab.unload()
    else:
        shared_tab.forget_input()
    shared_tab.assert_no_problems()


@pytest.fixture
def tab(shared_tab: Tab) -> Iterator[Page]:
    """A blank tab."""
    shared_tab.unload()
    yield shared_tab.page
    shared_tab.unload()
    shared_tab.assert_no_problems()


@pytest.fixture
def new_tab(shared_browser: SharedBrowser) -> Iterator[Callable[..., Page]]:
    """Opens a blank tab that no other test uses, with options of Playwright's `new_page`."""
    tabs = []

    def open_(**options: object) -> Page:
        tabs.append(Tab(shared_browser.get(), **options))
        return tabs[-1].page

    yield open_
    for tab in tabs:
        tab.page.unroute_all(behavior="ignoreErrors")
        tab.page.close()
    for tab in tabs:
        tab.assert_no_problems()


@pytest.fixture
def open_page(new_tab: Callable[..., Page]) -> OpenPage:
    """Opens an address in a new tab, and goes from the overview to the page of `stt-worker`."""

    def open_(address: str, **options: object) -> Page:
        page = new_tab(**options)
        page.goto(address)
        expect(page.get_by_role("heading", level=1)).to_have_text("Overview")
        page.get_by_role("main").get_by_role("link", name="stt-worker", exact=True).first.click()
        expect(page.get_by_role("heading", level=1)).to_have_text("stt-worker")
        return page

    return open_


@pytest.fixture
def own_page(address: str, open_page: OpenPage) -> Page:
    """The page of `stt-worker` in a tab that no other test uses."""
    return open_page(address)

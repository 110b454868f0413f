"""A browser for consecutive test files, and a tab for the tests of one file.

Loading the page costs more than most tests do. So a tab keeps the page loaded, and only resets what the user has done.
"""

from contextlib import ExitStack
from typing import Any

from playwright.sync_api import Browser, Page, expect

from tests.support.web import open_browser
from tests.ui.actions import set_screen

WIDTH, HEIGHT = 1280, 720
RECONNECT_SOON = """{
  const RECONNECT_MS = 2000; // as in model.js
  const { setTimeout } = window;
  window.setTimeout = (action, ms) => setTimeout(action, ms === RECONNECT_MS ? 250 : ms);
}"""
FORGET_INPUT = """async () => {
  const { model, pause } = await import("./state/model.js");
  const { at, everywhere } = await import("./state/places.js");
  while (everywhere().some(({ push }) => push?.isRunning)) await pause(10);
  const untouched = at(""); // No route has this name.
  for (const place of everywhere()) Object.assign(place, structuredClone(untouched));
  model.secrets = {};
  model.failure = "";
  model.update();
}"""
SHOW_AGAIN = """async (scope) => {
  const { model, pause } = await import("./state/model.js");
  const { state } = model;
  history.replaceState(null, "", `#${scope}`);
  dispatchEvent(new Event("refresh"));
  while (model.state === state) await pause(10);
  document.body.replaceChildren(); // The elements have the focus, and know which details are open.
  model.update();
  scrollTo(0, 0);
}"""
CLEAR_STORAGE = """
if (location.protocol === "http:") {
  localStorage.clear();
  sessionStorage.clear();
  Object.defineProperty(window, "sessionStorage", { value: {} }); // The page stores its edits until its end.
}
"""


class SharedBrowser:
    """A browser that starts when it is needed, also after `close`."""

    def __init__(self) -> None:
        self._stack = ExitStack()
        self._browser: Browser | None = None

    def get(self) -> Browser:
        if self._browser is None:
            self._browser = self._stack.enter_context(open_browser())
        return self._browser

    def close(self) -> None:
        self._browser = None
        self._stack.close()


class Tab:
    """A tab with cookies and storage of its own, which records errors of the page and requests to other hosts."""

    def __init__(self, browser: Browser, **options: Any) -> None:
        self._problems: list[object] = []
        self._loaded_address = ""
        self.page: Page = browser.new_page(**options)
        self.page.set_default_timeout(60_000)
        self.page.add_init_script(RECONNECT_SOON)
        self.page.on("pageerror", lambda error: self._problems.append(error))
        self.page.on("request", lambda request: self._check_host(request.url))

    def show(self, address: str, scope: str) -> None:
        """Show the current state of a scope, and load the page only if the tab does not have it yet."""
        if address == self._loaded_address:
            self.page.evaluate(SHOW_AGAIN, scope)
        else:
            self.unload()
            self.page.goto(f"{address}/#{scope}")
            self._loaded_address = address
        expect(self.page.get_by_role("heading", level=1)).to_have_text(scope)

    def forget_input(self) -> None:
        """Wait for the page's pushes, then forget its edits, filters, results and revealed secrets."""
        self._reset_emulation()
        self.page.evaluate(FORGET_INPUT)

    def unload(self) -> None:
        """Leave the tab blank."""
        self._loaded_address = ""
        if self.page.url != "about:blank":
            self.page.evaluate(CLEAR_STORAGE)
            self.page.goto("about:blank")
        self._reset_emulation()

    def assert_no_problems(self) -> None:
        """Fail if the page has had an error or has sent a request to another host since the last call."""
        problems, self._problems = self._problems, []
        assert not problems

    def _reset_emulation(self) -> None:
        self.page.unroute_all(behavior="ignoreErrors")  # An unused fault would hit the next test.
        set_screen(self.page, WIDTH, height=HEIGHT)

    def _check_host(self, url: str) -> None:
        if not url.startswith(("http://127.0.0.1:", "http://robot.test:")):
            self._problems.append(url)

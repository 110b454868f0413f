"""A web server and a browser for tests of the page."""

import logging
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from playwright.sync_api import Browser, sync_playwright
from uvicorn import Config, Server

from tests.support.programs import find_program

FLAGS = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-quic",
    "--disable-sync",
    "--host-resolver-rules=MAP robot.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


def _is_not_about_a_route(record: logging.LogRecord) -> bool:
    """A request that a test has left unanswered is logged when its task is collected, in whichever test runs then."""
    return "Page._on_route()" not in record.getMessage()


@contextmanager
def open_browser() -> Iterator[Browser]:
    """Yield a Chromium without windows. The headless shell is preferred, because it needs less processor time.

    Inside the block, Playwright runs an event loop in this thread, so `asyncio.run` needs another thread.
    """
    program = find_program("chromium-headless-shell", "chromium")
    logging.getLogger("asyncio").addFilter(_is_not_about_a_route)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=FLAGS)
        yield browser
        browser.close()


@contextmanager
def serve_app(app: Any) -> Iterator[str]:
    """Yield the address of an ASGI application that runs in a thread."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        # Unlike a browser, `route.fetch` fails if the server closes an idle connection just as it is reused.
        server = Server(
            Config(app, log_level="warning", ws="none", timeout_graceful_shutdown=1, timeout_keep_alive=3600)
        )
        thread = threading.Thread(target=server.run, args=([listener],))
        thread.start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            server.should_exit = True
            thread.join()

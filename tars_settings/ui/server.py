"""`tars-settings ui`: a server on this computer for the person who has started it."""

import os
import re
import secrets
import signal
import socket
import sys
import webbrowser
from hmac import compare_digest

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from uvicorn import Config, Server

from tars_settings.errors import TarsSettingsError
from tars_settings.fleet.credentials import login_name
from tars_settings.fleet.fleet import Fleet
from tars_settings.ui.application import create_app
from tars_settings.ui.security import HEADERS

LOOPBACK_HOST = re.compile(r"(127\.0\.0\.1|localhost|\[::1\])(:\d+)?")


def serve(fleet: Fleet, port: int = 0, open_browser: bool = True) -> None:
    """Show the fleet on a local page until Ctrl-C. The page's address is printed first.

    Raises TarsSettingsError if the port cannot be used.
    """
    page = Page(fleet)
    with socket.socket() as listener:
        if os.name != "nt":  # On Windows, two servers could then have the same port.
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind(("127.0.0.1", port))
            listener.listen()  # The browser can connect before the server runs.
        except OSError as error:
            raise TarsSettingsError(f"port {port} cannot be used: {error.strerror}. Choose another one") from None
        server = Server(Config(page.app, log_level="warning", lifespan="off", ws="none", timeout_graceful_shutdown=3))
        # The server handles Ctrl-C only when it runs. Before that, an exception could get lost while asyncio starts.
        previous = signal.signal(signal.SIGINT, server.handle_exit)
        address = f"http://127.0.0.1:{listener.getsockname()[1]}"
        print(f"{address}/#token={page.token}\nPress Ctrl-C to end.", flush=True)  # noqa: T201
        # Without a screen, Python would start a text browser in this terminal.
        if open_browser and (sys.platform != "linux" or {"DISPLAY", "WAYLAND_DISPLAY"} & os.environ.keys()):
            webbrowser.open(f"{address}/open/{page.single_use_code}")
        server.run([listener])
        signal.signal(signal.SIGINT, previous)


class Page:
    """The application for browsers on this computer that know a token."""

    def __init__(self, fleet: Fleet) -> None:
        self.token = secrets.token_urlsafe()
        self.single_use_code = secrets.token_urlsafe()
        """Opens the page once. The browser gets this and not the token, because other users can read command lines."""
        self.app = Starlette(routes=[Route("/open/{code}", self.open), Mount("/", create_app(fleet, self.get_user))])

    def open(self, request: Request) -> Response:
        """Lead the browser that this process has started to the page."""
        code, self.single_use_code = self.single_use_code, ""
        if not code or not compare_digest(code.encode(), request.path_params["code"].encode()):
            return PlainTextResponse("This link works once. Open the address that the terminal shows.", 403, HEADERS)
        return RedirectResponse(f"/#token={self.token}", 303, HEADERS)

    def get_user(self, request: Request) -> str:
        """Return who has started this process. Raises HTTPException for requests that do not come from the page."""
        host = request.headers.get("host", "")
        is_own_website = request.headers.get("origin", f"http://{host}") == f"http://{host}"
        if not (LOOPBACK_HOST.fullmatch(host) and is_own_website):  # A stranger's domain can lead here (DNS rebinding).
            raise HTTPException(403, "This page only answers itself, as 127.0.0.1 or localhost.")
        authorization = request.headers.get("authorization", "")
        is_allowed = compare_digest(authorization.encode(), f"Bearer {self.token}".encode())
        if request.url.path.startswith("/api/") and not is_allowed:
            raise HTTPException(403, "Open the address that the terminal shows. It contains the key to this page.")
        return login_name() or "operator"

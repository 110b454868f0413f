"""What protects the page: a login, browsers that keep it away from other websites, and a log.

The log names who looked at a secret, and who was refused something. `docs/change/web-page.rst` has its fields.
"""

import logging
import time
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from inspect import isawaitable
from typing import Any
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct
from msgspec.structs import asdict
from starlette.concurrency import run_in_threadpool
from starlette.datastructures import Headers, MutableHeaders
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from tars_settings.errors import TarsSettingsError
from tars_settings.limits import MAX_FILE_BYTES
from tars_settings.text import printable

GetUser = Callable[[Request], str | Awaitable[str]]
"""Returns the name of the person who is logged in."""
ANOTHER_WEBSITE = (
    "This request comes from another website, or a proxy changes its Host header. In nginx, write: "
    "proxy_set_header Host $http_host;"
)
HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
    "X-Accel-Buffering": "no",  # Otherwise nginx keeps news until it has some kilobytes.
}
LOGIN_CHECK_S = 60.0
"""How long a stream goes on after the end of a login."""
_log = logging.getLogger("tars_settings.audit")


def add_headers(app: ASGIApp, frame_ancestors: str) -> ASGIApp:
    """Return an application whose responses have headers, so browsers neither store nor give them to other websites."""
    policy = HEADERS["Content-Security-Policy"].replace("ancestors 'none'", f"ancestors {frame_ancestors}")

    async def run(scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(HEADERS | {"Content-Security-Policy": policy})
            await send(message)

        await app(scope, receive, send_with_headers)

    return run


def require_login(app: ASGIApp, get_user: GetUser) -> ASGIApp:
    """Return an application that refuses strangers, and what another website sends with the cookies of a person."""

    async def run(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "websocket":
            await send({"type": "websocket.close"})
            return
        request = Request(scope, receive)
        request.state.find_user = partial(_find_user, request, get_user)
        try:
            if request.method == "POST" and _is_from_another_website(request.headers):
                raise HTTPException(403, ANOTHER_WEBSITE)
            request.state.user = await request.state.find_user()
        except HTTPException as error:
            if request.method == "POST":  # The first request of a browser also lacks a login.
                await _log_stranger_or_reader(request, error.detail)
            raise
        await app(scope, receive, send)

    return run


async def _find_user(request: Request, get_user: GetUser, method: str = "") -> str:
    """Return who is logged in. Raises HTTPException if nobody is, or if this person may not use the *method*."""
    request = Request({**request.scope, "method": method or request.method}, request.receive)
    result = await run_in_threadpool(get_user, request)
    user = await result if isawaitable(result) else result
    if not user:
        raise HTTPException(401, "Log in first.")
    return user


async def may_change(request: Request) -> bool:
    """Return whether the person who sends a request could also send a change."""
    if request.method == "POST":  # This is one.
        return True
    try:
        return bool(await request.state.find_user(method="POST"))
    except HTTPException:
        return False


async def while_logged_in(content: AsyncIterable[Any], find_user: Callable[[], Awaitable[str]]) -> AsyncIterator[Any]:
    """Yield the parts of a stream until *find_user* refuses its reader."""
    checked_s = time.monotonic()
    with suppress(HTTPException):
        async for part in content:
            if time.monotonic() - checked_s > LOGIN_CHECK_S:
                await find_user()
                checked_s = time.monotonic()
            yield part


def _is_from_another_website(headers: Headers) -> bool:
    if site := headers.get("sec-fetch-site"):  # Browsers leave it out for addresses with http://.
        return site not in ("same-origin", "none")
    if headers.get("x-requested-with") == "tars-settings":  # Browsers let only the page send this.
        return False
    return "origin" in headers and urlsplit(headers["origin"]).netloc != headers.get("host")


def audited(
    function: Callable[..., Any], request: Request, arguments: Mapping[str, Any], *, reveals: bool
) -> Callable[..., Any]:
    """Return a function that does the same, and logs who has requested it if it reveals a secret or fails."""

    def run(**options: Any) -> Any:
        try:
            result = function(**options)
        except (TarsSettingsError, HTTPException) as error:
            log_refusal(request, str(getattr(error, "detail", error)), arguments)
            raise
        if reveals:
            _log_event("revealed", "%(user)s looked at %(keys)s of %(scope)s", request, arguments)
        return result

    return run


async def read_body(request: Request) -> bytes:
    """Return the body of a request. Raises HTTPException if it is too large."""
    body = bytearray()
    async for part in request.stream():
        body += part
        if len(body) > MAX_FILE_BYTES:  # The rest is not read.
            raise HTTPException(413, f"the request is larger than {MAX_FILE_BYTES} bytes")
    return bytes(body)


class _Subject(Struct):
    """What a request is about, as far as the log names it."""

    scope: str = ""
    key: str = ""
    values: dict[str, Any] = {}
    texts: dict[str, Any] = {}
    unset: tuple[str, ...] = ()


async def _log_stranger_or_reader(request: Request, reason: str) -> None:
    """Log that a person may not send changes. If this person may read, the log also names the person and the keys."""
    subject = _Subject()
    with suppress(HTTPException, msgspec.DecodeError, RecursionError):
        request.state.user = await request.state.find_user(method="GET")
        subject = msgspec.json.decode(await read_body(request), type=_Subject)
    log_refusal(request, reason, asdict(subject))


def log_refusal(request: Request, reason: str, arguments: Mapping[str, Any]) -> None:
    """Log that a request changed and revealed nothing."""
    text = "%(user)s was refused %(route)s for %(keys)s of %(scope)s: %(reason)s"
    _log_event("refused", text, request, arguments, reason=reason)


def _log_event(event: str, text: str, request: Request, arguments: Mapping[str, Any], **more: str) -> None:
    keys = [key for name in ("values", "texts", "unset") for key in arguments.get(name, ())] + [arguments.get("key")]
    fields = {
        "user": getattr(request.state, "user", ""),
        "route": getattr(request.state, "route", request.scope["path"]),
        "scope": arguments.get("scope", ""),
        "keys": ", ".join(filter(None, keys)),
        **more,
    }
    fields = {name: printable(value) for name, value in fields.items()}  # People type these texts.
    _log.warning(text, fields, extra=fields | {"event": event})  # Without configuration, Python hides lower levels.

"""The page and its routes as an ASGI application, for `tars-settings ui` and for other applications."""

import mimetypes
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import asdict
from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import BaseRoute, Mount, Route
from starlette.staticfiles import StaticFiles
from starlette.types import Scope

from tars_settings.errors import BrokerError, ConflictError, TarsSettingsError
from tars_settings.fleet.fleet import Fleet
from tars_settings.ui.answers import PushAnswer, describe_error
from tars_settings.ui.openapi import describe_routes
from tars_settings.ui.routes import OPERATIONS, Operation, Routes
from tars_settings.ui.security import (
    GetUser,
    add_headers,
    audited,
    may_change,
    read_body,
    require_login,
    while_logged_in,
)
from tars_settings.ui.streams import JSON_LINES, stream_push


def create_app(
    fleet: Fleet, get_user: GetUser, *, reveal_secrets: bool = True, frame_ancestors: str = "'self'"
) -> Starlette:
    """Return the page of a fleet as an application, which FastAPI and Starlette can mount below any path.

    Args:
        fleet: The first request opens it if it is not open. While the broker is away, the page says so.
        get_user: Called with each request, and each minute of a stream. It returns the name of the person who is logged
            in, for the history. If nobody is, it returns nothing or raises HTTPException, like dependencies of FastAPI.
            It is also asked whether a person could use the other method, GET or POST.
        reveal_secrets: Whether people can look at secrets, and at texts from the environments of workers. They can
            always replace secrets.
        frame_ancestors: Which other websites can show the page in a frame, such as `https://home.lan`.
    """
    # On Windows, some programs register scripts as plain text, and browsers do not run those.
    mimetypes.add_type("text/javascript", ".js")
    routes: list[BaseRoute] = [
        Route(operation.path + end, _endpoint(fleet, reveal_secrets, operation), methods=[operation.method])
        for operation in OPERATIONS
        for end in ("", "/")  # Litestar adds a slash.
    ]
    routes += [
        Route("/api/openapi.json", lambda request: _json(describe_routes(request.scope.get("root_path", "")))),
        Mount("/api", _refuse_unknown_route),
        Mount("/", StaticFiles(directory=Path(__file__).parent / "static", html=True)),
    ]
    return Starlette(
        routes=[Mount("/", routes=routes, middleware=[Middleware(require_login, get_user=get_user)])],
        middleware=[Middleware(add_headers, frame_ancestors=frame_ancestors)],
        exception_handlers={HTTPException: _answer_error, TarsSettingsError: _answer_error},
    )


def _endpoint(fleet: Fleet, reveal_secrets: bool, operation: Operation) -> Callable[[Request], Awaitable[Response]]:
    """Return a function that reads a request, calls a method of `Routes`, and answers with its result."""

    async def answer(request: Request) -> Response:
        request.state.route = request.scope["root_path"] + operation.path
        arguments = await _read(request, operation.question)
        await run_in_threadpool(fleet.open)  # Until the first request, the application needs no broker.
        has_insight = reveal_secrets and await may_change(request)
        routes = Routes(fleet if has_insight else fleet.for_readers(), reveal_secrets)
        run: Callable[..., Any] = partial(operation.function, routes, **arguments)
        if operation.method == "POST":
            run = audited(run, request, arguments, reveals=operation.reveals)
        if operation.has_options:
            run = partial(run, by=request.state.user)
        if operation.answer is PushAnswer and JSON_LINES in request.headers.get("accept", ""):
            return stream_push(run)
        result = await run_in_threadpool(run)
        if isinstance(result, StreamingResponse) and request.method == "HEAD":
            return Response(headers=result.headers)  # Otherwise the connection waits for the end of the stream.
        if isinstance(result, StreamingResponse):
            result.body_iterator = while_logged_in(result.body_iterator, request.state.find_user)
        return result if isinstance(result, Response) else _json(result)

    return answer


async def _read(request: Request, type_: type[Struct]) -> dict[str, Any]:
    """Return the arguments in a request."""
    try:
        if request.method == "POST":
            return asdict(msgspec.json.decode(await read_body(request), type=type_))
        return asdict(msgspec.convert(dict(request.query_params), type_, strict=False))
    except msgspec.DecodeError as error:
        raise HTTPException(400, f"the request is not valid: {error}") from None
    except RecursionError:
        raise HTTPException(400, "the request has too many levels") from None


async def _refuse_unknown_route(scope: Scope, *_: object) -> None:
    path = scope["path"].removeprefix(scope["root_path"].removesuffix("/api"))
    raise HTTPException(404, f"{scope['method']} {path} does not exist. /api/openapi.json describes all routes")


def _answer_error(request: Request, error: Exception) -> Response:
    """Answer with the sentence that the command line would print."""
    if isinstance(error, HTTPException):
        return _json({"error": error.detail}, error.status_code, error.headers)
    status = 409 if isinstance(error, ConflictError) else 503 if isinstance(error, BrokerError) else 400
    return _json(describe_error(error) if request.method == "POST" else {"error": str(error)}, status)


def _json(content: object, status: int = 200, headers: Mapping[str, str] | None = None) -> Response:
    return Response(msgspec.json.encode(content), status, headers, "application/json")

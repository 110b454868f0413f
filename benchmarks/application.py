"""What the library costs inside a running application."""

import asyncio
import time
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.report import Figures, Options, Row, take_turns
from tars_settings import Settings
from tars_settings.integrations import asgi, wsgi
from tars_settings.testing import InMemoryFleet

REQUESTS = 20_000


class WebSettings(Settings, service="web"):
    rate: int = 1


def measure(directory: Path, options: Options) -> list[Row]:
    return [_measure_middleware(1 if options.is_quick else 15)]


def _measure_middleware(rounds: int) -> Row:
    with InMemoryFleet() as fleet:
        live = fleet.join(WebSettings)
        cases = {
            "ours": partial(_serve, wsgi.SettingsMiddleware(_wsgi_app, live), asgi.SettingsMiddleware(_asgi_app, live)),
            "bare": partial(_serve, _wsgi_app, _asgi_app),
        }
        times = take_turns(cases, rounds)
    metric = "CPU per request through the WSGI / ASGI middleware"
    return Row(metric, "µs", times["ours"], (), times["bare"], "the empty application")


def _wsgi_app(environ: Any, start_response: Any) -> list[bytes]:
    start_response("200 OK", [])
    return [b""]


async def _asgi_app(scope: Any, receive: Any, send: Any) -> None:
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body"})


def _serve(wsgi_app: Any, asgi_app: Any) -> Figures:
    start_s = time.thread_time()
    for _ in range(REQUESTS):
        wsgi_app({}, lambda *_: None)
    middle_s = time.thread_time()
    asyncio.run(_serve_asgi(asgi_app))
    return [seconds / REQUESTS * 1e6 for seconds in (middle_s - start_s, time.thread_time() - middle_s)]


async def _serve_asgi(app: Any) -> None:
    async def send(message: Any) -> None:
        pass

    for _ in range(REQUESTS):
        await app({"type": "http"}, None, send)

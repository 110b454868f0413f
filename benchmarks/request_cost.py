"""The CPU time that counting adds to an empty request on a canary."""

import asyncio
import time
from collections.abc import Callable
from contextlib import nullcontext
from typing import Any

from benchmarks.report import Figures, Row, take_turns
from tars_settings import RolloutResult, Settings
from tars_settings.integrations import asgi, wsgi
from tars_settings.testing import InMemoryFleet

REQUESTS = 20_000
PATH = "/orders/17"


class WebSettings(Settings, service="web"):
    rate: int = 1


def wsgi_app(environ: Any, start_response: Any) -> list[bytes]:
    start_response("200 OK", [])
    return [b""]


async def asgi_app(scope: Any, receive: Any, send: Any) -> None:
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body"})


def serve_wsgi(app: Any) -> None:
    for _ in range(REQUESTS):
        app({"PATH_INFO": PATH}, lambda *_: None)


def serve_asgi(app: Any) -> None:
    async def send(message: Any) -> None:
        pass

    async def serve() -> None:
        for _ in range(REQUESTS):
            await app({"type": "http", "path": PATH}, None, send)

    asyncio.run(serve())


def run_blocks(track: Any) -> None:
    for _ in range(REQUESTS):
        with track("messages"):
            pass


def cpu_us(serve: Callable[[Any], None], subject: Any) -> float:
    start_s = time.thread_time()
    serve(subject)
    return (time.thread_time() - start_s) / REQUESTS * 1e6


def measure_requests(rounds: int) -> list[Row]:
    """Compare each middleware with the bare application, and `track` with a `with` block that does nothing."""
    with InMemoryFleet() as fleet:
        live = fleet.join(WebSettings, groups=["canary"])
        counted_wsgi, counted_asgi = wsgi.SettingsMiddleware(wsgi_app, live), asgi.SettingsMiddleware(asgi_app, live)
        cases = {
            "middleware": lambda: [cpu_us(serve_wsgi, counted_wsgi), cpu_us(serve_asgi, counted_asgi)],
            "bare": lambda: [cpu_us(serve_wsgi, wsgi_app), cpu_us(serve_asgi, asgi_app)],
            "track": lambda: [cpu_us(run_blocks, live.track)],
            "empty": lambda: [cpu_us(run_blocks, nullcontext)],
        }
        times: dict[str, Figures] = {}

        def serve_while_baking(progress: RolloutResult) -> None:
            if progress.bake_left_s is not None:
                times.update(take_turns(cases, rounds))

        options = {"bake_s": 0, "require_work": True, "on_progress": serve_while_baking}
        assert fleet.roll_out("web", {"rate": 2}, canary=["canary"], **options).is_ok
    metric = "CPU per empty request in a canary stage, through the WSGI / ASGI middleware"
    return [
        Row(metric, "µs", times["middleware"], (), times["bare"], "the bare application"),
        Row("The same for ``live.track``", "µs", times["track"], (), times["empty"], "``nullcontext``"),
    ]

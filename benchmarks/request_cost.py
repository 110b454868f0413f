"""A canary that serves empty requests for each line of its input, and prints the microseconds of CPU time for one.

It also runs with an earlier release, so it imports nothing else from this project.
"""

import asyncio
import sys
import time
from collections.abc import Callable
from typing import Any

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


def track(live: Any) -> None:
    for _ in range(REQUESTS):
        with live.track("messages"):
            pass


def cpu_us(serve: Callable[[Any], None], subject: Any) -> float:
    start_s = time.thread_time()
    serve(subject)
    return (time.thread_time() - start_s) / REQUESTS * 1e6


def main() -> None:
    with InMemoryFleet() as fleet:
        live = fleet.join(WebSettings, groups=["canary"])
        cases = [
            (serve_wsgi, wsgi.SettingsMiddleware(wsgi_app, live)),
            (serve_asgi, asgi.SettingsMiddleware(asgi_app, live)),
        ]
        if hasattr(live, "track"):
            cases.append((track, live))

        def serve_while_baking(progress: RolloutResult) -> None:
            if progress.bake_left_s is not None:
                for _ in sys.stdin:
                    print(*(cpu_us(*case) for case in cases), flush=True)

        fleet.roll_out("web", {"rate": 2}, canary=["canary"], bake_s=0, on_progress=serve_while_baking)


if __name__ == "__main__":
    main()

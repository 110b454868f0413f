"""What the library costs inside a running application."""

import asyncio
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from benchmarks.report import Figures, Options, Row, take_turns
from tars_settings import Settings
from tars_settings.integrations import asgi, wsgi
from tars_settings.testing import InMemoryFleet
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.waiting import wait_for_worker

REQUESTS = 20_000
SETTINGS = 72
DOTENV_LINES = 600
SETTLE_S = 0.3
"""Long enough for a worker to save a push."""
WORKER = f"""
import sys, time
from pydantic import create_model
from tars_settings import Settings, join
class Base(Settings, service="speech", env_file=sys.argv[1], extra="ignore"):
    pass
with join(create_model("Speech", __base__=Base, **{{f"option_{{n}}": (int, 0) for n in range({SETTINGS})}})()):
    for _ in sys.stdin:
        print(time.process_time(), flush=True)
"""


class WebSettings(Settings, service="web"):
    rate: int = 1


def measure(directory: Path, options: Options) -> list[Row]:
    rounds = 1 if options.is_quick else 15
    return [_measure_query(directory, rounds), _measure_middleware(rounds)]


def _measure_query(directory: Path, rounds: int) -> Row:
    """Compare a query of all values with a push, on a worker whose other settings all come from a shared file."""
    dotenv = directory / "shared.env"
    dotenv.write_text("".join(f"# About option {n}\nOPTION_{n}={n}\n" for n in range(1, DOTENV_LINES // 2 + 1)))
    with Mosquitto() as broker:
        fleet, values = BrokerFleet(broker, directory), count(1)
        command, pipe = [sys.executable, "-c", WORKER, str(dotenv)], subprocess.PIPE
        with (
            subprocess.Popen(command, env=fleet.environment("pi"), stdin=pipe, stdout=pipe, bufsize=0) as worker,
            fleet.operator() as operator,
        ):
            wait_for_worker(operator, "speech")

            def query() -> None:
                assert len(operator.ask(operator.workers())["speech@pi"].settings) == SETTINGS

            def push() -> None:
                assert operator.push("speech", {"option_0": next(values)}).applied

            cpu = take_turns({it.__name__: partial(_worker_cpu_ms, worker, it) for it in (query, push)}, rounds)
    metric = f"Worker CPU per query of all {SETTINGS} values, with a ``.env`` of {DOTENV_LINES} lines"
    return Row(metric, "ms", cpu["query"], (), cpu["push"], "a push")


def _worker_cpu_ms(worker: Any, action: Callable[[], None]) -> Figures:
    worker.stdin.write(b"\n")
    before_s = float(worker.stdout.readline())
    action()
    time.sleep(SETTLE_S)
    worker.stdin.write(b"\n")
    return [(float(worker.stdout.readline()) - before_s) * 1000]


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

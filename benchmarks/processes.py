"""The costs of whole processes: the `get` command, a worker's startup and memory, and reading a setting."""

import subprocess
import sys
import time
from collections.abc import Mapping
from contextlib import closing
from functools import partial
from pathlib import Path
from timeit import timeit

from pydantic_settings import BaseSettings

from benchmarks.report import Figures, Row, take_turns
from benchmarks.systems import Etcd, TarsSettings
from benchmarks.workload import COMMAND, KEY, KEYS, SERVICE, Workers, run, settings_class
from tars_settings import Live

_FIELDS = "".join(f"    {key}: int = 0\n" for key in KEYS)
# Each worker prints the setting as soon as it can, and runs until its input is closed.
OURS = f"""
import sys
from tars_settings import Settings, join
class Model(Settings, service="{SERVICE}"):
{_FIELDS}
with join(Model) as live:
    print(live.current.{KEY}, flush=True)
    live.wait_until_ready()
    sys.stdin.read()
"""
ETCD = f"""
import asyncio, os, sys
from etcd_client import Client
from pydantic_settings import BaseSettings
class Model(BaseSettings):
{_FIELDS}
async def main():
    async with Client([f"http://127.0.0.1:{{sys.argv[1]}}"]).connect() as client:
        pairs = await client.get_prefix(b"settings/")
        settings = Model(**{{bytes(key)[9:].decode(): bytes(value) for key, value in pairs}})
        print(settings.{KEY}, flush=True)
        sys.stdin.read()
        os._exit(0)
asyncio.run(main())
"""
BARE = f"""
import sys
from paho.mqtt.client import CallbackAPIVersion, Client
from pydantic_settings import BaseSettings
class Model(BaseSettings):
{_FIELDS}
settings, client = Model({KEY}=1), Client(CallbackAPIVersion.VERSION2)
client.connect_async("127.0.0.1", int(sys.argv[1]))
client.loop_start()
print(settings.{KEY}, flush=True)
sys.stdin.read()
"""
SETTLE_S = 0.3
READS = 200_000


def measure(directory: Path, is_quick: bool) -> list[Row]:
    with closing(TarsSettings(directory)) as ours, closing(Etcd(directory)) as etcd:
        with closing(Workers(ours, 1)):
            ours.wait_for_workers(1)
            laptop, endpoint = ours.environment("laptop"), f"--endpoints=127.0.0.1:{etcd.port}"
            commands = {
                "ours": partial(_run, [COMMAND, "get", SERVICE, KEY], laptop),
                "etcd": partial(_run, ["etcdctl", endpoint, "get", f"settings/{KEY}"], etcd.environment),
                "python": partial(_run, [sys.executable, "-c", "pass"], laptop),
            }
            get = take_turns(commands, 1 if is_quick else 15).values()

        host = ours.environment("pi")
        run([sys.executable, "-c", OURS], host)  # Fills the local cache.
        workers = {
            "ours": partial(_start, OURS, 0, host),
            "etcd": partial(_start, ETCD, etcd.port, etcd.environment),
            "bare": partial(_start, BARE, ours.broker.port, host),
        }
        starts = take_turns(workers, 1 if is_quick else 7).values()

        with Live(ours.model, config=ours.fleet.operator("reader").config) as live:
            live.wait_until_ready()
            objects = {"ours": live, "plain": _Holder(settings_class(BaseSettings)())}
            reads = take_turns({name: partial(_read, it) for name, it in objects.items()}, 1 if is_quick else 15)

    baseline = "pydantic-settings and paho"
    return [
        Row("``tars-settings get``, wall time", "ms", *get, "``python -c pass``"),
        Row("Worker startup with ``join``", "ms", *(figures[:1] for figures in starts), baseline),
        Row("Worker memory", "MB", *(figures[1:] for figures in starts), baseline),
        Row("Reading ``live.current.x``", "ns", reads["ours"], (), reads["plain"], "a pydantic attribute"),
    ]


class _Holder:
    def __init__(self, settings: BaseSettings) -> None:
        self.current = settings


def _read(holder: object) -> Figures:
    return [timeit(f"holder.current.{KEY}", globals={"holder": holder}, number=READS) / READS * 1e9]


def _run(command: list[str], environment: Mapping[str, str]) -> Figures:
    start_s = time.perf_counter()
    run(command, environment)
    return [(time.perf_counter() - start_s) * 1000]


def _start(code: str, port: int, environment: Mapping[str, str]) -> Figures:
    """Return the milliseconds until a new worker process prints the stored value, and its private megabytes."""
    command, pipe, start_s = [sys.executable, "-c", code, str(port)], subprocess.PIPE, time.perf_counter()
    with subprocess.Popen(command, env=environment, cwd=environment["HOME"], stdin=pipe, stdout=pipe) as worker:
        value, startup_ms = worker.stdout.readline(), (time.perf_counter() - start_s) * 1000
        assert value == b"1\n", f"the worker started with {value!r}"
        time.sleep(SETTLE_S)
        memory_kib = Path(f"/proc/{worker.pid}/smaps_rollup").read_text().partition("Private_Dirty:")[2].split()[0]
    return startup_ms, int(memory_kib) * 1024 / 1e6

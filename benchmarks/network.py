"""The round trips and bytes of commands, each on a new connection without TLS."""

from collections.abc import Callable
from contextlib import closing
from functools import partial
from itertools import count
from pathlib import Path

from benchmarks.crowd import BROKER_OPTIONS, Crowd
from benchmarks.proxy import Proxy
from benchmarks.report import Figures, Row, take_turns
from benchmarks.systems import Etcd, TarsSettings
from benchmarks.workload import COMMAND, KEY, KEYS, SERVICE, Workers, run

ROUND_TRIP_S = 0.1
OTHER_WORKERS, OTHER_SERVICES = 3_000, 60


def measure(directory: Path, is_quick: bool) -> list[Row]:
    with (
        closing(TarsSettings(directory, broker_options=BROKER_OPTIONS)) as ours,
        closing(Etcd(directory)) as etcd,
        closing(Workers(ours, 1)) as our_worker,
        closing(Workers(etcd, 1)) as etcd_worker,
    ):
        our_worker.wait(1)
        etcd_worker.wait(1)
        ours.wait_for_workers(1)
        values, rounds = count(2), 1 if is_quick else 3

        def command(*arguments: str) -> Figures:
            def call(port: int) -> None:
                run([COMMAND, *arguments], ours.environment("laptop", f"mqtt://127.0.0.1:{port}"))

            return _count(ours.broker.port, call)

        cases = {
            "get": partial(command, "get", SERVICE, KEY),
            "status": partial(command, "status"),
            "push": lambda: command("push", SERVICE, f"{KEY}={next(values)}"),
            "etcd get": partial(_count, etcd.port, partial(etcd.read, f"settings/{KEY}")),
            "etcd status": partial(_count, etcd.port, partial(etcd.read, "acks/")),
            "etcd push": lambda: _count(etcd.port, lambda port: etcd.connect(1, port)(next(values))),
        }
        alone = take_turns(cases, rounds, warm_ups=0 if is_quick else 1)

        for n in range(6):
            Crowd(ours, f"service-{n}", OTHER_WORKERS // 6)
        crowded = take_turns({name: cases[name] for name in ("get", "push")}, rounds, warm_ups=0)
        ours.broker.forget(*(topic for topic in ours.broker.retained() if "/service-" in topic))

        for n in range(OTHER_SERVICES):
            for suffix in ("", *(f"@site-{site}" for site in range(9))):
                ours.seed(f"service-{n}{suffix}", [dict.fromkeys(KEYS[:5], n)])
        many_services = take_turns({"get": cases["get"]}, rounds, warm_ups=0)["get"]

    def pick(results: dict[str, Figures], index: int, *names: str) -> Figures:
        return [results[name][index] for name in names]

    return [
        Row(
            "Round trips of ``get`` / ``status`` / ``push``",
            "",
            pick(alone, 0, "get", "status", "push"),
            pick(alone, 0, "etcd get", "etcd status", "etcd push"),
        ),
        Row(
            f"Traffic of ``get`` / ``push``, with {OTHER_WORKERS:,} workers in other services",
            "KB",
            pick(crowded, 1, "get", "push"),
            pick(alone, 1, "etcd get", "etcd push"),
            pick(alone, 1, "get", "push"),
            "without those workers",
        ),
        Row(
            f"Traffic of ``get``, with {OTHER_SERVICES} other services of 10 scopes each",
            "KB",
            many_services[1:],
            alone["etcd get"][1:],
            alone["get"][1:],
            "without those services",
        ),
    ]


def _count(server_port: int, call: Callable[[int], object]) -> Figures:
    """Return the round trips and kilobytes of *call*, which gets the port of a new proxy."""
    proxy = Proxy(server_port, ROUND_TRIP_S)
    call(proxy.port)
    return proxy.round_trips, proxy.bytes / 1000

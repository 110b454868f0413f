"""The round trips and bytes of commands, each on a new connection without TLS."""

from collections.abc import Callable
from contextlib import closing
from functools import partial
from itertools import count
from pathlib import Path

from benchmarks.crowd import BROKER_OPTIONS, Crowd, Template, record_template
from benchmarks.proxy import Proxy
from benchmarks.report import Figures, Options, Row, take_turns
from benchmarks.settings_classes import KEY, pushed_values
from benchmarks.systems import Etcd, TarsSettings
from benchmarks.workload import COMMAND, SERVICE, Workers, run

ROUND_TRIP_S = 0.1
WORKERS, OTHER_SERVICES = 3_000, 60
SITES = 4
"""With the service itself and five overrides, this gives each of the other services ten scopes."""


def measure(directory: Path, options: Options) -> list[Row]:
    with (
        closing(TarsSettings(directory, is_small=options.is_small, broker_options=BROKER_OPTIONS)) as ours,
        closing(Etcd(directory, is_small=options.is_small)) as etcd,
        closing(Workers(ours, 1)) as our_worker,
        closing(Workers(etcd, 1)) as etcd_worker,
    ):
        our_worker.wait(1)
        etcd_worker.wait(1)
        template = record_template(ours)
        ours.wait_for_workers(1)
        values, rounds = count(2), 1 if options.is_quick else 3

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
        alone = take_turns(cases, rounds, warm_ups=0 if options.is_quick else 1)

        for n in range(OTHER_SERVICES):
            _add_service(ours, template, f"service-{n}", is_small=options.is_small)
        other_services = take_turns({name: cases[name] for name in ("get", "push")}, rounds, warm_ups=0)
        ours.broker.forget(*(topic for topic in ours.broker.retained() if "/service-" in topic))

        Crowd(ours, template, SERVICE).join(WORKERS - 1)
        same_service = take_turns({"get": cases["get"]}, rounds, warm_ups=0 if options.is_quick else 1)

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
            f"Traffic of ``get`` / ``push``, with {WORKERS:,} workers in {OTHER_SERVICES} other services",
            "KB",
            pick(other_services, 1, "get", "push"),
            pick(alone, 1, "etcd get", "etcd push"),
            pick(alone, 1, "get", "push"),
            "without those services",
        ),
        Row(
            f"Traffic of ``get``, with {WORKERS:,} workers in the service",
            "KB",
            pick(same_service, 1, "get"),
            pick(alone, 1, "etcd get"),
            pick(alone, 1, "get"),
            "with one worker",
        ),
    ]


def _add_service(system: TarsSettings, template: Template, service: str, *, is_small: bool) -> None:
    values = pushed_values(is_small=is_small, count=9)
    system.seed(service, [values])
    for site in range(SITES):
        system.seed(f"{service}@site-{site}", [values])
    Crowd(system, template, service).join(WORKERS // OTHER_SERVICES)


def _count(server_port: int, call: Callable[[int], object]) -> Figures:
    """Return the round trips and kilobytes of *call*, which gets the port of a new proxy."""
    proxy = Proxy(server_port, ROUND_TRIP_S)
    call(proxy.port)
    return proxy.round_trips, proxy.bytes / 1000

"""A worker's traffic per push, while idle and on a link that keeps dropping, including TCP/IP headers.

The worker's timers use the runtime's clock, which is advanced from timer to timer. paho sends its pings by the real
clock, so one ping is measured and multiplied.
"""

import math
import os
import socket
import ssl
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from pathlib import Path
from statistics import median

from benchmarks.proxy import Proxy
from benchmarks.report import Options, Row
from benchmarks.settings_classes import KEY
from benchmarks.systems import Etcd, TarsSettings
from benchmarks.workload import SERVICE, TIMEOUT_S, Workers
from tars_settings import Live, join
from tars_settings.connection.mqtt import KEEPALIVE_S
from tars_settings.connection.runtime import Runtime, use_runtime
from tars_settings.protocol.gossip.bridge_rebroadcast import CHANGE_DELAY_S
from tars_settings.testing.clock import FakeClock
from tests.support.brokers import Mosquitto
from tests.support.servers import packet
from tests.support.waiting import wait_until

METERED_KEEPALIVE_S = 600
DROPS_PER_DAY = 20
HEADER_BYTES = 52
"""IPv4 and TCP with timestamps."""
HOUR_S = 3600
DAY_S = 24 * HOUR_S
MONTH_S = 30 * DAY_S
WARM_UP_S = 2 * HOUR_S
"""Longer than the extra rebroadcasts that follow a push."""
MAX_STEP_S = 60
QUIET_S = 0.05
"""Longer than a delayed ACK."""
PUSHES = 5
AFTER_PUSH_S = 3 * CHANGE_DELAY_S
"""Long enough for the read-back, and for a rebroadcast if the worker made one."""
LAST_ACK_S = 0.3
CONNECT, PINGREQ = 0x10, 0xC0


def measure(directory: Path, options: Options) -> list[Row]:
    counts = (50,) if options.is_small else (50, 200)
    # etcd's client does not survive a fork, so each measurement gets a new process.
    with ProcessPoolExecutor(2, max_tasks_per_child=1) as pool:
        keepalives = (None, METERED_KEEPALIVE_S)
        months = [pool.submit(_measure_month, directory, options, it, drops_per_day=0) for it in keepalives]
        unsteady = pool.submit(_measure_month, directory, options, METERED_KEEPALIVE_S, drops_per_day=DROPS_PER_DAY)
        pushes = [pool.submit(_measure_push, directory, options, count) for count in counts]
        etcd_pushes = [pool.submit(_measure_etcd_push, directory, options, count) for count in counts]
    return [
        Row(
            f"Metered worker's traffic per push, with {' / '.join(map(str, counts))} pushed settings",
            "KB",
            [run.result() for run in pushes],
            [run.result() for run in etcd_pushes],
        ),
        Row(
            f"Idle worker's traffic with TLS, by default / with ``?keepalive={METERED_KEEPALIVE_S}``",
            "MB a month",
            [run.result() for run in months],
        ),
        Row(
            f"The same with ``?keepalive={METERED_KEEPALIVE_S}`` and {DROPS_PER_DAY} dropped connections a day",
            "MB a month",
            [unsteady.result()],
            decimals=1,
        ),
    ]


def _measure_push(directory: Path, options: Options, pushed: int) -> float:
    """Return the kilobytes that a change of one setting costs a metered worker, including the next minute."""
    (home := directory / f"push-{pushed}").mkdir()
    with closing(TarsSettings(home, is_small=options.is_small, pushed=pushed)) as system:
        proxy, clock = Proxy(system.broker.port), FakeClock()
        url, runtime = f"mqtt://127.0.0.1:{proxy.port}?keepalive={METERED_KEEPALIVE_S}", Runtime(clock=clock)
        os.environ |= system.environment("pi", url)
        samples = []
        with (
            use_runtime(url, runtime),
            use_runtime(system.broker.url, runtime),
            join(system.class_or_instance()) as live,
        ):
            live.wait_until_ready()
            _advance(live, clock, proxy, 3 * AFTER_PUSH_S)  # Until the traffic of connecting has ended.
            for value in range(2, 2 + PUSHES):
                before = _settled_wire_bytes(proxy)
                with system.fleet.operator() as fleet:
                    result = fleet.push(SERVICE, {KEY: value}, timeout_s=TIMEOUT_S)
                assert result.applied, result
                assert not result.unvalidated, result
                _advance(live, clock, proxy, AFTER_PUSH_S)
                samples.append(_settled_wire_bytes(proxy) - before)
            assert proxy.connections == 1, "the worker reconnected"
    return median(samples) / 1000


def _measure_etcd_push(directory: Path, options: Options, pushed: int) -> float:
    """Return the kilobytes that a change of one setting costs etcd's worker, including its acknowledgement."""
    (home := directory / f"etcd-{pushed}").mkdir()
    with closing(Etcd(home, is_small=options.is_small, pushed=pushed)) as system:
        proxy, samples = Proxy(system.port), []
        system.worker_port = proxy.port
        with closing(Workers(system, 1)) as worker:
            worker.wait(1)
            push = system.connect(1)
            for value in range(2, 2 + PUSHES):
                before = _settled_wire_bytes(proxy)
                push(value)
                samples.append(_settled_wire_bytes(proxy) - before)
            assert proxy.connections == 1, "the worker has several connections"
    return median(samples) / 1000


def _measure_month(directory: Path, options: Options, keepalive_s: int | None, *, drops_per_day: int) -> float:
    """Return the megabytes of 30 days, extrapolated from one day on the worker's clock."""
    (home := directory / f"month-{keepalive_s}-{drops_per_day}").mkdir()
    periods_per_day = drops_per_day or 24
    periods, period_s = 1 if options.is_quick else periods_per_day, DAY_S / periods_per_day
    with closing(TarsSettings(home, is_small=options.is_small, scheme="mqtts")) as system:
        proxy, clock = Proxy(system.broker.port), FakeClock()
        url = system.broker.url.replace(f":{system.broker.port}?", f":{proxy.port}?")
        url += f"&keepalive={keepalive_s}" if keepalive_s else ""
        os.environ |= system.environment("pi", url) | {"TARS_SETTINGS_GROUPS": "berlin,rev-b"}
        with use_runtime(url, Runtime(clock=clock)), join(system.class_or_instance()) as live:
            live.wait_until_ready()
            _advance(live, clock, proxy, WARM_UP_S)
            start_s, before = clock.monotonic(), _wire_bytes(proxy)
            for _ in range(periods):
                if drops_per_day:
                    _drop_connection(live, proxy)
                _advance(live, clock, proxy, period_s)
            assert proxy.connections == 1 + (periods if drops_per_day else 0), "the worker reconnected by itself"
            bytes_per_s = (_wire_bytes(proxy) - before) / (clock.monotonic() - start_s)
        bytes_per_s += _measure_ping(system.broker) / (keepalive_s or KEEPALIVE_S)
    return bytes_per_s * MONTH_S / 1e6


def _drop_connection(live: Live, proxy: Proxy) -> None:
    """Cut the worker's connection, and block until it has caught up on a new one."""
    client = live.latest_run.worker.client
    catch_ups = client.peer.completed_catch_ups
    proxy.wait_until_quiet(LAST_ACK_S)
    client.hurry_until(math.inf)  # The backoff counts real time, in which these sessions are short.
    proxy.drop()
    wait_until(lambda: client.peer.completed_catch_ups > catch_ups)
    proxy.wait_until_quiet(LAST_ACK_S)


def _advance(live: Live, clock: FakeClock, proxy: Proxy, duration_s: float) -> None:
    """Advance the clock, and let the worker finish each exchange that falls due."""
    worker, end_s = live.latest_run.worker, clock.monotonic() + duration_s

    def until_next_timer_s() -> float:
        with worker.client.notifier.lock:
            return min(worker.client.peer.next_timer_s, worker.next_timer_s) - clock.monotonic()

    while clock.monotonic() < end_s:
        step_s = until_next_timer_s()
        clock.advance(min(max(step_s, 0), MAX_STEP_S))
        worker.client.wake()
        wait_until(lambda: until_next_timer_s() > 0 and not worker.client.peer.is_catching_up)
        time.sleep(0.01 if step_s <= MAX_STEP_S else 0.001)
        proxy.wait_until_quiet(QUIET_S)


def _measure_ping(broker: Mosquitto) -> int:
    """Return the bytes of one MQTT ping and its response."""
    proxy, context = Proxy(broker.port), ssl.create_default_context(cafile=broker.certificate.ca)
    with context.wrap_socket(socket.create_connection(("127.0.0.1", proxy.port)), server_hostname="127.0.0.1") as tls:
        for request in (packet(CONNECT, b"\0\4MQTT\4\2\0\0\0\0"), packet(PINGREQ, b"")):
            before = _wire_bytes(proxy)
            tls.sendall(request)
            tls.recv(4)
            time.sleep(0.5)  # The last ACK is delayed.
        return _wire_bytes(proxy) - before


def _settled_wire_bytes(proxy: Proxy) -> int:
    proxy.wait_until_quiet(LAST_ACK_S)
    return _wire_bytes(proxy)


def _wire_bytes(proxy: Proxy) -> int:
    return proxy.bytes + HEADER_BYTES * proxy.segments()

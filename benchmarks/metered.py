"""A worker's traffic per push and while idle, including TCP/IP headers.

The worker's timers use the runtime's clock, which is advanced from timer to timer. paho sends its pings by the real
clock, so one ping is measured and multiplied.
"""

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
from benchmarks.systems import TOPICS, Etcd, TarsSettings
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
HEADER_BYTES = 52
"""IPv4 and TCP with timestamps."""
HOUR_S = 3600
MONTH_S = 30 * 24 * HOUR_S
WARM_UP_S = 2 * HOUR_S
"""Longer than the extra rebroadcasts that follow a push."""
MAX_STEP_S = 60
QUIET_S = 0.05
"""Longer than a delayed ACK."""
PUSHES = 5
AFTER_PUSH_S = 3 * CHANGE_DELAY_S
"""Longer than the delay of the rebroadcast."""
LAST_ACK_S = 0.3
CONNECT, PINGREQ = 0x10, 0xC0


def measure(directory: Path, options: Options) -> list[Row]:
    duration_s = (1 if options.is_quick else 24) * HOUR_S
    counts = (50,) if options.is_small else (50, 200)
    # etcd's client does not survive a fork, so each measurement gets a new process.
    with ProcessPoolExecutor(2, max_tasks_per_child=1) as pool:
        keepalives = (None, METERED_KEEPALIVE_S)
        months = [pool.submit(_measure_month, directory, options, it, duration_s) for it in keepalives]
        pushes = [pool.submit(_measure_push, directory, options, count) for count in counts]
        etcd_pushes = [pool.submit(_measure_etcd_push, directory, options, count) for count in counts]
    return [
        Row(
            f"Worker's traffic per push, with {' / '.join(map(str, counts))} pushed settings",
            "KB",
            [run.result() for run in pushes],
            [run.result() for run in etcd_pushes],
        ),
        Row(
            f"Idle worker's traffic with TLS, by default / with ``?keepalive={METERED_KEEPALIVE_S}``",
            "MB a month",
            [run.result() for run in months],
        ),
    ]


def _measure_push(directory: Path, options: Options, pushed: int) -> float:
    """Return the kilobytes that a change of one setting costs a worker, up to and including the rebroadcast."""
    (home := directory / f"push-{pushed}").mkdir()
    with closing(TarsSettings(home, is_small=options.is_small, pushed=pushed)) as system:
        proxy, clock = Proxy(system.broker.port), FakeClock()
        url, runtime = f"mqtt://127.0.0.1:{proxy.port}?keepalive={METERED_KEEPALIVE_S}", Runtime(clock=clock)
        os.environ |= system.environment("pi", url)
        journal = TOPICS.journal(SERVICE, system.fleet.writers[0].key_id)
        samples = []
        with (
            use_runtime(url, runtime),
            use_runtime(system.broker.url, runtime),
            join(system.class_or_instance()) as live,
        ):
            live.wait_until_ready()
            _advance(live, clock, proxy, 3 * AFTER_PUSH_S)  # Connecting causes rebroadcasts too.
            for value in range(2, 2 + PUSHES):
                before = _settled_wire_bytes(proxy)
                with system.fleet.operator() as fleet:
                    result = fleet.push(SERVICE, {KEY: value}, timeout_s=TIMEOUT_S)
                assert result.applied, result
                assert not result.unvalidated, result
                message = system.broker.retained(journal)
                _advance(live, clock, proxy, AFTER_PUSH_S)
                samples.append(_settled_wire_bytes(proxy) - before)
                assert system.broker.retained(journal) != message, "the worker did not rebroadcast the push"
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


def _measure_month(directory: Path, options: Options, keepalive_s: int | None, duration_s: float) -> float:
    """Return the megabytes of 30 days, extrapolated from *duration_s* on the worker's clock."""
    (home := directory / str(keepalive_s)).mkdir()
    with closing(TarsSettings(home, is_small=options.is_small, scheme="mqtts")) as system:
        proxy, clock = Proxy(system.broker.port), FakeClock()
        url = system.broker.url.replace(f":{system.broker.port}?", f":{proxy.port}?")
        url += f"&keepalive={keepalive_s}" if keepalive_s else ""
        os.environ |= system.environment("pi", url) | {"TARS_SETTINGS_GROUPS": "berlin,rev-b"}
        with use_runtime(url, Runtime(clock=clock)), join(system.class_or_instance()) as live:
            live.wait_until_ready()
            _advance(live, clock, proxy, WARM_UP_S)
            start_s, before = clock.monotonic(), _wire_bytes(proxy)
            _advance(live, clock, proxy, duration_s)
            assert proxy.connections == 1, "the worker reconnected"
            bytes_per_s = (_wire_bytes(proxy) - before) / (clock.monotonic() - start_s)
        bytes_per_s += _measure_ping(system.broker) / (keepalive_s or KEEPALIVE_S)
    return bytes_per_s * MONTH_S / 1e6


def _advance(live: Live, clock: FakeClock, proxy: Proxy, duration_s: float) -> None:
    """Advance the clock, and let the worker finish each exchange that falls due."""
    worker, end_s = live._worker, clock.monotonic() + duration_s

    def until_next_timer_s() -> float:
        with worker.client.signal.lock:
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

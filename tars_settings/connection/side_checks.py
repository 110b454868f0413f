"""Questions to the broker that get a connection of their own.

Some brokers deny a topic by closing the connection, which must not interrupt the client's session.
"""

import re
import threading
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import partial
from secrets import token_hex

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.client import CONNECT_TIMEOUT_S
from tars_settings.connection.runtime import Runtime
from tars_settings.connection.servers import has_several_servers, resolve_servers
from tars_settings.connection.transport import Transport
from tars_settings.errors import BrokerError
from tars_settings.protocol.events import Disconnected, Event, Received, Subscribed

UPTIME_TOPIC = "$SYS/broker/uptime"
MAX_UPTIME_LAG_S = 13
"""By default, mosquitto renews its uptime every 11 seconds. The rest allows for rounding."""


def read_uptime_s(broker: BrokerAddress, runtime: Runtime) -> int | None:
    """Return how long ago the last of a broker's servers started, or None if the broker does not tell. Blocks.

    The result can be too low by up to `MAX_UPTIME_LAG_S`. It is 0 if no server responds, because the broker may be
    restarting right now.
    """
    servers = resolve_servers(broker) if has_several_servers(broker) else [broker]
    reads = [run_in_background(partial(_read_server_uptime_s, runtime, server)) for server in servers]
    uptimes_s = []
    for read in reads:
        with suppress(BrokerError):
            uptimes_s.append(read.result())
    if not uptimes_s:
        return 0
    return min((uptime_s for uptime_s in uptimes_s if uptime_s is not None), default=None)


def _read_server_uptime_s(runtime: Runtime, server: BrokerAddress) -> int | None:
    """Return a server's uptime, or None if it has none or denies it. Raises BrokerError if it does not respond."""
    with closing(runtime.transport(server, f"uptime-{token_hex(8)}", None)) as connection:
        connection.open(CONNECT_TIMEOUT_S)
        # Subscribe twice, to learn without a timeout that there is no message. Mosquitto, whose topic this is, sends it
        # before the second response.
        connection.subscribe([UPTIME_TOPIC])
        connection.subscribe([UPTIME_TOPIC])
        responses = 0
        for event in _read_events(connection, CONNECT_TIMEOUT_S):
            if isinstance(event, Received):
                match = re.fullmatch(rb"(\d{1,10})( seconds)?", event.payload)
                return int(match[1]) if match else None
            if isinstance(event, Subscribed):
                responses += 1
            if responses == 2 or isinstance(event, Disconnected):
                return None
    raise BrokerError(f"{server} is not responding")


def run_in_background[T](check: Callable[[], T]) -> Future[T]:
    """Start a check in a thread that, unlike an executor's, does not delay the exit after Ctrl-C or an error."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(check())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, name="tars-settings-check", daemon=True).start()
    return future


def find_writable(server: BrokerAddress, runtime: Runtime, topics: Collection[str], timeout_s: float) -> set[str]:
    """Return the topics on which the broker forwards this login's messages. Blocks until all are back, or a timeout.

    A broker drops an unretained message that it denies without an error, so only its return shows the permission.
    """
    writable: set[str] = set()
    with suppress(BrokerError), closing(runtime.transport(server, f"echo-{token_hex(8)}", None)) as connection:
        connection.open(CONNECT_TIMEOUT_S)
        for topic in topics:
            connection.subscribe([topic])
        for event in _read_events(connection, timeout_s):
            if isinstance(event, Subscribed):
                for topic in event.topics:
                    connection.publish(topic, b"echo", retain=False)
            elif isinstance(event, Received):
                writable.add(event.topic)
            if writable.issuperset(topics):
                break
    return writable


def _read_events(connection: Transport, timeout_s: float) -> Iterator[Event]:
    """Yield a connection's events until it is lost, or *timeout_s* have passed."""
    end_s = time.monotonic() + timeout_s
    while (left_s := end_s - time.monotonic()) > 0:
        for event in connection.poll(left_s):
            yield event
            if isinstance(event, Disconnected):
                return

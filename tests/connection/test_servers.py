"""Server lists, DNS records, retries and the keepalive interval."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tars_settings import Fleet, Settings, fetch, join
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.backoff import Backoff, Failure
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.runtime import Runtime
from tars_settings.connection.servers import TransientError, connect_to_any, has_several_servers, resolve_servers
from tars_settings.errors import BrokerError, ConfigurationError, LoginRefusedError
from tars_settings.fleet.credentials.credentials import without_credentials
from tars_settings.live import fetch as fetch_module
from tars_settings.mask import MASK, mask_passwords
from tars_settings.testing.clock import FakeClock
from tests.connection.sessions import skip_waits, stop_clock
from tests.support.brokers import Mosquitto, Scheme
from tests.support.certificates import Authority
from tests.support.fleets import BrokerFleet
from tests.support.port_ranges import free_port
from tests.support.runtimes import SetRuntime
from tests.support.servers import forward_to_broker, packet, read_packet, serve
from tests.support.waiting import wait_until

pytestmark = pytest.mark.usefixtures("short_waits")

FOREVER_S = 3600
Records = dict[str, list[tuple[str, int]]]


class ApiSettings(Settings, service="api"):
    limit: int = 1


@pytest.fixture
def dns(monkeypatch: pytest.MonkeyPatch) -> Records:
    """The records of all host names. Other names are unknown."""
    records: Records = {}

    def look_up(host: str, port: int, *_: Any, **__: Any) -> list[Any]:
        found = [(host, port)] if host in ("127.0.0.1", "::1") else records.get(host)
        if not found:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return [(socket.AF_INET6 if ":" in it[0] else socket.AF_INET, socket.SOCK_STREAM, 6, "", it) for it in found]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    return records


def unavailable(client: socket.socket) -> None:
    read_packet(client.makefile("rb"))
    client.sendall(packet(0x20, b"\0\x88\0"))


@contextmanager
def sick_server(kind: str) -> Iterator[int]:
    if kind == "refuses":
        yield free_port()
    elif kind == "hangs":
        with socket.create_server(("127.0.0.1", 0)) as server:
            yield server.getsockname()[1]
    else:
        with serve(unavailable if kind == "unavailable" else lambda _: None) as port:
            yield port


def reach(url: str) -> BrokerAddress:
    with closing(Connection(BrokerAddress.parse(url), "test")) as connection:
        connection.open(30)
        return connection.server


def port_of(connection: Connection) -> int:
    return connection.server.endpoint[1]


def url_of(*ports: int) -> str:
    return "mqtt://" + ",".join(f"127.0.0.1:{port}" for port in ports)


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("mqtt://u:hunter2@a,b:1884, c", "mqtt://a:1883,b:1884,c:1883"),
        ("mqtt://u:hunter2,x@a,a:1883", "mqtt://a:1883"),
        ("mqtts://u:hunter2@[::1],b,[fe80::1%25eth0]:1?ca=/a,b", "mqtts://[::1]:8883,b:8883,[fe80::1%eth0]:1"),
        ("wss://u:hunter2@a:1,[::1]/x,y?keepalive=5", "wss://a:1,[::1]:443/x,y"),
    ],
)
def test_a_list_is_parsed_and_its_password_is_hidden(url: str, shown: str) -> None:
    address = BrokerAddress.parse(url)
    assert str(address) == shown
    assert BrokerAddress.parse(without_credentials(url)) == replace(address, username=None, password=None)
    assert mask_passwords(url) == url.replace(str(address.password), MASK)


@pytest.mark.parametrize(
    "rest", [",b", "a,,b", "a,b:x", "a,b:70000", "a,[::1", *(f"a?keepalive={it}" for it in ("", 0, 1, 65536, "5s", -5))]
)
def test_invalid_lists_and_intervals_are_rejected(rest: str) -> None:
    with pytest.raises(ConfigurationError, match="invalid broker URL"):
        BrokerAddress.parse(f"mqtt://{rest}")


@pytest.mark.parametrize("kind", ["refuses", "hangs", "closes", "unavailable"])
def test_a_sick_server_is_skipped(broker: Mosquitto, dns: Records, kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = skip_waits(monkeypatch, lambda connection: kind == "hangs" and port_of(connection) != broker.port)
    start_s = clock.monotonic()
    with sick_server(kind) as port:
        assert reach(url_of(port, broker.port)).port == broker.port
        dns["all.test"] = [("127.0.0.1", port), ("127.0.0.1", broker.port)]
        assert str(reach("mqtt://unknown.test,all.test")) == f"mqtt://all.test:1883 (127.0.0.1:{broker.port})"
    assert clock.monotonic() - start_s == (1 if kind == "hangs" else 0)


def test_the_server_that_failed_last_is_tried_last(monkeypatch: pytest.MonkeyPatch) -> None:
    stop_clock(monkeypatch)  # A healthy server may take any time to respond.
    with Mosquitto() as one, Mosquitto() as two:
        url = url_of(one.port, two.port)
        for down, up in ((one, two), (two, one)):
            down.kill()
            assert reach(url).port == up.port
            down.start()
            assert reach(url).port == up.port


def test_the_dns_record_that_failed_last_is_tried_last(dns: Records) -> None:
    dns["all.test"] = [("127.0.0.1", 1), ("127.0.0.1", 2), ("127.0.0.1", 3)]
    ports = []

    def connect(server: BrokerAddress, _is_first_round: bool) -> None:
        ports.append(server.endpoint[1])
        if ports[-1] == 1:
            raise BrokerError("the server is down")

    for _ in range(2):
        connect_to_any(BrokerAddress.parse("mqtt://all.test"), connect)
    assert ports == [1, 2, 2]


@pytest.mark.parametrize("has_list", [False, True])
def test_only_a_server_on_a_slow_link_gets_a_second_attempt_with_more_time(
    broker: Mosquitto, monkeypatch: pytest.MonkeyPatch, has_list: bool
) -> None:
    attempts, create_connection = [], socket.create_connection

    def connect_in_two_seconds(address: tuple[str, int], timeout: float, **options: Any) -> socket.socket:
        attempts.append(address[1])
        if address[1] != broker.port:
            raise ConnectionRefusedError
        if timeout < 2:
            raise TimeoutError
        return create_connection(address, timeout, **options)

    monkeypatch.setattr(socket, "create_connection", connect_in_two_seconds)
    ports = [broker.port, free_port()] if has_list else [broker.port]
    assert reach(url_of(*ports)).port == broker.port
    assert attempts == [*ports, broker.port]


@pytest.mark.parametrize(("other_host", "is_transient"), [("down.test", True), ("typo.test", False)])
def test_an_unknown_host_is_a_permanent_error_only_if_no_other_server_can_recover(
    dns: Records, other_host: str, is_transient: bool
) -> None:
    dns["down.test"] = [("127.0.0.1", free_port())]
    with pytest.raises(BrokerError, match="unknown host") as raised:
        reach(f"mqtt://unknown.test,{other_host}")
    assert isinstance(raised.value, TransientError) is is_transient


@pytest.mark.parametrize("scheme", ["mqtts", "wss"])
def test_each_server_is_verified_against_its_own_name(scheme: Scheme, dns: Records, tmp_path: Path) -> None:
    certificate = Authority(tmp_path).issue(host="DNS:two.test, IP:127.0.0.1")
    with Mosquitto(scheme, certificate=certificate) as broker, sick_server("hangs") as port:
        dns["one.test"] = dns["three.test"] = [("127.0.0.1", broker.port)]
        dns["two.test"] = [("127.0.0.1", port), ("127.0.0.1", broker.port)]
        assert reach(f"{scheme}://one.test,two.test?ca={certificate.ca}").host == "two.test"
        with pytest.raises(BrokerError, match=r"one\.test.*another host name.*three\.test") as raised:
            reach(f"{scheme}://one.test,three.test?ca={certificate.ca}")
        assert not isinstance(raised.value, TransientError)


def test_a_websocket_handshake_carries_the_host_name(dns: Records) -> None:
    requests = []
    with serve(lambda client: requests.append(client.recv(4096))) as port:
        dns["one.test"] = [("127.0.0.1", port)]
        with pytest.raises(BrokerError):
            reach("ws://one.test:8080")
    assert b"Host: one.test:8080\r\n" in requests[0]


def test_one_record_of_each_family_is_one_server(dns: Records) -> None:
    dns["dual.test"] = [("::1", 1), ("127.0.0.1", 1)]
    dns["all.test"] = [("127.0.0.1", 1), ("127.0.0.1", 2)]
    assert not has_several_servers(BrokerAddress.parse("mqtt://dual.test"))
    assert has_several_servers(BrokerAddress.parse("mqtt://all.test"))
    assert len(resolve_servers(BrokerAddress.parse("mqtt://all.test,unknown.test"))) == 3


def test_only_the_first_of_consecutive_lost_sessions_skips_the_backoff() -> None:
    backoff = Backoff(BrokerAddress.parse("mqtt://one,two"))
    delays = [backoff.next_delay_s(0.1, Failure.SESSION_LOST, can_switch=True) for _ in range(4)]
    assert [delay_s > 0 for delay_s in delays] == [False, True, False, True]


def test_a_worker_moves_on_when_its_server_is_killed(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    for name in ("FIRST_DELAY_S", "MAX_RECONNECT_DELAY_S", "MAX_UNSTABLE_DELAY_S"):
        monkeypatch.setattr(f"tars_settings.connection.backoff.{name}", FOREVER_S)
    monkeypatch.setattr("tars_settings.connection.mqtt.FIRST_ANSWER_S", FOREVER_S)
    with Mosquitto() as first:
        for topic, payload in fleet.broker.retained().items():
            first.publish(topic, payload)
        monkeypatch.setenv("TARS_SETTINGS_BROKER", url_of(first.port, fleet.broker.port))
        with join(ApiSettings) as live, fleet.operator() as operator:
            assert live.wait_until_ready(30)
            operator.push("api", {"limit": 2}, force=True, timeout_s=0)
            first.kill()
            wait_until(lambda: live.current.limit == 2)
    assert f"the connection to {url_of(first.port)} was closed" in caplog.text


@pytest.mark.parametrize("kind", ["refuses", "hangs"])
def test_fetch_with_a_cache_reaches_a_later_server(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch, set_runtime: SetRuntime, kind: str
) -> None:
    with fleet.operator() as operator:
        operator.push("api", {"limit": 2}, force=True)
        fetch(ApiSettings, 30)
        operator.push("api", {"limit": 3}, force=True)
    with sick_server(kind) as one, sick_server(kind) as two, sick_server(kind) as three:
        url = url_of(one, two, three, fleet.broker.port)
        monkeypatch.setenv("TARS_SETTINGS_BROKER", url)
        set_runtime(url, cached_connect_wait_s=FOREVER_S)
        assert fetch(ApiSettings, 60).limit == 3


def test_a_connection_records_when_it_turned_to_the_last_server(
    broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = skip_waits(monkeypatch, lambda connection: port_of(connection) != broker.port)
    start_s = clock.monotonic()
    with sick_server("hangs") as one, sick_server("hangs") as two:
        address = BrokerAddress.parse(url_of(one, two, broker.port))
        with closing(Connection(address, "test")) as connection:
            connection.open(30)
    assert connection.switched_s == start_s + 1


@pytest.mark.parametrize(("last_switch_s", "end_s", "expected_s"), [(0, 9, 1), (1.5, 9, 2.5), (1.5, 2, 2)])
def test_fetch_with_a_cache_waits_anew_for_each_server(
    monkeypatch: pytest.MonkeyPatch, last_switch_s: float, end_s: float, expected_s: float
) -> None:
    clock, transport = FakeClock(stopped_at=0), SimpleNamespace(switched_s=0.0)

    def wait_in_vain(_condition: object, timeout_s: float) -> bool:
        clock.advance(timeout_s)
        transport.switched_s = min(clock.monotonic(), last_switch_s)
        return False

    monkeypatch.setattr(fetch_module, "time", clock)
    client = SimpleNamespace(notifier=SimpleNamespace(wait=wait_in_vain), transport=transport)
    assert not fetch_module._wait_per_server(client, lambda: False, 1, end_s)
    assert clock.monotonic() == expected_s


def operator_at(fleet: BrokerFleet, url: str, retry_s: float = FOREVER_S) -> Fleet:
    return Fleet(replace(fleet.operator().config, broker=url), runtime=Runtime(retry_s=retry_s))


@pytest.mark.parametrize(("fail", "has_list"), [(unavailable, False), (lambda _: None, True)])
def test_a_command_outlasts_an_election(
    fleet: BrokerFleet, fail: Callable[[socket.socket], None], has_list: bool
) -> None:
    failures = threading.Semaphore(2)

    def handle(client: socket.socket) -> None:
        fail(client) if failures.acquire(blocking=False) else forward_to_broker(client, fleet.broker.port)

    with serve(handle) as port, operator_at(fleet, url_of(port, *[free_port()] * has_list)) as operator:
        assert operator.workers() == []


def test_a_command_names_all_servers_when_it_gives_up(fleet: BrokerFleet) -> None:
    ports = sorted((free_port(), free_port()))
    with pytest.raises(BrokerError, match=f"{ports[0]}: connection refused.*{ports[1]}: connection refused"):
        operator_at(fleet, url_of(*ports), retry_s=0.2).open()


def test_a_single_refused_server_and_wrong_credentials_are_not_retried(fleet: BrokerFleet) -> None:
    with pytest.raises(BrokerError, match="Start the broker"):
        operator_at(fleet, f"mqtt://localhost:{free_port()}").open()
    with Mosquitto(password="secret") as broker:
        url = url_of(free_port(), broker.port)
        with pytest.raises(LoginRefusedError):
            reach(url)
        with pytest.raises(BrokerError, match="Check the username and password"):
            operator_at(fleet, url).open()


def test_the_keepalive_interval_is_sent_to_the_broker(broker: Mosquitto) -> None:
    reach(f"{broker.url}?keepalive=7")
    wait_until(lambda: "k7)" in broker.log)

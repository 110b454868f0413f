"""Handshakes that are slow, or fail because of a certificate."""

import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import pytest

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.servers import CertificateError, TransientError
from tars_settings.errors import BrokerError
from tests.connection.sessions import connack, skip_waits, stop_clock
from tests.support.certificates import Authority, Certificate
from tests.support.port_ranges import free_port
from tests.support.servers import packet, read_packet, serve

Handle = Callable[[socket.socket], None]


def open_session(url: str, timeout_s: float = 4, patience_s: float = 60) -> None:
    with closing(Connection(BrokerAddress.parse(url), "test")) as connection:
        connection.open(timeout_s, None, patience_s)


def failure_of(url: str) -> BrokerError:
    with pytest.raises(BrokerError) as raised:
        open_session(url, timeout_s=60)
    return raised.value


class SlowBroker:
    """Answers each CONNECT after a delay on the sessions' clock, and records the protocol levels."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, delay_s: float) -> None:
        self.delay_s, self.ignores_mqtt_5 = delay_s, False
        self.levels: list[int] = []
        self._is_due = threading.Semaphore(0)
        self._has_read = threading.Semaphore(0)
        clock, wait_for_connack = stop_clock(monkeypatch), Connection._wait_for_connack

        def wait(connection: Connection, timeout_s: float) -> None:
            assert self._has_read.acquire(timeout=30)
            self._answers = self.delay_s <= timeout_s and (connection.is_mqtt_3 or not self.ignores_mqtt_5)
            self._is_due.release()
            real_process = connection._process

            def process(left_s: float) -> None:
                clock.advance(self.delay_s if self._answers else left_s)
                if self._answers:
                    real_process(30)

            with monkeypatch.context() as patch:
                patch.setattr(connection, "_process", process)
                wait_for_connack(connection, timeout_s)
            assert self._has_read.acquire(timeout=30)

        monkeypatch.setattr(Connection, "_wait_for_connack", wait)

    def __call__(self, client: socket.socket) -> None:
        level = read_packet(client.makefile("rb"))[1][6]
        self.levels.append(level)
        self._has_read.release()
        assert self._is_due.acquire(timeout=30)
        if self._answers:
            client.sendall(connack(b"") if level == 5 else packet(0x20, b"\0\0"))
        self._has_read.release()
        client.recv(1)


def test_a_broker_that_spoke_mqtt_5_gets_time_to_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    broker = SlowBroker(monkeypatch, delay_s=0)
    with serve(broker) as port:
        open_session(f"mqtt://127.0.0.1:{port}")
        broker.delay_s = 20
        open_session(f"mqtt://127.0.0.1:{port}")
    assert broker.levels == [5, 5]


def test_a_broker_that_is_slow_in_both_versions_is_not_taken_for_an_old_one(monkeypatch: pytest.MonkeyPatch) -> None:
    broker = SlowBroker(monkeypatch, delay_s=10)
    with serve(broker) as port:
        for _ in range(2):
            open_session(f"mqtt://127.0.0.1:{port}")
    assert broker.levels == [5, 4, 5]


def test_a_broker_that_starts_to_ignore_mqtt_5_is_reached_by_the_next_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    broker = SlowBroker(monkeypatch, delay_s=0)
    with serve(broker) as port:
        url = f"mqtt://127.0.0.1:{port}"
        open_session(url)
        broker.ignores_mqtt_5 = True
        with pytest.raises(BrokerError, match="not responding"):
            open_session(url)
        for _ in range(2):
            open_session(url)
    assert broker.levels == [5, 5, 5, 4, 4]


def stay_silent(client: socket.socket) -> None:
    while client.recv(4096):
        pass


@pytest.mark.parametrize(("query", "expected_s"), [("", 13), ("?keepalive=600", 66)])
def test_listed_servers_get_more_time_only_on_a_metered_link(
    monkeypatch: pytest.MonkeyPatch, query: str, expected_s: float
) -> None:
    clock = skip_waits(monkeypatch, lambda _: True)
    start_s = clock.monotonic()
    with serve(stay_silent) as one, serve(stay_silent) as two, pytest.raises(TransientError):
        open_session(f"mqtt://127.0.0.1:{one},127.0.0.1:{two}{query}")
    assert clock.monotonic() - start_s == expected_s


def tls_server(certificate: Certificate, handshakes: list[int], version: ssl.TLSVersion) -> Handle:
    """Return a server that requires a client certificate, and closes without a CONNACK."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=certificate.ca)
    context.load_cert_chain(certificate.cert, certificate.key)
    context.verify_mode, context.maximum_version = ssl.CERT_REQUIRED, version

    def handle(client: socket.socket) -> None:
        handshakes.append(1)
        with suppress(ssl.SSLError), context.wrap_socket(client.dup(), server_side=True) as encrypted:
            encrypted.recv(4096)
            return
        stay_silent(client)  # A reset could overtake the alert.

    return handle


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Certificate]:
    directory: Path = tmp_path_factory.mktemp("certificates")
    authority = Authority(directory)
    return {"valid": authority.issue("valid"), "expired": authority.issue("expired", expired=True)}


def tls_url(mine: Certificate, *ports: int) -> str:
    hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
    return f"mqtts://{hosts}?ca={mine.ca}&cert={mine.cert}&key={mine.key}"


@pytest.mark.posix
def test_a_tls_handshake_may_outlast_the_timeout(
    certificates: dict[str, Certificate], monkeypatch: pytest.MonkeyPatch
) -> None:
    timeouts_s = []

    def record(sock: ssl.SSLSocket) -> None:
        timeouts_s.append(sock.gettimeout())
        raise ConnectionResetError

    stop_clock(monkeypatch)
    monkeypatch.setattr(ssl.SSLSocket, "do_handshake", record)
    with serve(stay_silent) as port, pytest.raises(BrokerError):
        open_session(tls_url(certificates["valid"], port))
    assert timeouts_s == [27]


@pytest.mark.posix
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize(
    ("servers_own", "clients_own", "message"),
    [("expired", "valid", "the broker's certificate has expired"), ("valid", "expired", "expired.pem' has expired")],
)
def test_an_expired_certificate_is_named_after_one_handshake(
    certificates: dict[str, Certificate], servers_own: str, clients_own: str, message: str, version: ssl.TLSVersion
) -> None:
    handshakes: list[int] = []
    with serve(tls_server(certificates[servers_own], handshakes, version)) as port:
        error = failure_of(tls_url(certificates[clients_own], port))
    assert isinstance(error, CertificateError)
    assert message in str(error)
    assert len(handshakes) == 1


@pytest.mark.posix
@pytest.mark.new_interpreter
def test_an_expired_certificate_is_named_if_gevent_patches_after_the_import(
    certificates: dict[str, Certificate],
) -> None:
    program = """
import sys, gevent.monkey
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection

gevent.monkey.patch_all()
Connection(BrokerAddress.parse(sys.argv[1]), "test").open(30)
"""
    with serve(tls_server(certificates["valid"], [], ssl.TLSVersion.TLSv1_3)) as port:
        command = [sys.executable, "-c", program, tls_url(certificates["expired"], port)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert "expired.pem' has expired" in done.stderr


@pytest.mark.posix
def test_closing_without_a_reason_is_a_certificate_failure_only_with_a_client_certificate(
    certificates: dict[str, Certificate],
) -> None:
    valid = certificates["valid"]
    with serve(tls_server(valid, [], ssl.TLSVersion.TLSv1_3)) as port:
        assert isinstance(failure_of(tls_url(valid, port)), CertificateError)
        assert not isinstance(failure_of(f"mqtts://127.0.0.1:{port}?ca={valid.ca}"), CertificateError)


@pytest.mark.posix
def test_a_broker_that_is_down_is_not_a_certificate_failure(certificates: dict[str, Certificate]) -> None:
    with serve(lambda _: None) as proxy_port:
        for port in (proxy_port, free_port()):
            assert not isinstance(failure_of(tls_url(certificates["valid"], port)), CertificateError)


@pytest.mark.posix
@pytest.mark.parametrize(("clients_own", "is_transient"), [("expired", False), ("valid", True)])
def test_a_list_has_a_certificate_failure_only_if_every_server_has(
    certificates: dict[str, Certificate], clients_own: str, is_transient: bool
) -> None:
    handle, mine = tls_server(certificates["valid"], [], ssl.TLSVersion.TLSv1_3), certificates[clients_own]
    with serve(handle) as one, serve(handle) as two:
        error = failure_of(tls_url(mine, one, two))
        assert isinstance(error, CertificateError)
        assert isinstance(error, TransientError) is is_transient
        assert not isinstance(failure_of(tls_url(mine, one, free_port())), CertificateError)

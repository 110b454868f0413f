"""A failed connection closes its socket, and does not leave that to the garbage collector."""

import socket

import pytest

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.errors import BrokerError
from tests.support.servers import serve


@pytest.fixture
def sockets(monkeypatch):
    """Every socket that is created in this test. The references keep the garbage collector from closing them."""
    created = []
    initialize = socket.socket.__init__

    def record(self, *arguments, **options):
        initialize(self, *arguments, **options)
        created.append(self)

    monkeypatch.setattr(socket.socket, "__init__", record)
    return created


def fail_to_connect(url):
    with pytest.raises(BrokerError):
        Connection(BrokerAddress.parse(url), "test").open(timeout_s=30)


def find_clients(sockets, port):
    """Return the open sockets that do not belong to the server on *port*."""
    clients = []
    for candidate in sockets:
        try:
            if candidate.getsockname()[1:2] != (port,):
                clients.append(candidate)
        except OSError:  # It is closed.
            continue
    return clients


def reject_request(client):
    client.recv(4096)
    client.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")


@pytest.mark.parametrize("scheme", ["mqtt", "mqtts", "ws", "wss"])
def test_a_failed_handshake_closes_its_socket(sockets, scheme):
    with serve(reject_request) as port:
        fail_to_connect(f"{scheme}://127.0.0.1:{port}")
        assert find_clients(sockets, port) == []


@pytest.mark.posix
def test_a_missing_unix_socket_leaves_no_socket_open(sockets, tmp_path):
    fail_to_connect(f"mqtt+unix://{tmp_path}/absent")
    assert {created.fileno() for created in sockets} == {-1}


def test_a_socket_of_the_application_stays_open(monkeypatch):
    with socket.socket() as own:

        def traced_connect(*_, exporter=own, **__):
            raise ConnectionRefusedError

        monkeypatch.setattr(socket, "create_connection", traced_connect)
        fail_to_connect("mqtt://127.0.0.1")
        assert own.fileno() != -1

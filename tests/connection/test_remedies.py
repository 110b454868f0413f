"""A connection error does not advise what the user has already done, and following its advice helps."""

import errno
import socket
from contextlib import closing

import pytest

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.errors import BrokerError
from tests.support.brokers import Mosquitto
from tests.support.certificates import Authority

pytestmark = pytest.mark.posix


def connect(url: str) -> None:
    with closing(Connection(BrokerAddress.parse(url), "test")) as connection:
        connection.open(timeout_s=60)


def error_of(url: str) -> str:
    with pytest.raises(BrokerError) as caught:
        connect(url)
    return str(caught.value)


def test_a_broker_that_listens_on_another_address(broker):
    assert "listens on this address" in error_of(f"mqtt://127.0.0.2:{broker.port}")


def test_no_route_to_the_broker(broker, monkeypatch):
    def fail(*_):
        raise OSError(errno.EHOSTUNREACH, "No route to host")

    monkeypatch.setattr(socket.socket, "connect", fail)
    monkeypatch.setattr(socket.socket, "connect_ex", lambda *_: errno.EHOSTUNREACH)
    assert "the network and the broker's host" in error_of(broker.url)


def test_an_incomplete_chain(tmp_path):
    root = Authority(tmp_path)
    intermediate = Authority(tmp_path / "intermediate", parent=root)
    leaf = intermediate.issue()
    with Mosquitto("mqtts", certificate=leaf) as broker:
        url = f"mqtts://127.0.0.1:{broker.port}"
        assert "?ca=FILE" in error_of(url)
        assert error_of(f"{url}?ca={root.ca}").endswith(f"Check '{root.ca}', and that the broker sends its full chain")
        leaf.cert.write_text(leaf.cert.read_text() + intermediate.ca.read_text())
        broker.restart()
        connect(f"{url}?ca={root.ca}")


def test_an_address_that_is_only_in_the_common_name(tmp_path):
    with Mosquitto("mqtts", certificate=Authority(tmp_path).issue("127.0.0.1", host="DNS:localhost")) as broker:
        assert "subjectAltName lacks this IP address" in error_of(broker.url)
        connect(broker.url.replace("127.0.0.1", "localhost"))


def test_an_expired_revocation_list(tmp_path):
    authority = Authority(tmp_path)
    client = authority.issue("client")
    revocation_list = authority.write_revocation_list(expired=True)
    options = ["require_certificate true", f"cafile {authority.ca}", f"crlfile {revocation_list}"]
    with Mosquitto("mqtts", certificate=authority.issue(), options=options) as broker:
        url = f"{broker.url}&cert={client.cert}&key={client.key}"
        assert "clock and revocation list" in error_of(url)
        authority.write_revocation_list(expired=False)
        broker.restart()
        connect(url)

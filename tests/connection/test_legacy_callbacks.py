"""Translating the callbacks of paho-mqtt 1.6. The reason codes are those of the MQTT 5 specification."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from paho.mqtt import client as paho
from paho.mqtt import reasoncodes

from tars_settings.connection.paho_compat import LegacyClient


@pytest.fixture
def legacy(monkeypatch):
    """Return a stand-in for a 1.6 client, and the mock that receives its translated callbacks."""
    if hasattr(reasoncodes, "ReasonCode"):  # Version 2 warns about the old name.
        monkeypatch.setattr(reasoncodes, "ReasonCodes", reasoncodes.ReasonCode)
    new, names = Mock(), ("on_connect", "on_disconnect", "on_subscribe", "on_publish")
    client = SimpleNamespace(_keepalive=30, **{name: getattr(new, name) for name in names})
    LegacyClient.translate_callbacks(client)
    return client, new


def test_the_return_codes_of_mqtt_3_become_reason_codes(legacy):
    client, new = legacy
    for code in range(6):
        client.on_connect(client, None, {}, code)
    assert [it.args[3].value for it in new.on_connect.mock_calls] == [0, 0x84, 0x85, 0x88, 0x86, 0x87]
    client.on_subscribe(client, None, 7, [0, 0x80])
    assert [it.value for it in new.on_subscribe.call_args.args[3]] == [0, 0x80]


def test_only_a_reason_code_means_that_the_server_has_closed_the_session(legacy):
    client, new = legacy
    for reason in (paho.MQTT_ERR_KEEPALIVE, paho.MQTT_ERR_CONN_LOST, SimpleNamespace(value=0x97)):
        client.on_disconnect(client, None, reason)
    seen = [(it.args[2].is_disconnect_packet_from_server, it.args[3].value) for it in new.on_disconnect.mock_calls]
    assert seen == [(False, 0x8D), (False, 0x80), (True, 0x97)]


@pytest.mark.parametrize(("packet", "reason"), [(b"\0\7", 0), (b"\0\7\x87\0", 0x87)])
def test_a_puback_without_a_reason_code_is_a_success(legacy, packet, reason):
    client, new = legacy
    client._in_packet, client._out_messages = {"packet": packet}, {7: Mock()}
    client.on_publish(client, None, 7)
    assert new.on_publish.call_args.args[3].value == reason

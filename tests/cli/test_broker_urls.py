"""Broker URLs with symbols work where a user types, saves or pastes them, and their passwords stay hidden."""

import re
import string
import subprocess
from io import StringIO
from pathlib import Path

import pytest
from dotenv import dotenv_values

from tars_settings.cli.views import keys
from tars_settings.connection.address import BrokerAddress
from tars_settings.errors import ConfigurationError
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person

NAME = "TARS_SETTINGS_BROKER"


def read_in_shell(line: str) -> str:
    script = f'export {line}\nprintf %s "${line.partition("=")[0]}"'
    return subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True).stdout


def find_line(output: str) -> str:
    (line,) = [line for line in output.splitlines() if line.startswith(f"{NAME}=")]
    return line


def test_any_password_is_accepted_once_it_is_encoded_as_the_error_advises() -> None:
    with pytest.raises(ConfigurationError) as error:
        BrokerAddress.parse("mqtt://ann:a[b]c@broker")
    advised = {int(code, 16): f"%{code}" for code in re.findall("%([0-9A-F]{2})", str(error.value))}
    encoded = string.punctuation.translate(advised)
    assert BrokerAddress.parse(f"mqtt://ann:{encoded}@broker").password == string.punctuation


def test_the_next_command_logs_in_with_the_backslashes_that_init_has_saved(tmp_path: Path) -> None:
    password = r"open\\sesame"
    with Mosquitto(password=password) as broker:
        ann = Person("ann", tmp_path)
        ann.type("init", f"mqtt://worker:{password}@127.0.0.1:{broker.port}")
        ann.type("status")


@pytest.mark.parametrize("password", ["/sesame", "42/sesame", "/open/sesame"])
def test_a_password_that_is_taken_for_a_websocket_path_is_not_shown(password: str) -> None:
    address = BrokerAddress.parse(f"wss://ann:{password}@broker/mqtt")
    assert "sesame" not in f"{address} {address!r}"


def test_an_ordinary_websocket_path_is_shown() -> None:
    assert str(BrokerAddress.parse("wss://ann:sesame@broker/fleet")) == "wss://broker:443/fleet"


@pytest.mark.posix
@pytest.mark.parametrize("password", ["a&b", "a;b", "a$b", "a(b", "a b", "a'b", 'a"b', r"a\\b"])
def test_a_shell_and_a_dotenv_file_read_the_password_that_a_terminal_shows(
    monkeypatch: pytest.MonkeyPatch, password: str
) -> None:
    monkeypatch.setattr(keys, "is_terminal", lambda: True)
    line = keys.format_variable(NAME, f"mqtt://ann:{password}@broker")
    assert BrokerAddress.parse(read_in_shell(line)).password == password
    assert BrokerAddress.parse(str(dotenv_values(stream=StringIO(line))[NAME])).password == password


@pytest.mark.posix
def test_a_terminal_shows_no_percent_encoding_in_a_topic_prefix(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys, "is_terminal", lambda: True)
    assert read_in_shell(keys.format_variable("TARS_SETTINGS_PREFIX", "ann's/r&d")) == "ann's/r&d"


def test_a_terminal_shows_an_ordinary_url_without_quotes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys, "is_terminal", lambda: True)
    url = "mqtts://worker:a%2Fb@[::1]:8883,mq-2?ca=/etc/ca.pem"
    assert keys.format_variable(NAME, url) == f"{NAME}={url}"


@pytest.mark.posix
def test_init_and_keys_worker_quote_a_url_only_on_a_terminal(tmp_path: Path) -> None:
    with Mosquitto("mqtts") as broker:
        ann, url = Person("ann", tmp_path), f"{broker.url}&keepalive=10"
        assert read_in_shell(find_line(ann.type_on_terminal("init", url, answers={}))) == url
        assert read_in_shell(find_line(ann.type_on_terminal("keys", "worker", "_all", answers={}))) == url
        assert find_line(ann.type("keys", "worker", "_all")) == f"{NAME}={url}"

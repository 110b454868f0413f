"""A worker's DEBUG log shows its connections, subscriptions and messages, and nothing that is secret."""

import logging
import os
import re
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from tars_settings import Settings, join
from tars_settings.connection.debug_log import log_step
from tars_settings.protocol.events import Received, Subscribed
from tests.docs.reader import read_file
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person
from tests.support.waiting import wait_until
from tests.support.worker_internals import reconnect


class AppSettings(Settings, service="app"):
    greeting: str = ""


def test_the_log_follows_a_push_and_has_no_value_key_or_password(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, short_waits: None
) -> None:
    caplog.set_level(logging.WARNING, "tars_settings")  # This restores the level after the test.
    exec(read_file("troubleshooting.rst", "debug.py"), {})
    caplog.handler.setLevel(logging.DEBUG)
    with Mosquitto(password="broker-password") as broker:
        ann = Person("ann", tmp_path)
        ann.fleet = ann.read("init", broker.url)["environment"] | {"TARS_SETTINGS_BROKER": broker.url}
        with patch.dict(os.environ, ann.fleet, TARS_SETTINGS_STATE_DIR=str(tmp_path / "pi")):
            live = join(AppSettings).start()
        with closing(live):
            assert live.wait_until_ready(30)
            ann.type("push", "app", "greeting=pushed-value", "--force")
            wait_until(lambda: live.current.greeting == "pushed-value")
            reconnect(live)

    records = [record for record in caplog.records if record.levelno == logging.DEBUG]
    messages = "\n".join(record.getMessage() for record in records)
    for expected in (
        "connecting to mqtt://",
        "subscribing to ['system/config/_trust']",
        "the broker acknowledged ['system/config/_trust']\n",
        "received a retained message on 'system/config/_trust'",
        "received a live message on 'system/config/app/",
        "publishing to 'system/config/app/_status/",
        "disconnected",
    ):
        assert expected in messages
    keys = re.findall(r"_KEY=(\S+)", (ann.state_dir / "operator.env").read_text())
    assert len(keys) == 2
    everything = messages + repr([record.args for record in records])
    for secret in ("pushed-value", "broker-password", *(key[-20:] for key in keys)):
        assert secret not in everything


def test_a_topic_cannot_forge_a_line(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "tars_settings")
    log_step(Received("a\nERROR \x1b[31m", b"payload"))
    log_step(Subscribed(("a", "b"), denied=("b",)))
    assert caplog.messages == [
        r"received a live message on 'a\nERROR \x1b[31m' (7 bytes)",
        "the broker acknowledged ['a', 'b'], and denied ['b']",
    ]

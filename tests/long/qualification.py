"""Tests of the mode that TEST_BROKER_URL selects, on mosquitto. Run them with `tox -e brokers`."""

import os
import re
import subprocess
import sys
from itertools import count
from pathlib import Path

import pytest

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tests.connection.test_dropped_messages import Queue
from tests.support import shared_broker
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person
from tests.support.servers import forward_to_broker, serve
from tests.support.shared_broker import publish_all, temporary_prefix

pytestmark = [pytest.mark.timeout(600), pytest.mark.new_interpreter]
PASSWORD = "swordfish"


def qualify(url: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run the command of `tox -e brokers`. A check that needs a program is skipped."""
    return subprocess.run(
        [sys.executable, "-m", "tests.long.brokers", *arguments],
        env=os.environ | {"TEST_BROKER_URL": url, "TEST_WITHOUT_PROGRAMS": "1"},
        cwd=Path(__file__).parents[2],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )


def test_a_good_broker_passes_and_is_left_as_it_was(tmp_path: Path) -> None:
    with Mosquitto("mqtts", password=PASSWORD, options=["max_queued_messages 100000"]) as broker:
        neighbour = Person("neighbour", tmp_path)
        neighbour.type("init", broker.url)
        neighbour.type("push", "stt-worker", "vad_threshold=0.9", "--force")
        broker.publish("tars-settings-test/another-run/_trust", b"in use")
        before = broker.retained()
        result = qualify(broker.url.replace("?", f",localhost:{broker.port}?"))
        assert result.returncode == 0, result.stdout
        assert "skipped" not in result.stdout
        assert PASSWORD not in result.stdout
        assert broker.retained() == before


def test_a_broker_that_drops_messages_fails_and_is_left_empty() -> None:
    acl = "user worker\ntopic readwrite tars-settings-test/#"
    with Mosquitto(password=PASSWORD, acl=acl) as broker, serve(Queue(broker.port).handle) as port:
        result = qualify(f"mqtt://worker:{PASSWORD}@127.0.0.1:{port}", "-k", "lists_every_worker")
        assert result.returncode == pytest.ExitCode.TESTS_FAILED, result.stdout
        assert re.search(r"dropped|lacks \d+", result.stdout), result.stdout
        assert PASSWORD not in result.stdout
        assert broker.retained() == {}


def test_a_wrong_password_ends_the_run_and_is_not_shown() -> None:
    with Mosquitto(password="another") as broker:
        result = qualify(broker.url.replace("another", PASSWORD))
    assert result.returncode != 0
    assert "Check the username and password" in result.stdout
    assert PASSWORD not in result.stdout


def test_deletions_that_the_broker_drops_are_repeated(broker: Mosquitto, monkeypatch: pytest.MonkeyPatch) -> None:
    real_publish, turns = Connection.publish, count()

    def publish(connection: Connection, topic: str, payload: bytes) -> None:
        """Like EMQX above its rate limit, forward the first deletions without applying them."""
        real_publish(connection, topic, payload, retain=bool(payload) or next(turns) > 30)

    monkeypatch.setattr(shared_broker, "QUIET_S", 0.2)
    monkeypatch.setattr(Connection, "publish", publish)
    with temporary_prefix(BrokerAddress.parse(broker.url)) as prefix:
        for number in range(20):
            broker.publish(f"{prefix}/{number}", b"status")
    assert broker.retained() == {}


def test_without_wildcards_the_prefix_is_deleted_but_reported(
    broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_broker, "QUIET_S", 0.05)
    with serve(lambda client: forward_to_broker(client, broker.port, replace=(b"/#\0", b"/-\0"))) as port:
        address = BrokerAddress.parse(f"mqtt://127.0.0.1:{port}")
        with (
            pytest.raises(AssertionError, match="may remain under 'tars-settings-test/"),
            temporary_prefix(address) as prefix,
        ):
            publish_all(address, prefix, {f"{prefix}/status": b"status"})
    assert broker.retained() == {}

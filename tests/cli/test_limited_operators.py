"""An operator who may change only one service hears of its problems, and gets no false alarm about the others."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.status import Status
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, TtsSettings, Workers, invent_worker
from tests.support.runtimes import SetRuntime

Join = Callable[..., Any]

ACL = """
topic readwrite system/config/#
user ci
topic read system/config/#
topic write system/config/stt-worker/#
topic write system/config/stt-worker@kitchen/#
"""


class OldTtsSettings(TtsSettings, service="tts-worker"):
    speed: float = 1.0


@pytest.fixture
def broker(set_runtime: SetRuntime) -> Iterator[Mosquitto]:
    """A broker that restricts only the login `ci`."""
    with Mosquitto(acl=ACL) as broker:
        set_runtime(broker.url, report_delay_s=0.0, save_delay_s=0.0, sync_to_disk=False)
        set_runtime(broker.url, query_timeout_s=10.0, cached_connect_wait_s=10.0)  # For a busy machine.
        yield broker


def add_operator(ann: Person, name: str, grant: str) -> Person:
    person, signer = Person(name, ann.state_dir.parent, ann.fleet), Signer(bytes(range(32)))
    person.environment["TARS_SETTINGS_WRITER_KEY"] = str(signer)
    ann.type("keys", "add", name, signer.public_key, grant)
    return person


@pytest.fixture
def ci(ann: Person, broker: Mosquitto, set_runtime: SetRuntime) -> Person:
    """An operator whose key and login may change only `stt-worker`."""
    person, url = add_operator(ann, "ci", "stt-worker"), f"mqtt://ci@127.0.0.1:{broker.port}"
    person.environment["TARS_SETTINGS_BROKER"] = url
    set_runtime(url, query_timeout_s=0.05, preflight_timeout_s=0.05, sync_to_disk=False)
    return person


def test_a_healthy_worker_of_another_service_is_not_called_unresponsive(ci: Person, join: Join) -> None:
    join("attic", TtsSettings)
    worker = "tts-worker@attic"
    for command in (("get", worker, "voice"), ("list", worker), ("explain", worker, "voice")):
        assert "respon" not in ci.type(*command)
    assert "you need a writer key that may change them" in ci.type("explain", worker, exit_code=2)
    assert "no response" not in ci.type("doctor", exit_code=3)


def test_doctor_names_a_hung_worker_of_the_logins_own_service(ann: Person, ci: Person, broker: Mosquitto) -> None:
    invent_worker(ann.fleet, broker, "kitchen", Status("ready", answers=True))
    assert "no response from stt-worker@kitchen" in ci.type("doctor", exit_code=3)


def test_doctor_names_a_hung_worker_of_any_service_to_an_unrestricted_login(
    ann: Person, broker: Mosquitto, set_runtime: SetRuntime
) -> None:
    set_runtime(broker.url, query_timeout_s=0.05, preflight_timeout_s=0.05)
    invent_worker(ann.fleet, broker, "kitchen", Status("ready", answers=True))
    ben = add_operator(ann, "ben", "tts-worker")
    assert "no response from stt-worker@kitchen" in ben.type("doctor", exit_code=3)


def test_forgetting_the_workers_of_one_service_keeps_the_schemas_of_others(
    ann: Person, ci: Person, join: Join, broker: Mosquitto, tmp_path: Path
) -> None:
    with Workers(ann.fleet, broker, tmp_path) as retired:
        retired.join("attic", OldTtsSettings)
        retired.join("kitchen")
    join("attic", TtsSettings)
    schemas = "system/config/tts-worker/_schema/+"

    assert "Removed stt-worker@kitchen" in ci.type("status", "stt-worker", "--forget")
    assert len(broker.retained(schemas)) == 2
    ann.type("status", "--forget")
    assert len(broker.retained(schemas)) == 1


@pytest.mark.parametrize(
    ("grant", "shown"),
    [
        ("_all", "local"),
        ("_all.voice", "local"),
        ("tts-worker.voice", "local"),
        ("tts-worker@berlin", "local"),
        ("tts-worker@berlin.voice", "local"),
        ("tts-worker@attic", "local"),
        ("tts-worker.log_level", "amy"),
        ("tts-worker@paris", "amy"),
        ("stt-worker", "amy"),
    ],
)
def test_get_shows_a_workers_own_value_with_any_grant_that_covers_it(
    ann: Person, join: Join, grant: str, shown: str
) -> None:
    join("attic", TtsSettings, TARS_SETTINGS_GROUPS="berlin", TTS_VOICE="local")
    ben = add_operator(ann, "ben", grant)
    assert ben.read("get", "tts-worker@attic", "voice", exit_code=0 if shown == "local" else 5) == shown

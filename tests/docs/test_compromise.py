"""An owner who follows "Respond to a compromise" in order rotates the keys, although the host has forged reports."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.docs.reader import DOCS, Block, Reader, read_blocks
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person, SttSettings, Workers, invent_schema, invent_worker
from tests.support.programs import find_program
from tests.support.waiting import wait_until

OLD_PASSWORD, NEW_PASSWORD = "stolen", "replaced"


@pytest.fixture
def broker() -> Iterator[Mosquitto]:
    """A broker as in the manual: with TLS, a login for Ann, and one that the workers share."""
    broker = Mosquitto("mqtts", password=OLD_PASSWORD)
    subprocess.run(["mosquitto_passwd", "-b", broker.directory / "passwords", "ann", "secret"], check=True)
    with broker:
        yield broker


@pytest.fixture
def ann(broker: Mosquitto, tmp_path: Path) -> Person:
    """The owner of a fleet with a pushed value. Her `operator.env` still has the old key of an earlier rotation."""
    ann = Person("tars-settings", tmp_path / ".local/state")  # The state directory of a `Reader` in `tmp_path`.
    ann.type("init", broker.url.replace(f"worker:{OLD_PASSWORD}", "ann:secret"))
    ann.type("push", "stt-worker", "vad_threshold=0.6", "--force")
    ann.type("keys", "rotate", "read")
    rotated = ann.read("keys", "rotate", "read", "--finish")["environment"]
    ann.fleet = rotated | {"TARS_SETTINGS_BROKER": broker.url}
    return ann


def run_in_shell(block: Block, broker: Mosquitto) -> subprocess.CompletedProcess[str]:
    """Run a block that is written for Debian's mosquitto service on the test's broker."""
    assert broker.certificate
    replacements = {
        "sudo systemctl kill -s HUP mosquitto": f"kill -s HUP {broker.pid}",
        "sudo ": "",
        "/etc/mosquitto": str(broker.directory),
        "/home/ann/broker.pem": str(broker.certificate.ca),
        "kitchen.local": "127.0.0.1",
        "8883": str(broker.port),
    }
    script = re.sub("|".join(replacements), lambda match: replacements[match[0]], block.text)
    answers = f"{NEW_PASSWORD}\n{NEW_PASSWORD}\n"
    return subprocess.run(["sh", "-ec", script], input=answers, capture_output=True, text=True)


def read_signed_messages(broker: Mosquitto) -> dict[str, bytes]:
    """Return the trust document, the journals and the manifests that the broker retains, by topic."""
    retained = broker.retained().items()
    return {
        topic: payload
        for topic, payload in retained
        if topic == TOPICS.trust or TOPICS.parse_journal(topic) or TOPICS.is_manifest(topic)
    }


@pytest.mark.timeout(240)
def test_the_steps_finish_a_rotation_that_forged_reports_have_blocked(
    broker: Mosquitto, ann: Person, tmp_path: Path
) -> None:
    find_program("mosquitto_sub")
    cut_off, delete_reports, *later_steps = read_blocks(DOCS / "run/recovery.rst", "Respond to a compromise")

    with Workers(ann.fleet, broker, tmp_path) as workers:
        healthy = workers.join("kitchen", SttSettings)
        # The invented worker seems to have missed the earlier rotation, so the command refuses to begin another.
        status = replace(invent_schema(ann.fleet, broker, {"title": "forged"}), read_keys=("unknown",))
        invent_worker(ann.fleet, broker, "invented", status)
        assert "stt-worker@invented cannot read new pushes" in ann.type("keys", "rotate", "read", exit_code=1)

        # Step 0. The healthy worker shares the login, so it shows what happens to the attacker's open connection.
        assert run_in_shell(cut_off, broker).returncode == 0
        wait_until(lambda: "not authorised" in broker.log)
        assert healthy.current.vad_threshold == 0.6

    signed = read_signed_messages(broker)
    assert len(signed) == 3, "the trust document, and Ann's journal and manifest"
    assert "Timed out" in run_in_shell(delete_reports, broker).stderr
    assert broker.retained() == signed

    new_login = {"TARS_SETTINGS_BROKER": broker.url.replace(OLD_PASSWORD, NEW_PASSWORD)}
    with Workers(ann.fleet | new_login, broker, tmp_path) as workers:
        workers.join("kitchen")
        # As in a script, where `keys remove` refuses while this host remembers the invented worker.
        with Reader(tmp_path, {"tars-settings keys remove": "true | tars-settings keys remove"}) as reader:
            for block in later_steps:
                reader.follow_block(block)
        both_keys = ann.read("keys", "rotate", "read")["environment"]

    with Workers(both_keys | new_login, broker, tmp_path) as workers:
        workers.join("kitchen")
        assert "have not reported the new key" not in ann.type("keys", "rotate", "read")
        final = ann.read("keys", "rotate", "read", "--finish")["environment"]

    final["TARS_SETTINGS_FLEET_KEY"] = final["TARS_SETTINGS_FLEET_KEY"].partition(",")[0]
    with Workers(final | new_login, broker, tmp_path) as workers:
        healthy = workers.join("kitchen", SttSettings)
        wait_until(lambda: healthy.current.vad_threshold == 0.6)
        ann.type("push", "stt-worker", "vad_threshold=0.7")
        wait_until(lambda: healthy.current.vad_threshold == 0.7)

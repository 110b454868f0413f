"""The recipes for environments, groups and credentials give applications the values that their page promises."""

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from dotenv import dotenv_values

from tests.docs.reader import DOCS, Reader, read_blocks, read_file
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers, read_status
from tests.support.waiting import wait_until

PAGE = DOCS / "recipes.rst"
RUN = """
import sys

def run():
    for _ in sys.stdin:
        print(settings.model_dump_json(), flush=True)
"""
"""The part of a program that readers write themselves."""


@contextmanager
def application(program: str, variables: Mapping[str, str], directory: Path) -> Iterator[Callable[[], Any]]:
    """Run a program of the page, and yield a function that returns the values of its `settings` object."""
    with subprocess.Popen(
        [sys.executable, "-c", RUN + program],
        cwd=directory,
        env={**os.environ, **variables},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:

        def read_values() -> Any:
            assert process.stdout
            print(file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        yield read_values
    assert process.returncode == 0


def read_worker_variables(state_dir: Path) -> dict[str, str]:
    variables = dotenv_values(state_dir / "operator.env")
    return {name: str(value) for name, value in variables.items() if name != "TARS_SETTINGS_WRITER_KEY"}


@pytest.mark.release
def test_a_staging_value_reaches_production_only_when_promoted(broker: Mosquitto, tmp_path: Path) -> None:
    create, compare, promote = read_blocks(PAGE, "Staging and production")
    state = tmp_path / ".local/state"
    with Reader(tmp_path, {"mqtt://localhost:1883": broker.url}) as reader:
        reader.follow(DOCS / "quickstart.rst", until="python worker.py")
        reader.follow_block(create)
        with (
            Workers(read_worker_variables(state / "tars-settings"), broker, tmp_path) as production_workers,
            Workers(read_worker_variables(state / "tars-staging"), broker, tmp_path) as staging_workers,
        ):
            production = production_workers.join("kitchen")
            staging = staging_workers.start("lab")
            operator = Person("tars-staging", state)
            wait_until(lambda: "api_key" in operator.run("list", "stt-worker").stdout)
            operator.type("push", "stt-worker", "api_key@-", stdin="only for staging")

            reader.follow_block(compare)
            assert (staging.current.vad_threshold, production.current.vad_threshold) == (0.6, 0.5)
            reader.follow_block(promote)
            assert (production.current.vad_threshold, production.current.api_key) == (0.6, None)


def ring_groups(host: str, other_groups: str = "") -> str:
    """Return the groups that `rings.py` gives a host."""
    with patch.dict(os.environ, TARS_SETTINGS_INSTANCE=host, TARS_SETTINGS_GROUPS=other_groups):
        exec(read_file("recipes.rst", "rings.py"), {})
        return os.environ["TARS_SETTINGS_GROUPS"]


@pytest.mark.release
def test_a_rollout_reaches_a_tenth_of_the_hosts_at_a_time(broker: Mosquitto, tmp_path: Path) -> None:
    rings: dict[str, list[str]] = {}
    for number in range(1000):
        host = f"pi-{number}"
        rings.setdefault(ring_groups(host).rstrip(","), []).append(host)
    assert all(70 < len(hosts) < 130 for hosts in rings.values())

    _, command = read_blocks(PAGE, "Canary on a share of the fleet")
    ann = Person("ann", tmp_path)
    with Workers(ann.read("init", broker.url)["environment"], broker, tmp_path) as workers:
        hosts = [rings[ring].pop() for ring in ("ring-0", "ring-1", "ring-2")]
        handles = [workers.join(host, TARS_SETTINGS_GROUPS=ring_groups(host, "berlin")) for host in hosts]
        ann.type("push", "stt-worker@berlin", "silence_s=3")
        assert [live.current.silence_s for live in handles] == [3, 3, 3], "hosts keep their other groups"
        seen = set()

        def record_values(_: object) -> None:
            seen.add(tuple(live.current.vad_threshold for live in handles))

        for live in handles:
            live.on_change(record_values, "vad_threshold")
        ann.type(*shlex.split(command.text.removeprefix("tars-settings ")), "--bake", "2s")
        wait_until(lambda: (0.6, 0.6, 0.6) in seen)
        assert seen == {(0.6, 0.5, 0.5), (0.6, 0.6, 0.5), (0.6, 0.6, 0.6)}


@pytest.mark.release
def test_a_moved_host_uses_its_new_group_after_a_restart(broker: Mosquitto, tmp_path: Path) -> None:
    program, transcript = read_blocks(PAGE, "Move a host to another group")
    command, expected = transcript.text.splitlines()
    ann = Person("ann", tmp_path)
    fleet = ann.read("init", broker.url)["environment"]
    workers = Workers(fleet, broker, tmp_path)
    variables = workers.environment("kitchen") | {"TARS_SETTINGS_GROUPS": "canary"}
    ann.type("push", "gateway@berlin", "language=de", "--force")
    ann.type("push", "gateway@paris", "language=fr", "--force")

    with application(program.text, variables, tmp_path) as read_values:
        workers.wait_for("kitchen", "gateway")
        assert read_values() == {"site": "berlin", "language": "de"}
        shown = ann.type(*shlex.split(command.removeprefix("$ tars-settings ")))
        assert expected.removeprefix("Revision 1") in shown
        assert read_values() == {"site": "paris", "language": "de"}
    wait_until(lambda: read_status(fleet, broker, "gateway", "kitchen").state == "offline")

    with application(program.text, variables, tmp_path) as read_values:
        assert read_values() == {"site": "paris", "language": "fr"}
        wait_until(lambda: read_status(fleet, broker, "gateway", "kitchen").state == "ready")
        assert read_status(fleet, broker, "gateway", "kitchen").groups == ("paris", "canary")
        ann.type("push", "gateway@paris", "language=br")
        assert "restart" not in ann.type("status")

    broker.stop()
    with application(program.text, variables, tmp_path) as read_values:
        assert read_values() == {"site": "paris", "language": "br"}


@pytest.mark.release
def test_a_worker_logs_in_with_the_password_in_a_secret_file(tmp_path: Path) -> None:
    secret, program = read_blocks(PAGE, "Broker password from a secret file")
    ann = Person("ann", tmp_path)
    with Mosquitto("mqtts", password="p@ssword") as broker:
        _, _, address = broker.url.partition("@")
        (tmp_path / "broker.env").write_text(secret.text.replace("kitchen.local:8883", address))
        (tmp_path / ".env").write_text(f"TARS_SETTINGS_BROKER=mqtts://worker:wrong@{address}\n")
        workers = Workers(ann.read("init", broker.url)["environment"], broker, tmp_path)
        variables = workers.environment("kitchen")
        del variables["TARS_SETTINGS_BROKER"]
        with application(program.text.replace("/run/secrets", str(tmp_path)), variables, tmp_path) as read_values:
            workers.wait_for("kitchen")
            ann.type("push", "stt-worker", "vad_threshold=0.6")
            assert read_values() == {"vad_threshold": 0.6}


def test_a_profile_brings_back_all_of_its_values(
    broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    save, switch = (block.text.removeprefix("tars-settings ") for block in read_blocks(PAGE, "Profiles"))
    monkeypatch.chdir(tmp_path)
    ann = Person("ann", tmp_path)
    with Workers(ann.read("init", broker.url)["environment"], broker, tmp_path) as workers:
        live = workers.join("kitchen")
        profiles = {}
        for name, values in (("day", []), ("night", ["vad_threshold=0.3", "audio.gain=2"])):
            if values:
                ann.type("push", "stt-worker", *values)
            ann.type(*shlex.split(save.replace("day", name)))
            profiles[name] = live.current.model_dump()
        assert profiles["day"] != profiles["night"]
        for name in ("day", "night", "day"):
            ann.type(*shlex.split(switch.replace("day", name)))
            assert live.current.model_dump() == profiles[name]

"""The examples of several pages of the manual, as one person would use them: with the access rules of the manual."""

import re
import shlex
from pathlib import Path
from textwrap import dedent

import pytest

from tests.docs.reader import read_blocks
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, SttSettings, Workers
from tests.support.waiting import wait_until

DOCS = Path(__file__).parents[2] / "docs"


def read_example(page: str, first_line: str) -> str:
    """Return the text of an example, from its first line to the next paragraph."""
    text = (DOCS / page).read_text("utf-8").partition(first_line)[2]
    return dedent(re.split(r"\n(?=\S)", text)[0])


def read_acl(*, restrict_workers: bool) -> str:
    """Return the ACL of the broker's page, with one of its two sets of rules for workers."""
    acl = read_example("run/broker.rst", "# /etc/mosquitto/acl")
    if not restrict_workers:
        return acl
    before, after = acl.split("user worker\ntopic readwrite system/config/#\n")
    return before + read_example("run/broker.rst", "# One line for each service, host and group") + after


def read_canary() -> tuple[dict[str, str], list[str]]:
    """Return the variables of the rollout guide's canary, and the arguments of its push, with a shorter bake time."""
    worker, operator, *_ = read_blocks(DOCS / "change/rollouts.rst", "Roll out a change")
    variables = dict(re.findall(r"(TARS_\w+)=(\S+)", worker.text))
    command = operator.text.splitlines()[0].removeprefix("$ tars-settings ")
    return variables, shlex.split(command.replace("--bake 3s", "--bake 1s"))


@pytest.mark.parametrize("restrict_workers", [True, pytest.param(False, marks=pytest.mark.release)])
def test_the_acl_allows_the_canary_groups_ci_and_removing_a_key(restrict_workers: bool, tmp_path: Path) -> None:
    with Mosquitto(acl=read_acl(restrict_workers=restrict_workers)) as broker:

        def broker_of(user: str) -> dict[str, str]:
            return {"TARS_SETTINGS_BROKER": broker.url.replace("//", f"//{user}:password@")}

        ann = Person("ann", tmp_path)
        ann.fleet = ann.read("init", broker_of("ann")["TARS_SETTINGS_BROKER"])["environment"] | broker_of("ann")
        ben, ci = Person("ben", tmp_path, ann.fleet), Person("ci", tmp_path, ann.fleet | broker_of("ci"))
        guest = Person("guest", tmp_path, ann.fleet | broker_of("guest"))
        for person, grants in ((ben, []), (ci, ["stt-worker"])):
            ann.type("keys", "add", person.name, person.read("keys", "new")["public_key"], *grants)
        with Workers(ann.fleet | broker_of("worker") | {"TARS_SETTINGS_GROUPS": "berlin"}, broker, tmp_path) as workers:
            kitchen = workers.join("kitchen")
            variables, rollout = read_canary()
            canary = workers.join(variables["TARS_SETTINGS_INSTANCE"], SttSettings, **variables)
            assert "stt-worker@canary: 1 of 1 worker applied it" in ci.type(*rollout)
            assert (canary.current.vad_threshold, kitchen.current.vad_threshold) == (0.6, 0.6)
            assert canary.status.problems == ()
            (tmp_path / "fleet.yaml").write_text(read_example("change/gitops.rst", "# fleet.yaml"))
            assert "The permanent pushed values match" in ci.type("apply", tmp_path / "fleet.yaml")
            ci.type("push", "stt-worker", "silence_s=4")
            ben.type("push", "stt-worker@berlin", "vad_threshold=0.7")
            ann.type("push", "stt-worker", "silence_s=5")
            assert kitchen.current.silence_s == 5
            assert "fleet, revision" in ann.type("explain", "stt-worker@kitchen", "silence_s")
            assert guest.read("status")["workers"][0]["is_ok"]
            ann.type("keys", "remove", "ci")
            assert "does not list your writer key" in ci.type("push", "stt-worker", "silence_s=6", exit_code=1)
            wait_until(lambda: kitchen.status.state == "ready")
            assert kitchen.status.problems == ()
            assert kitchen.current.silence_s == 5

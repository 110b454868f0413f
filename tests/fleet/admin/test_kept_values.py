"""The invariant of every key change and of `import`: a running worker sees no change of a value that is kept."""

import subprocess
from itertools import count

import pytest

from tars_settings import Signer
from tests.connection.sites import open_fleet
from tests.growth.fleets import GatewaySettings, LargeFleet
from tests.support.command_line import TODAY, TOPICS, Workers, read_before_today
from tests.support.cut_links import CutLink
from tests.support.servers import serve
from tests.support.waiting import wait_until

GATEWAYS = 48
SITES = {f"gateway@g{number:05}": f"site-{number}" for number in range(GATEWAYS)}
MESSAGES = GATEWAYS + 2
"""The journals of the gateways and of their service, and the trust document."""
WRITES = {
    "revoke": MESSAGES,
    "remove": MESSAGES,
    "narrow": MESSAGES,
    "rotate-read": MESSAGES + 1,
    "import": GATEWAYS - 1,  # The worker has restored the rest.
    "add": 1,
    "rotate-root": 1,
}
"""How many messages each change writes."""


class Trial:
    """A fleet in which `ops-1` has pushed every value, and a worker that records its callbacks."""

    def __init__(self, broker, directory, change):
        self._broker, self._directory, self._change = broker, directory, change
        self._fleet = LargeFleet(broker, directory)
        self._fleet.add_service("gateway", workers=GATEWAYS, has_overrides=True)
        self._numbers = count(10)
        self._new_key = {}
        if change == "rotate-read":
            # The invented workers would never report the new key.
            with open_fleet(self.owner("ann")) as operator:
                operator.forget(operator.workers())
            self._new_key = self.owner("ann").read("keys", "rotate", "read")["environment"]
        self.workers = Workers(self._fleet.operator("worker").fleet | self._new_key, broker, directory)

    def owner(self, host, port=0):
        person = self._fleet.owner(host, port)
        person.environment |= self._new_key
        return person

    def start_worker(self):
        """Start the gateway whose journal is written last."""
        self._live = self.workers.start(max(SITES).partition("@")[2], GatewaySettings)
        self._seen = []
        self._live.on_change(lambda change: self._seen.append(change.new))
        assert self._live.wait_until_ready(30)

    def prepare_command(self):
        if self._change == "revoke":
            read_before_today(self.owner("ann"))
        if self._change == "import":
            self.owner("backup-host").type("export", self._directory / "backup")
            self._broker.restart(empty=True)
            wait_until(lambda: len(self._broker.retained(TOPICS.journal("+", "+"))) == 2)
            wait_until(lambda: self._broker.retained(TOPICS.trust))
        leaver = Signer.parse(self._fleet.operator("leaver").fleet["TARS_SETTINGS_WRITER_KEY"])
        return {
            "revoke": ["keys", "revoke", "ops-1", "--since", str(TODAY)],
            "remove": ["keys", "remove", "ops-1"],
            "narrow": ["keys", "add", "ops-1", leaver.public_key, "_all"],
            "rotate-read": ["keys", "rotate", "read", "--finish"],
            "import": ["import", str(self._directory / "backup")],
            "add": ["keys", "add", "ops-4", Signer(b"n" * 32).public_key],
            "rotate-root": ["keys", "rotate", "root"],
        }[self._change]

    def check(self, *, is_finished):
        """Check what the worker has seen so far, and what a new host finds."""
        marker = next(self._numbers)
        with open_fleet(self.owner(f"host-{marker}")) as operator:
            if is_finished or self._change != "import":
                assert {scope: operator.values(scope).get("site") for scope in SITES} == SITES
            if is_finished:
                may_push = any(writer.name == "ops-1" and "*" in writer.grants for writer in operator.keys.writers)
                assert may_push == (self._change not in ("revoke", "remove", "narrow"))
            operator.push("_all", {"retries": marker}, force=True, timeout_s=0)
        wait_until(lambda: self._seen and self._seen[-1].retries == marker)  # It has handled all earlier messages.
        assert {(settings.site, settings.interval_s) for settings in self._seen} == {(SITES[max(SITES)], 30)}


def list_cases():
    """Return each change undisturbed, and interrupted at its first writes, in the middle and at its last writes."""
    cases = []
    for change, total in WRITES.items():
        cases.append(pytest.param(change, None, None, id=f"{change}-undisturbed"))
        is_main_path = change in ("revoke", "remove", "import")
        points = {0, 1, 2, 19, 21, 41, total - 2, total - 1} if is_main_path else {41, total - 1}
        for writes in sorted(points.intersection(range(total))):
            marks = [] if is_main_path and writes == 41 else [pytest.mark.release]
            cases.append(pytest.param(change, "cut", writes, marks=marks))
            cases.append(pytest.param(change, "kill", writes, marks=[*marks, pytest.mark.new_interpreter]))
    return cases


def interrupt(trial, broker, command, fault, writes):
    link = CutLink(broker)
    link.writes_left = writes
    with serve(link.handle) as port:
        if fault == "cut":
            trial.owner("ann", port).type(*command, exit_code=3)
        else:
            with trial.owner("ann", port).start(*command, stderr=subprocess.DEVNULL) as process:
                wait_until(lambda: link.writes_left < 0)
                process.kill()
        wait_until(lambda: link.is_cut)


@pytest.mark.usefixtures("short_waits")
@pytest.mark.parametrize(("change", "fault", "writes"), list_cases())
def test_a_running_worker_sees_no_kept_value_change(broker, tmp_path, change, fault, writes):
    trial = Trial(broker, tmp_path, change)
    with trial.workers:
        trial.start_worker()
        command = trial.prepare_command()
        if fault:
            interrupt(trial, broker, command, fault, writes)
            trial.check(is_finished=False)
            files = [path for path in trial.owner("ann").state_dir.rglob("*") if path.is_file()]
            assert not [path for path in files if b"site-1" in path.read_bytes()], "values are stored in plain text"
        trial.owner("ann").type(*command)
        trial.check(is_finished=True)

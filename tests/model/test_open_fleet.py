"""A `Fleet` that stays open agrees with a new one, and never saves, hands out or publishes with outdated keys.

The owner changes keys, operators, values and workers, with the CLI or through the open fleet. Two differences are
accepted. Once the open fleet's first key is retired, it must refuse changes, and only its keys are compared. And it may
remember a revoked push that the host has cached under a key that a new `Fleet` no longer has.

`MODEL_SEED` chooses other histories.
"""

import os
import random
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import ConfigurationError, Fleet, FleetConfig, FleetKey, join
from tars_settings.fleet.credentials.credentials import save_operator_config
from tars_settings.protocol.crypto import Cipher
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import ApiSettings, new_signer, other_host, owned_fleet
from tests.support.command_line import TOPICS, Person, finish_rotation_anyway
from tests.support.waiting import wait_until

HISTORIES = 5
STEPS = 16


def observe(fleet: Fleet, unreadable: set[str]) -> dict[str, Any]:
    """Return what a fleet reports, without the revoked pushes of the *unreadable* writers."""
    pushes = [push for push in fleet.history("api") if not (push.is_revoked and push.writer in unreadable)]
    return {
        "values": fleet.values("api"),
        "history": [(push.epoch, push.writer, push.is_revoked) for push in pushes],
        "writers": [writer.name for writer in fleet.keys.writers],
        "workers": sorted(worker.name for worker in fleet.workers()),
        "missing workers": fleet.keys.missing_workers(),
    }


def saved_key() -> FleetKey:
    return FleetConfig.from_env().require_fleet_key()


class History:
    """Random operations on the owner's host, whose keys are only in `operator.env`."""

    def __init__(self, seed: str, network: InMemoryFleet, stack: ExitStack) -> None:
        self.random = random.Random(seed)
        self.network = network
        self.stack = stack
        self.owner = Person(network.config.state_dir.name, network.config.state_dir.parent)
        self.log: list[str] = []
        self.colleagues: list[str] = []
        self.push_keys: dict[str, bytes] = {}
        """The read key that encrypted each colleague's push."""
        self.read_keys = saved_key().read_keys
        """The read keys that must be saved, in order."""
        self.root_count = 0
        self.is_rotating = False
        self.is_retired = False
        """Whether the open fleet's key is retired."""
        self.report_worker()
        self.office = stack.enter_context(Fleet())

    def run(self) -> None:
        operations = [
            self.push,
            self.add_colleague,
            self.add_colleague,
            self.drop_colleague,
            self.drop_colleague,
            self.report_worker,
            self.forget_workers,
            self.rotate_root,
            self.rotate_read,
            self.rotate_read,
            self.restart_office,
        ]
        for _ in range(STEPS):
            operation = self.random.choice(operations)
            self.log.append(operation.__name__)
            operation()
            self.network.settle()
            self.check()

    def change(self, *arguments: str, in_office: Callable[[], object]) -> bool:
        """Make a change with a command or through the open fleet, and return whether it was made."""
        if self.random.random() < 0.5:
            self.owner.type(*arguments)
            return True
        self.log.append("(in the open fleet)")
        if self.is_retired:
            with pytest.raises(ConfigurationError):
                in_office()
            return False
        in_office()
        return True

    def push(self) -> None:
        rate = len(self.log)
        self.change(
            "push",
            "api",
            f"rate={rate}",
            "--force",
            in_office=lambda: self.office.push("api", {"rate": rate}, force=True),
        )

    def add_colleague(self) -> None:
        name, signer = f"colleague-{len(self.log)}", new_signer()
        if self.change(
            "keys", "add", name, signer.public_key, in_office=lambda: self.office.keys.add(name, signer.public_key)
        ):
            self.colleagues.append(name)
            self.push_keys[name] = self.read_keys[0]
            with other_host(self.network, name, fleet_key=saved_key(), writer_key=signer) as colleague:
                colleague.push("api", {"burst": len(self.log)}, force=True)

    def drop_colleague(self) -> None:
        if not self.colleagues:
            return
        name, verb = self.colleagues[-1], self.random.choice(["remove", "revoke"])
        if self.change("keys", verb, name, in_office=lambda: getattr(self.office.keys, verb)(name)):
            self.colleagues.pop()

    def report_worker(self) -> None:
        variables = self.network.environment(f"host-{len(self.log)}") | {"TARS_SETTINGS_FLEET_KEY": str(saved_key())}
        with patch.dict(os.environ, variables), join(ApiSettings) as live:
            assert live.wait_until_ready(60)
            self.network.settle()
        self.network.settle()

    def forget_workers(self) -> None:
        self.change("status", "--forget", in_office=lambda: self.office.forget(self.office.workers()))

    def rotate_root(self) -> None:
        if self.change("keys", "rotate", "root", in_office=self.office.keys.rotate_root):
            self.root_count += 1

    def rotate_read(self) -> None:
        """Take the next step of a rotation."""
        if self.is_rotating:
            finish_rotation_anyway(self.owner)
            self.read_keys = self.read_keys[::-1]
            self.is_rotating = False
            if not self.is_retired:  # The open fleet learns of it in a catch-up, which can outlast `settle`.
                wait_until(lambda: self.office.keys.is_old_key_signed(saved_key()))
            self.is_retired = self.read_keys[0] not in self.office.config.require_fleet_key().read_keys
            return
        self.owner.type("status", "--forget")  # A stopped worker without the previous key would prevent a rotation.
        self.network.settle()
        if self.change("keys", "rotate", "read", in_office=self.office.keys.rotate_read):
            self.read_keys = (self.read_keys[0], saved_key().read_keys[1])
            self.is_rotating = True

    def restart_office(self) -> None:
        self.office.close()
        self.office = self.stack.enter_context(Fleet())
        self.is_retired = False

    def check(self) -> None:
        saved = FleetConfig.from_env()
        assert saved.require_fleet_key().read_keys == self.read_keys
        assert len(saved.require_fleet_key().later_roots) == self.root_count
        assert str(saved.writer_key) == str(self.network.config.writer_key)

        cipher = Cipher(FleetKey.create(saved_key().root, self.read_keys[0]), TOPICS)
        with Fleet() as new:
            self.network.settle()
            for service in ("_all", "api"):
                assert self.office.worker_environment(service) == new.worker_environment(service)
            if not self.is_retired:
                unreadable = {name for name, key in self.push_keys.items() if key not in self.read_keys}
                assert observe(self.office, unreadable) == observe(new, unreadable)
            topics = [TOPICS.trust, *(TOPICS.journal("api", writer.id) for writer in new.keys.writers)]
        for topic in topics:
            if payload := self.network.broker.retained.get(topic):
                assert cipher.decrypt(topic, payload), f"{topic} is encrypted with a retired key"


@pytest.mark.parametrize("number", range(HISTORIES))
def test_an_open_fleet_agrees_with_a_new_one(number: int) -> None:
    with owned_fleet() as network, patch.dict(os.environ), ExitStack() as stack:
        save_operator_config(network.config.require_fleet())
        del os.environ["TARS_SETTINGS_FLEET_KEY"], os.environ["TARS_SETTINGS_WRITER_KEY"]
        history = History(f"{os.environ.get('MODEL_SEED', '')}/{number}", network, stack)
        try:
            history.run()
        except BaseException as error:
            error.add_note(f"Operations: {', '.join(history.log)}")
            raise

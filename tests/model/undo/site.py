"""An in-memory fleet with two operators and one worker."""

import os
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from pydantic import BaseModel

from tars_settings import Fleet, Settings
from tars_settings.protocol.crypto import Signer
from tars_settings.testing import InMemoryFleet
from tests.model.reference import UNSET, flatten
from tests.support.command_line import Person

SCOPES = ("app", "app@east")
OPERATORS = ("ann", "ben")


class Device(BaseModel):
    gain: int | None = None
    delay: int | None = None


class App(Settings, service="app", env_prefix="UNDO_"):
    rate: int | None = None
    limit: int | None = None
    audio: Device = Device()
    quotas: dict[str, int] = {"default": 7}
    devices: dict[str, Device] = {}


SETTINGS = {
    "rate": None,
    "limit": None,
    "audio": {"gain": None, "delay": None},
    "quotas": {"a": None, "b": None, "c": None},
    "devices": {"left": {"gain": None, "delay": None}, "right": {"gain": None, "delay": None}},
}
LEAVES = list(flatten(SETTINGS))
KEYS = sorted({leaf[:length] for leaf in LEAVES for length in range(1, len(leaf) + 1)})
"""The leaves, and the dicts and models around them."""
DEFAULT_ENTRY = ("quotas", "default")
"""Nobody pushes this entry. The worker loses it while `quotas` is pushed as a whole."""
INHERITED = {("limit",): 91, ("audio", "gain"): 92, ("quotas", "a"): 93}
"""What the service has, if a history is played in the group."""


def expected_values(ledger, scope):
    """Return the numbers that the worker must hold, by key."""
    values = {} if scope == "app" else dict(INHERITED)
    if ledger.value(("quotas",)) is UNSET:
        values[DEFAULT_ENTRY] = 7
    for leaf in LEAVES:
        if ledger.value(leaf) is not UNSET:
            values[leaf] = ledger.value(leaf)
    return values


class Site:
    def __init__(self, fleet, operators):
        self.fleet, self._operators = fleet, operators
        self._live = fleet.join(App, groups=["east"])

    def operator(self, name):
        """Return an operator's `Fleet`, once it has received every push."""
        self.fleet.settle()
        return self._operators[name]

    def held_values(self):
        """Return the numbers in the worker's own object, by key."""
        self.fleet.settle()
        values = flatten(self._live.current.model_dump())
        return {key: value for key, value in values.items() if value is not None}


@contextmanager
def open_site(scope, directory):
    with ExitStack() as stack:
        fleet = stack.enter_context(InMemoryFleet(manual_clock=True))
        ben = Signer(os.urandom(32))
        owner = Person("owner", directory, _read_variables() | {"TARS_SETTINGS_ROOT_KEY": str(fleet._keys.root)})
        owner.type("keys", "add", "ben", ben.public_key)
        with patch.dict(os.environ, TARS_SETTINGS_WRITER_KEY=str(ben), TARS_SETTINGS_STATE_DIR=str(directory / "ben")):
            site = Site(fleet, {"ann": fleet, "ben": stack.enter_context(Fleet())})
        if scope != "app":
            fleet.push("app", {".".join(key): value for key, value in INHERITED.items()})
        yield site


def _read_variables():
    return {name: value for name, value in os.environ.items() if name.startswith("TARS_SETTINGS_")}

"""The applications, and what their own objects hold. This is the truth that every answer is compared with."""

import os
from dataclasses import dataclass, field
from enum import Enum, auto
from unittest.mock import patch

from tars_settings import Live
from tests.model.answers.releases import RESTART_ONLY, SECRET, Release, define
from tests.model.answers.values import SECRET_PREFIX, canonical, look_up
from tests.support.faulty_links import FaultyLink, newest_link

LOCAL_VALUES = {
    "rate": 901,
    "threads": 902,
    RESTART_ONLY: 903,
    "limits.read": 904,
    "db.size": 905,
    SECRET: f"{SECRET_PREFIX}906",
}


class State(Enum):
    RUNNING = auto()
    LOST = auto()
    """Its link broke, so operators cannot know what it holds."""
    EXITED = auto()


@dataclass(eq=False)
class Application:
    instance: str
    groups: tuple[str, ...]
    release: Release
    is_strict: bool
    local_keys: tuple[str, ...]
    """The keys of `LOCAL_VALUES` that its environment sets."""
    state: State = State.EXITED
    started_with: int | None = None
    """The value of the restart-only setting that it read at startup."""
    _live: Live | None = field(default=None, init=False)
    _link: FaultyLink | None = field(default=None, init=False)

    def __repr__(self):
        return self.name

    @property
    def name(self):
        return f"app@{self.instance}"

    @property
    def scopes(self):
        """In ascending precedence."""
        return ("_all", "app", *(f"app@{group}" for group in self.groups), self.name)

    @property
    def is_running(self):
        return self.state is State.RUNNING

    @property
    def needs_restart(self):
        return self.is_running and self.started_with != self._live.current.port

    def describe(self):
        host = "strict" if self.is_strict else "lenient"
        return f"{self.name}: {self.release.name}, {host}, groups {self.groups}, environment {self.local_keys}"

    def defines(self, key):
        """Return whether its class has the setting, or a part of it, under either name."""
        return canonical(key).partition(".")[0] in {canonical(own).partition(".")[0] for own in self.release.keys}

    def read_object(self):
        """Return the settings object as nested dicts."""
        settings = self._live.current
        tree = {canonical(name): value for name, value in settings.model_dump().items()}
        return tree | {SECRET: settings.token and settings.token.get_secret_value()}

    def uses(self, key):
        """Return the value that the application works with."""
        return self.started_with if key == RESTART_ONLY else look_up(self.read_object(), key)

    def start(self, fleet):
        variables = {f"MODEL_{key.replace('.', '__').upper()}": str(LOCAL_VALUES[key]) for key in self.local_keys}
        model = define(self.release, is_strict=self.is_strict)
        with patch.dict(os.environ, variables):
            self._live = fleet.join(model, instance=self.instance, groups=self.groups)
        self._link = newest_link(fleet)
        self.started_with = self._live.current.port
        self.state = State.RUNNING

    def exit(self, fleet):
        self._live.close()
        fleet.settle()
        self.state = State.EXITED

    def get_lost(self, fleet):
        self._link.cut()
        self.exit(fleet)
        self.state = State.LOST

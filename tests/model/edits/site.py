"""An in-memory fleet with three workers, and an operator who has an editor."""

import json
import os
import shlex
from typing import Any, NamedTuple
from unittest.mock import patch

from tars_settings import PushError
from tests.model.hosts import Host
from tests.model.reference import UNSET
from tests.support.command_line import TOPICS, Person

SCOPES = ("_all", "app", "app@east")
"""From the widest to the narrowest."""
NO_LIMIT = 10**9


class Push(NamedTuple):
    """A push of one key, or an unset if the value is `UNSET`."""

    scope: str
    key: str
    value: Any = UNSET
    for_s: int = 0

    @property
    def command(self):
        duration = ["--for", f"{self.for_s}s"] if self.for_s else []
        if self.value is UNSET:
            return ["unset", self.scope, self.key, *duration]
        return ["push", self.scope, f"{self.key}:={json.dumps(self.value)}", *duration]


class Site:
    def __init__(self, fleet, application, directory):
        """*fleet* must be the one that was opened last, because the operator keeps the current variables."""
        self.fleet, self._application, self._directory = fleet, application, directory
        variables = {name: value for name, value in os.environ.items() if name.startswith("TARS_SETTINGS_")}
        self.operator = Person("ann", directory, variables)
        self.hosts = [
            Host(application.shape, "one", ("east",), NO_LIMIT, joins_instance=True),
            Host(application.shape, "two", ("east",), NO_LIMIT, joins_instance=False, has_environment=True),
            Host(application.shape, "three", (), NO_LIMIT, joins_instance=False),
        ]

    def start(self, leftovers):
        """Run the earlier release for these pushes, and replace it with the current one."""
        earlier = self.fleet.join(self._application.define_earlier_release(), instance="one", groups=["east"])
        for push in leftovers:
            assert self.push(push)
        earlier.close()
        self.fleet.settle()
        for host in self.hosts:
            host.start(self.fleet)

    def push(self, push):
        """Return whether the fleet has accepted a push. This is faster than the command."""
        try:
            if push.value is UNSET:
                self.fleet.push(push.scope, unset=[push.key], for_s=push.for_s)
            else:
                self.fleet.push(push.scope, {push.key: push.value}, for_s=push.for_s)
        except PushError:
            return False
        return True

    def run(self, *arguments):
        result = self.operator.run(*arguments)
        self.fleet.settle()
        self.fleet.refresh()
        return result

    def edit_nothing(self, scope):
        """Run `edit`, and leave the file as it is. Return the command's result, and the file's text."""
        copy = self._directory / "shown.conf"
        result = self._edit(scope, ["sh", "-c", 'cp "$1" "$0"', str(copy)])
        return result, copy.read_text("utf-8")

    def edit(self, scope, text):
        """Run `edit`, and save a text in the editor. Return the command's result."""
        edited = self._directory / "edited.conf"
        edited.write_text(text, "utf-8")
        return self._edit(scope, ["cp", str(edited)])

    def _edit(self, scope, editor):
        # After an error, `edit` leaves the file in the temporary directory.
        with patch.dict(os.environ, VISUAL=shlex.join(editor)), patch("tempfile.tempdir", str(self._directory)):
            return self.run("edit", scope)

    def read_journals(self):
        """Return the encrypted journals on the broker. Every push changes them."""
        journals = {}
        for topic, content in dict(self.fleet.broker.retained).items():
            writer = topic.rpartition("/")[2]
            if any(topic == TOPICS.journal(scope, writer) for scope in SCOPES):
                journals[topic] = content
        assert journals, "the journals have other topics"
        return journals

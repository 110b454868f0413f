"""The table of all commands. It holds their summaries, so that `--help` and completion import none of them."""

from importlib import import_module
from typing import NamedTuple

import click


class Entry(NamedTuple):
    """A command that has not been imported yet."""

    path: str
    """`MODULE.ATTRIBUTE`, relative to `tars_settings.cli.commands`."""
    summary: str

    def load(self) -> click.Command:
        """Import the command."""
        module, _, attribute = self.path.partition(".")
        command: click.Command = getattr(import_module(f"tars_settings.cli.commands.{module}"), attribute)
        return command


SECTIONS = {
    "Set up": {
        "init": Entry("init.init", "Create a fleet, and show the variables that its workers need."),
        "doctor": Entry("doctor.doctor", "Find out what is wrong, and what to do about it."),
        "demo": Entry("demo.demo", "Run an example voice assistant on an in-memory fleet. Needs no broker."),
    },
    "Read": {
        "list": Entry("read.list_settings", "Show the settings of a service: values, types, and who set them."),
        "get": Entry("read.get", "Show the value of a setting."),
        "explain": Entry("read.explain", "Show who set a value, and which workers use another one."),
        "status": Entry("status.status", "Show workers, their problems, and values that will end."),
        "watch": Entry("history.watch", "Show pushes and the answers of workers live, until Ctrl-C."),
        "history": Entry("history.history", "Show the pushes to a service, or to all of them, the newest first."),
    },
    "Change": {
        "push": Entry("push.push", "Change settings, and wait until the workers use them."),
        "unset": Entry("push.unset", "Remove values, so that those of _all or the defaults apply again."),
        "rollback": Entry("push.rollback", "Take back a push, or return to former values."),
        "edit": Entry("edit.edit", "Change settings in your editor, which $EDITOR names."),
        "apply": Entry("apply.apply", "Push what differs from files with the wanted values."),
    },
    "Release": {
        "check": Entry("check.check", "Show whether a release accepts the values of the fleet, before you deploy it."),
    },
    "Keep": {
        "export": Entry("backup.export", "Save all settings, with their signatures and secrets."),
        "import": Entry("backup.import_", "Give the broker back what it has lost."),
        "schema": Entry("schema.schema", "Show the JSON Schema of a service, for editors and other programs."),
    },
    "Look": {
        "ui": Entry("ui.ui", "Open a page with all settings and workers in your browser."),
    },
    "Keys": {
        "keys list": Entry("keys.list_keys", "Show who may change settings."),
        "keys new": Entry("keys.new", "Create a key of your own, so that you can change settings."),
        "keys add": Entry(
            "keys.add", "Allow another person or program to change settings. Repeat it to replace what they may change."
        ),
        "keys remove": Entry("keys.remove", "Remove a colleague who leaves. All settings keep their values."),
        "keys revoke": Entry("keys.revoke", "Remove a stolen key at once, with all values that it has set."),
        "keys rotate": Entry("keys.rotate", "Replace the root key, or the key that decrypts messages."),
        "keys worker": Entry(
            "keys.worker",
            "Show the variables for workers of one service. "
            "Their key reads only this service, and the values for _all.",
        ),
    },
}
"""The commands by section, in the order of `--help` and the reference."""
COMMANDS = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
"""The commands by full name, such as `keys add`."""

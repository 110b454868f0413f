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
    "Setup": {
        "init": Entry("init.init", "Create a fleet and print the environment variables for its workers."),
        "doctor": Entry("doctor.doctor", "Diagnose problems with the broker, keys and workers."),
        "demo": Entry("demo.demo", "Run an example voice assistant on an in-memory fleet. Needs no broker."),
    },
    "Inspect settings": {
        "list": Entry("read.list_settings", "List a service's settings with their values, types and authors."),
        "get": Entry("read.get", "Print the value of a setting."),
        "explain": Entry("read.explain", "Show where a value comes from, and which workers override it."),
        "status": Entry("status.status", "Show workers, their problems, and temporary overrides."),
        "watch": Entry("history.watch", "Stream pushes and worker status changes."),
        "history": Entry("history.history", "Show the change history of a service or the fleet, latest first."),
    },
    "Change settings": {
        "push": Entry("push.push", "Change settings and wait for the workers to apply them."),
        "unset": Entry("push.unset", "Remove values, restoring the inherited values or defaults."),
        "rollback": Entry("push.rollback", "Roll back a push, or restore an earlier revision."),
        "edit": Entry("edit.edit", "Edit a service's settings in $EDITOR."),
        "apply": Entry("apply.apply", "Sync settings from YAML, TOML or JSON files."),
    },
    "Deployment": {
        "check": Entry("check.check", "Check settings classes against the live values before you deploy."),
        "schema": Entry("schema.schema", "Print a service's JSON Schema, for editors and other tools."),
    },
    "Backup": {
        "export": Entry("backup.export", "Back up all settings, including secrets in plain text."),
        "import": Entry("backup.import_", "Restore settings from a backup."),
    },
    "Web UI": {
        "ui": Entry("ui.ui", "Open the web UI."),
    },
    "Access control": {
        "keys list": Entry("keys.list_keys", "List operators and their permissions."),
        "keys new": Entry("keys.new", "Create your own writer key."),
        "keys add": Entry("keys.add", "Add an operator, or replace an operator's permissions."),
        "keys remove": Entry("keys.remove", "Remove an operator, keeping the values they pushed."),
        "keys revoke": Entry("keys.revoke", "Revoke a compromised key and discard the values it set."),
        "keys rotate": Entry("keys.rotate", "Rotate the root key or the fleet key."),
        "keys worker": Entry(
            "keys.worker",
            "Print worker environment variables with a key limited to one service and _all.",
        ),
    },
}
"""The commands by section, in the order of `--help` and the reference."""
COMMANDS = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
"""The commands by full name, such as `keys add`."""

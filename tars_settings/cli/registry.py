"""The table of all commands. It holds their summaries, so that `--help` and completion import none of them."""

from importlib import import_module
from typing import NamedTuple

import click


class LazyCommand(NamedTuple):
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
        "init": LazyCommand("init.init", "Create a fleet and print the environment variables for its workers."),
        "doctor": LazyCommand("doctor.doctor", "Diagnose problems with the broker, keys and workers."),
        "demo": LazyCommand("demo.demo", "Run an example voice assistant on an in-memory fleet. Needs no broker."),
    },
    "Inspect settings": {
        "list": LazyCommand("list.list_settings", "List a service's settings with their values, types and authors."),
        "get": LazyCommand("get.get", "Print the value of a setting."),
        "explain": LazyCommand("explain.explain", "Show where a value comes from, and which workers override it."),
        "status": LazyCommand("status.status", "Show workers, their problems, and temporary overrides."),
        "watch": LazyCommand("watch.watch", "Stream pushes and worker status changes."),
        "history": LazyCommand("history.history", "Show the change history of a service or the fleet, latest first."),
    },
    "Change settings": {
        "push": LazyCommand("push.push", "Change settings and wait for the workers to apply them."),
        "unset": LazyCommand("unset.unset", "Remove values, restoring the inherited values or defaults."),
        "rollback": LazyCommand("rollback.rollback", "Roll back a push, or restore an earlier revision."),
        "edit": LazyCommand("edit.edit", "Edit a service's settings in $EDITOR."),
        "apply": LazyCommand("apply.apply", "Sync settings from YAML, TOML or JSON files."),
    },
    "Deployment": {
        "check": LazyCommand("check.check", "Check settings classes against the live values before you deploy."),
        "schema": LazyCommand("schema.schema", "Print a service's JSON Schema, for editors and other tools."),
    },
    "Backup": {
        "export": LazyCommand("export.export", "Back up all settings, including secrets in plain text."),
        "import": LazyCommand("import_.import_", "Restore settings from a backup."),
    },
    "Web UI": {
        "ui": LazyCommand("ui.ui", "Open the web UI."),
    },
    "Access control": {
        "keys list": LazyCommand("keys.list_keys", "List operators and their permissions."),
        "keys new": LazyCommand("keys.new", "Create your own writer key."),
        "keys add": LazyCommand("keys.add", "Add an operator, or replace an operator's permissions."),
        "keys remove": LazyCommand("keys.remove", "Remove an operator, keeping the values they pushed."),
        "keys revoke": LazyCommand("keys.revoke", "Revoke a compromised key and discard the values it set."),
        "keys rotate": LazyCommand("keys.rotate", "Rotate the root key or the fleet key."),
        "keys worker": LazyCommand(
            "keys.worker",
            "Print worker environment variables with a key limited to one service and _all.",
        ),
    },
}
"""The commands by section, in the order of `--help` and the reference."""
COMMANDS = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
"""The commands by full name, such as `keys add`."""

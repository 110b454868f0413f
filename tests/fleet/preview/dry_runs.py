"""The output of `--dry-run`."""

from tests.support.command_line import Person


def dry_run(ann: Person, *arguments: object) -> list[str]:
    """Return the lines that a command prints with `--dry-run`, without their alignment."""
    return [" ".join(line.split()) for line in ann.type(*arguments, "--dry-run").splitlines()]

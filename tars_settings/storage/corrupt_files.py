"""Setting a corrupt file aside, so that a new one can take its place and the old one can still be examined."""

from contextlib import suppress
from pathlib import Path

from tars_settings.logs import GuardedLogger
from tars_settings.storage.private_files import replace_file

_log = GuardedLogger()


def quarantine(path: Path) -> None:
    """Quarantine a corrupt file as `NAME.damaged`, overwriting any earlier one. Raises OSError.

    SQLite deletes a leftover rollback journal itself when it creates the new database.
    """
    damaged = path.with_name(f"{path.name}.damaged")
    # If the file is gone, another process has quarantined it first.
    with suppress(FileNotFoundError):
        replace_file(path, damaged)
        _log.warning("%s was corrupt. It was renamed to %s and replaced with a new file", path, damaged.name)

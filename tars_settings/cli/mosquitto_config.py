"""Reads the options in mosquitto's configuration files that `doctor` checks."""

import re
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from tars_settings.connection.address import DEFAULT_PORTS


class MosquittoConfig(Struct, frozen=True):
    """What a configuration file and the files that it includes say about a broker."""

    ports: list[int]
    has_persistence: bool
    """Whether any file turns persistence on, even if a later one turns it off.

    The high-availability guide turns it off in a later file on purpose, which `doctor` must not report.
    """
    has_persistence_location: bool


def read_mosquitto_config(path: Path) -> MosquittoConfig:
    """Read a configuration file and those that it includes. Raises OSError if any is missing or unreadable."""
    main_text = path.read_text(encoding="utf-8", errors="replace")
    texts = [main_text]
    for directory in re.findall(r"^\s*include_dir\s+(.*\S)", main_text, re.MULTILINE):
        # `iterdir` raises OSError for an unreadable directory, whereas `glob` would silently find nothing.
        for included in (path.parent / directory).iterdir():
            if included.suffix == ".conf":
                texts.append(included.read_text(encoding="utf-8", errors="replace"))
    text = "\n".join(texts)
    ports = [int(port) for port in re.findall(r"^\s*(?:listener|port)\s+(\d+)", text, re.MULTILINE)]
    return MosquittoConfig(
        ports=ports or [DEFAULT_PORTS["mqtt"]],
        has_persistence=_enables_persistence(text),
        has_persistence_location=bool(re.search(r"^\s*persistence_location\s", text, re.MULTILINE)),
    )


def find_file_with_persistence(directory: Path) -> Path | None:
    """Return a readable configuration file below *directory* that turns persistence on, whether it is used or not."""
    for path in sorted(directory.rglob("*.conf")):
        with suppress(OSError):
            if _enables_persistence(path.read_text(encoding="utf-8", errors="replace")):
                return path
    return None


def _enables_persistence(text: str) -> bool:
    has_option = re.search(r"^\s*persistence\s+(true|1)", text, re.MULTILINE)
    # mosquitto 2.1 recommends a persistence plugin instead of the option. The plugin must count, or `doctor` would
    # advise `persistence true`, and mosquitto does not start with both.
    has_plugin = re.search(r"^\s*(global_plugin|plugin|plugin_load)\s.*persist[^/\n]*$", text, re.MULTILINE)
    return bool(has_option or has_plugin)

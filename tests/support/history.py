"""The released versions, and their source in the git history."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
COMMITS = {
    "0.1.0": "73ce17e",
    "0.2.0": "bf01797",
    "0.3.0": "3abfe96",
    "0.4.0": "839e3d8",
    "0.5.0": "adde6cc",
    "0.6.0": "5ded29b",
    "0.7.0": "461f309",
    "0.8.0": "2f6e440",
    "0.9.0": "6102a02",
    "0.10.0": "3900926",
    "0.11.0": "ad3f0bf",
    "0.12.0": "46f118d",
    "0.13.0": "1d24d97",
    "0.14.0": "70c6b77",
    "0.15.0": "0b58413",
    "0.16.0": "4ac4386",
    "0.17.0": "ea1ae04",
    "0.18.0": "6b28681",
    "0.19.0": "d3d2c9f",
    "0.20.0": "e8a5ee4",
    "0.21.0": "71e32e5",
}
VERSIONS = list(COMMITS)
"""Oldest first."""
LAST_RELEASE = VERSIONS[-1]
"""The only release that shares a fleet with today's code. The others matter only for the data that they stored."""


class MissingHistoryError(LookupError):
    """It skips a test, except with `--release`."""


def archive(version: str, *paths: str) -> bytes:
    """Return some folders of a release as a tar archive. Raises MissingHistoryError."""
    command = ["git", "archive", COMMITS[version], *paths]
    try:
        return subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout
    except (FileNotFoundError, subprocess.CalledProcessError) as error:
        raise MissingHistoryError(
            "old releases were NOT tested, because the git history is missing: use a full clone"
        ) from error

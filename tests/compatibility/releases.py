"""The releases whose processes a test starts, and which of them the default run includes.

The marks here set the fixtures `old` and `fleet`: a release, and the fleet that it left behind.
"""

from collections.abc import Sequence

import pytest

from tests.compatibility.released_fleet import FOLDERS, HERE

COMMITS = [folder.name for folder in FOLDERS]
"""Oldest first."""


def is_in_default_run(commit: str) -> bool:
    """Return whether a release is the first or the previous one. Those between them need `pytest --release`."""
    return commit in (COMMITS[0], COMMITS[-1])


def commits_before(commit: str) -> list[str]:
    """Return the releases that are older than this one."""
    return COMMITS[: COMMITS.index(commit)]


def commits_since(commit: str) -> list[str]:
    """Return this release and all later ones."""
    return COMMITS[COMMITS.index(commit) :]


def on_releases(commits: Sequence[str]) -> pytest.MarkDecorator:
    """Return a mark that runs a test with each of these releases, in the fleet that it left behind."""
    parameters = [pytest.param(commit, HERE / commit, id=commit) for commit in commits]
    return pytest.mark.parametrize(("old", "fleet"), parameters, indirect=True)


each_release = on_releases(COMMITS)

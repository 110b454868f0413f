"""The changelog agrees with the package about what is released."""

import re

from packaging.version import Version

from tars_settings.fleet.snapshot.workers import OLDEST_RELEASE
from tars_settings.version import VERSION
from tests.docs.reader import DOCS
from tests.support.history import COMMITS, VERSIONS

FIRST_LISTED = "0.21.0"
CHANGELOG = (DOCS.parent / "CHANGELOG.rst").read_text(encoding="utf-8")
HEADINGS = re.findall(r"^(.+)\n-{3,}$", CHANGELOG, re.MULTILINE)


def test_the_changelog_starts_with_this_version() -> None:
    assert HEADINGS[0] == VERSION


def test_no_version_has_a_label_such_as_unreleased() -> None:
    """Whatever lands on `main` is released."""
    assert [heading for heading in HEADINGS if not re.fullmatch(r"\d+\.\d+\.\d+", heading)] == []


def test_the_changelog_lists_each_version_once_and_the_newest_first() -> None:
    assert sorted(set(HEADINGS), key=Version, reverse=True) == HEADINGS


def test_each_past_release_names_the_commit_that_the_compatibility_tests_run() -> None:
    commits = re.findall(r"^(.+)\n-+\n\nCommit ``(\w+)``", CHANGELOG, re.MULTILINE)
    assert commits == [(version, COMMITS.get(version)) for version in HEADINGS[1:]]


def test_the_changelog_lists_every_release_from_its_first() -> None:
    """`COMMITS` goes back further, for the stored data."""
    assert HEADINGS[:0:-1] == VERSIONS[VERSIONS.index(FIRST_LISTED) :]


def test_the_manual_and_the_operators_agree_on_which_workers_are_too_old() -> None:
    limits = re.findall(r"reports a release below (\d+)\.(\d+)\.0", (DOCS / "run" / "upgrade.rst").read_text("utf-8"))
    assert [tuple(map(int, limit)) for limit in limits] == [OLDEST_RELEASE]

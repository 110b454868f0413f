"""The parts of a release that need no package index. `.ci/run -e package` checks the build itself."""

import re
import runpy
import subprocess
import sys

import pytest

from tests.project.published_page import find_link_problem
from tests.support.history import ROOT, MissingHistoryError

DIST = ROOT / ".ci" / "dist"


@pytest.mark.parametrize(
    "arguments",
    [
        [],
        ["example/tars-settings"],
        ["git@github.com:example/tars-settings.git"],
        ["https://example.org/example/tars-settings"],
        ["https://github.com/example"],
        ["https://github.com/example/tars-settings/tree/main"],
        ['https://github.com/example/tars"settings'],
    ],
)
def test_dist_refuses_a_bad_address_and_builds_nothing(tmp_path, arguments):
    done = subprocess.run([sys.executable, DIST, *arguments], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 1
    assert done.stderr.endswith("Usage: .ci/dist https://github.com/OWNER/REPOSITORY\n")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("ending", ["", "/", ".git"])
def test_dist_accepts_an_address_from_a_browser_or_from_git(ending):
    parse_repository = runpy.run_path(str(DIST))["parse_repository"]
    assert parse_repository(f"https://github.com/an-example/tars.settings{ending}") == "an-example/tars.settings"


@pytest.mark.parametrize(
    ("link", "is_broken"),
    [
        ("tag:README.rst#limitations", False),
        ("tag:README.rst#no-such-section", True),
        ("tag:no-such-file", True),
        ("README.rst", True),
    ],
)
def test_a_published_link_needs_the_tag_a_file_and_a_section(link, is_broken):
    assert bool(find_link_problem(link, prefix="tag:")) == is_broken


def test_the_changelog_dates_each_past_release_by_its_commit():
    lines = re.findall(r"^Commit ``(\w+)``, (\S+)\.$", (ROOT / "CHANGELOG.rst").read_text("utf-8"), re.MULTILINE)
    command = ["git", "show", "--no-patch", "--format=%cs", *dict(lines)]
    try:
        dates = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.split()
    except (FileNotFoundError, subprocess.CalledProcessError) as error:
        raise MissingHistoryError("the git history is missing: use a full clone") from error
    assert [date for _, date in lines] == dates

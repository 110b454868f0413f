"""Files are where the documentation, the comments and the packaging expect them."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDERS = (".ci", "benchmarks", "docs", "tars_settings", "tests")
TEXTS = ("", ".cfg", ".ini", ".py", ".rst", ".toml")
NAME = re.compile(r"(?<![\w/.~-])(?:[\w-]+/)+[\w-]+\.(?:py|rst)\b")
"""A path of two or more parts, such as `docs/quickstart.rst`."""
OTHER_PROJECTS = re.compile(r"mysite/|shop/|tests/test_(docs|settings)\.py")
"""Files of the reader's Django project, and of pydantic-settings."""


def test_all_named_files_exist() -> None:
    """A name can begin at the top, in `docs` or in the package."""
    files = [*ROOT.iterdir(), *(file for folder in FOLDERS for file in (ROOT / folder).rglob("*"))]
    missing = {
        f"{file.relative_to(ROOT)}: {name}"
        for file in files
        if file.is_file() and file.suffix in TEXTS and file.name != "CHANGELOG.rst"
        for name in NAME.findall(file.read_text(errors="replace"))
        if not OTHER_PROJECTS.match(name)
        and not any((start / name).exists() for start in (ROOT, ROOT / "docs", ROOT / "tars_settings"))
    }
    assert missing == set()


def test_no_test_file_is_where_setuptools_would_add_it_to_the_sdist() -> None:
    """The sdist has no tests, because they need the git history."""
    assert list(ROOT.glob("tests/test*.py")) == []

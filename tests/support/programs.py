"""Programs that tests start, and that `pip` does not install."""

import os
import shutil

import pytest

SYSTEM_DIRECTORIES = "/usr/sbin:/usr/local/sbin:/opt/homebrew/sbin"


def find_program(name: str, *alternatives: str) -> str:
    """Return the path of the first of these programs that exists.

    Without any, the test is skipped, or fails if root runs it: root can install programs. CI runs as root, so it skips
    no test.
    """
    if os.environ.get("TEST_WITHOUT_PROGRAMS"):
        pytest.skip(f"the quick run does not start {name}")
    names = (name, *alternatives)
    for candidate in names:
        if path := shutil.which(candidate, path=f"{os.environ.get('PATH', '')}:{SYSTEM_DIRECTORIES}"):
            return path
    outcome = pytest.fail.Exception if os.geteuid() == 0 else pytest.skip.Exception
    raise outcome(f"needs the program {' or '.join(names)}. ./.ci/run says how to install it")

"""Keep the developer's variables and fleet out of the tests, and out of the programs that they start.

Any variable can be a field of a test's class, as `LANGUAGE` is. So this module lists the variables that stay.
"""

import os
from fnmatch import fnmatchcase
from tempfile import TemporaryDirectory

import pytest

import tars_settings.config

_SYSTEM = "PATH HOME TMPDIR LANG LC_ALL LC_CTYPE LD_* DYLD_* NIX_* FONTCONFIG_*"
_WINDOWS = "APPDATA COMSPEC PATHEXT PROCESSOR_* SYSTEM* TEMP TMP USERNAME USERPROFILE WINDIR WINE*"
_TOOLS = "CI COVERAGE_* GIT_CONFIG_* PLAYWRIGHT_* PYENV_* PYTEST_* PYTHON* VIRTUAL_ENV"
_DOWNLOADS = "HTTPS_PROXY NO_PROXY NODE_EXTRA_CA_CERTS NPM_CONFIG_* SSL_CERT_*"
_OPTIONS = (
    "MODEL_CLASSES MODEL_EDITS MODEL_HISTORIES MODEL_PAGE_EDITS MODEL_SEED "
    "TARS_SETTINGS_REAL_INPUT TEST_NO_SKIPS TEST_WITHOUT_PROGRAMS"
)
_BROKERS = "TEST_BROKER_URL TEST_BROKERS_*"
_GOLDEN_FILES = "PICTURES RENEW_ANSWERS SESSION STORY"
KEPT = " ".join([_SYSTEM, _WINDOWS, _TOOLS, _DOWNLOADS, _OPTIONS, _BROKERS, _GOLDEN_FILES]).split()


def ignore_shell(config: pytest.Config) -> None:
    """Remove all other variables, and move the default state directory, which holds an operator's keys."""
    for name in list(os.environ):
        if not any(fnmatchcase(name.upper(), pattern) for pattern in KEPT):
            del os.environ[name]
    # These tests name their own fleets in files, which the library's plugin would hide.
    tars_settings.config.is_under_pytest = False
    state_home = TemporaryDirectory(prefix="state-", ignore_cleanup_errors=True)
    config.add_cleanup(state_home.cleanup)
    os.environ["XDG_STATE_HOME"] = state_home.name

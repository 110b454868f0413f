"""A warning that originates in the package fails the test that caused it."""

import subprocess
import sys

import pytest

OURS = ["tars_settings", "tars_settings.cli", "tars_settings.protocol.crypto"]


def warn_from(module: str) -> str:
    """Return a program that emits a warning as if it were a module."""
    return f"import warnings; warnings.warn_explicit('outdated', DeprecationWarning, 'file.py', 1, {module!r})"


@pytest.mark.parametrize("module", OURS)
def test_a_warning_from_the_package_is_an_error(module: str) -> None:
    with pytest.raises(DeprecationWarning):
        exec(warn_from(module))


@pytest.mark.parametrize(("module", "exit_code"), [*((module, 1) for module in OURS), ("other_library", 0)])
def test_only_a_warning_from_the_package_fails_a_subprocess(module: str, exit_code: int) -> None:
    done = subprocess.run([sys.executable, "-c", warn_from(module)], capture_output=True, timeout=60, check=False)
    assert done.returncode == exit_code, done.stderr

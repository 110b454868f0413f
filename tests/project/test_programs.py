"""CI runs as root, so a missing program never hides a test there."""

import os

import pytest

from tests.support.programs import find_program


@pytest.mark.parametrize(("user_id", "end"), [(0, pytest.fail.Exception), (1000, pytest.skip.Exception)])
def test_a_missing_program_skips_a_test_only_if_the_user_cannot_install_it(
    user_id: int, end: type[BaseException], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: user_id)
    with pytest.raises(end, match="needs the program unknown"):
        find_program("unknown")


@pytest.mark.posix
@pytest.mark.parametrize("installed", [["preferred", "other"], ["other"]])
def test_the_first_program_that_exists_is_chosen(installed, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    for name in installed:
        (tmp_path / name).touch(0o755)
    assert find_program("preferred", "other") == str(tmp_path / installed[0])

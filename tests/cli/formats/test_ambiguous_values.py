"""Warnings about strings that look like booleans, and about numbers with a leading zero."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person

Change = Callable[..., tuple[dict[str, Any], str]]


class AppSettings(Settings, service="app"):
    mode: int = 0
    gain: float = 0
    enabled: bool = True
    language: str = "en"
    languages: list[str] = []
    pair: tuple[str, str] = ("en", "de")
    labels: dict[str, str] = {}
    verify: bool | str = True
    pin: dict[str, Any] = {}


@pytest.mark.parametrize(("word", "boolean"), [("false", "false"), ("Off", "false"), ("yes", "true")])
def test_a_boolean_word_without_a_type_stays_a_string_with_a_warning(change: Change, word: str, boolean: str) -> None:
    changes, output = change(AppSettings, "push", f"pin.pullup={word}")
    assert changes == {"pin": {"pullup": word}}
    assert f"pin.pullup is set to the string '{word}'. For a boolean, use pin.pullup:={boolean}" in output


@pytest.mark.parametrize(
    "argument",
    ["enabled=no", "language=no", "languages=no,sv", "pair=no,sv", "labels.a=no", "pin.a:=false", "pin.password=no"],
)
def test_typed_values_and_secrets_get_no_warning(change: Change, argument: str) -> None:
    changes, output = change(AppSettings, "push", argument)
    assert changes
    assert "For a boolean" not in output


def test_a_union_of_boolean_and_string_gets_the_warning(change: Change) -> None:
    changes, output = change(AppSettings, "push", "verify=false")
    assert changes == {"verify": "false"}
    assert "verify is set to the string 'false'" in output


def test_edit_warns_too(change: Change, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VISUAL", """sh -c 'echo "verify = false" >> "$0"'""")
    changes, output = change(AppSettings, "edit")
    assert changes == {"verify": "false"}
    assert "verify is set to the string 'false'" in output


def test_values_that_yaml_versions_read_differently_get_a_warning(change: Change, tmp_path: Path) -> None:
    (tmp_path / "app.yaml").write_text("mode: 0644\npin: {address: 0012e4, inputs: [{pullup: no}]}")
    changes, output = change(AppSettings, "push", "--file", tmp_path / "app.yaml")
    assert changes == {"mode": 644, "pin": {"address": 120_000, "inputs": [{"pullup": "no"}]}}
    assert "mode has a leading zero" in output
    assert "pin.address has a leading zero" in output
    assert "pin.inputs[0].pullup is set to the string 'no'. For a boolean, write false without quotes" in output


def test_unambiguous_numbers_get_no_warning(change: Change, tmp_path: Path) -> None:
    (tmp_path / "app.yaml").write_text("mode: 0o644\ngain: 0.05\npin: {a: 0, b: '007', c: 0x01}")
    changes, output = change(AppSettings, "push", "--file", tmp_path / "app.yaml")
    assert changes["mode"] == 0o644
    assert "leading zero" not in output


def test_apply_warns_about_a_string_only_when_it_changes(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    tars_fleet.join(AppSettings)
    (tmp_path / "fleet.yaml").write_text("app: {mode: 0644, pin: {pullup: no}}")
    ann = Person("ann", tmp_path)
    output = ann.type("apply", tmp_path / "fleet.yaml")
    assert "mode has a leading zero" in output
    assert "pin.pullup is set to the string 'no'" in output
    assert "For a boolean" not in ann.type("apply", tmp_path / "fleet.yaml")

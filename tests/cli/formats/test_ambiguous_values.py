"""Texts that look like booleans or null, numbers with a leading zero, and numbers as keys."""

import shlex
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
    proxy: str | None = "proxy.example"
    levels: dict = {}
    doors: dict[int, str] = {}


@pytest.mark.parametrize(
    ("argument", "meant", "string"),
    [
        ("pin.pullup=false", {"pin": {"pullup": False}}, {"pin": {"pullup": "false"}}),
        ("pin.pullup=Yes", {"pin": {"pullup": True}}, {"pin": {"pullup": "Yes"}}),
        ("verify=off", {"verify": False}, {"verify": "off"}),
        ("proxy=null", {"proxy": None}, {"proxy": "null"}),
    ],
)
def test_an_ambiguous_argument_is_refused_with_a_spelling_for_each_meaning(
    change: Change, argument: str, meant: dict[str, Any], string: dict[str, Any]
) -> None:
    changes, output = change(AppSettings, "push", argument, exit_code=1)
    assert changes == {}
    as_meant, as_string = (word.rstrip(",") for word in shlex.split(output.partition("Write ")[2]) if ":=" in word)
    assert change(AppSettings, "push", as_string)[0] == string
    assert change(AppSettings, "push", as_meant)[0] == meant
    assert change(AppSettings, "push", argument, "--no-strict")[0] == string


def test_null_is_a_string_for_a_setting_that_cannot_be_none(change: Change) -> None:
    assert change(AppSettings, "push", "language=null")[0] == {"language": "null"}


@pytest.mark.parametrize(
    "argument",
    ["enabled=no", "language=no", "languages=no,sv", "pair=no,sv", "labels.a=no", "pin.a:=false", "pin.password=no"],
)
def test_typed_values_and_secrets_get_no_warning(change: Change, argument: str) -> None:
    changes, output = change(AppSettings, "push", argument)
    assert changes
    assert "For a boolean" not in output


@pytest.mark.parametrize("command", ["push", "apply"])
@pytest.mark.parametrize(
    ("line", "problem", "corrected", "expected"),
    [
        ("mode: 0644", "mode has a leading zero", "mode: 0o644", {"mode": 0o644}),
        ("pin: {a: [0012e4]}", "pin.a[0] has a leading zero", "pin: {a: ['0012e4']}", {"pin": {"a": ["0012e4"]}}),
        ("pin: {zip: 01089}", "pin.zip has a leading zero", "pin: {zip: '01089'}", {"pin": {"zip": "01089"}}),
        ("levels: {0: low}", "levels has an unquoted key", "levels: {'0': low}", {"levels": {"0": "low"}}),
        ("pin: {a: [{true: 1}]}", "pin.a[0] has an unquoted key", "pin: {a: 1}", {"pin": {"a": 1}}),
        ("levels: {<<: {1.5: a}}", "levels has an unquoted key", "doors: {17: a}", {"doors": {17: "a"}}),
    ],
)
def test_a_number_that_yaml_versions_or_json_would_change_is_refused(
    tars_fleet: InMemoryFleet, tmp_path: Path, command: str, line: str, problem: str, corrected: str, expected: Any
) -> None:
    live, file = tars_fleet.join(AppSettings), tmp_path / "app.yaml"

    def run(text: str, exit_code: int) -> str:
        file.write_text(text if command == "push" else f"app:\n  {text}")
        arguments = ["push", "app", "--file"] if command == "push" else ["apply"]
        return Person("ann", tmp_path).type(*arguments, file, exit_code=exit_code)

    assert problem in run(line, exit_code=1)
    assert live.current.model_dump() == AppSettings().model_dump()
    run(corrected, exit_code=0)
    assert live.current.model_dump() == AppSettings().model_dump() | expected


def test_unambiguous_numbers_are_pushed(change: Change, tmp_path: Path) -> None:
    (tmp_path / "app.yaml").write_text("gain: 0.05\npin: {a: 0, b: '007', c: 0x01, d: 07, e: 09}\nlabels: {1: a}")
    changes, output = change(AppSettings, "push", "--file", tmp_path / "app.yaml")
    assert changes == {"gain": 0.05, "pin": {"a": 0, "b": "007", "c": 1, "d": 7, "e": 9}, "labels": {"1": "a"}}
    assert "leading zero" not in output


def test_the_numbers_of_another_program_refuse_nothing(change: Change, tmp_path: Path) -> None:
    (tmp_path / "app.yaml").write_text("gain: 2\nsocket: {permissions: 0660, 1: a}")
    assert change(AppSettings, "push", "--file", tmp_path / "app.yaml")[0] == {"gain": 2}


def test_apply_warns_about_a_string_only_when_it_changes(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    tars_fleet.join(AppSettings)
    (tmp_path / "fleet.yaml").write_text("app: {pin: {inputs: [{pullup: no}]}}")
    ann = Person("ann", tmp_path)
    output = ann.type("apply", tmp_path / "fleet.yaml")
    assert "pin.inputs[0].pullup is set to the string 'no'. For a boolean, write false without quotes" in output
    assert "For a boolean" not in ann.type("apply", tmp_path / "fleet.yaml")

"""How `apply` finds and validates the files that contain the desired state."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.command_line import Person

pytestmark = pytest.mark.in_memory

Join = Callable[..., Any]
FLEET = """
stt-worker@berlin:
  vad_threshold: 0.7
stt-worker:
  silence_s: 2
  audio: {gain: 2}
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "fleet.yaml").write_text(FLEET)
    return tmp_path / "fleet.yaml"


@pytest.mark.parametrize(
    ("files", "message", "exit_code"),
    [
        ({"a.yaml": FLEET, "b.json": '{"stt-worker": {"log_level": 3}}'}, "log_level must be 'DEBUG'", 1),
        (
            {"a.yaml": FLEET, "b.toml": "[stt-worker]\naudio.gain=3"},
            "b.toml both set audio.gain of stt-worker: remove",
            3,
        ),
        ({"a.yaml": "app: {audio: {gain: 1}, audio.gain: 2}"}, "a.yaml repeats audio.gain of app: remove", 3),
        ({"a.yaml": "stt-worker: {api_key: sesame}"}, "api_key of stt-worker is a secret: remove it", 1),
        ({"a.yaml": "stt-wroker: {silence_s: 1}"}, "Did you mean stt-worker?", 1),
        ({"a.yaml": "stt-worker@berlin: {vad_threshold: 7}"}, "The error is under stt-worker@berlin in ", 1),
        ({"a.yaml": "a: {b: 1}\na: {c: 1}"}, "a.yaml has a twice", 3),
        ({"a.json": '{"stt-worker": {"silence_s": 1, "silence_s": 2}}'}, "a.json has silence_s twice", 3),
        ({"a.yaml": "silence_s: 1"}, "'silence_s' is not a service's section", 3),
        ({"a.yaml": "a: ["}, "is not valid YAML", 3),
        ({"a.txt": FLEET}, "contains no YAML, TOML or JSON files", 3),
    ],
)
def test_a_mistake_in_one_file_pushes_nothing(
    files: dict[str, str], message: str, exit_code: int, ann: Person, join: Join, tmp_path: Path
) -> None:
    join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    (tmp_path / "settings").mkdir()
    for name, text in files.items():
        (tmp_path / "settings" / name).write_text(text)
    output = ann.type("apply", tmp_path / "settings", exit_code=exit_code)
    assert message in output
    assert "sesame" not in output
    assert ann.read("history", "stt-worker") == []


def test_hidden_files_and_directories_are_left_out(ann: Person, join: Join, file: Path) -> None:
    join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    workflows = file.parent / ".github" / "workflows"
    workflows.mkdir(parents=True)
    (workflows / "settings.yml").write_text("on: push")
    (file.parent / ".pre-commit-config.yaml").write_text("repos: []")
    assert len(ann.read("apply", file.parent, "--dry-run", exit_code=4)) == 2


def test_the_schema_of_the_files_can_lie_beside_them(ann: Person, join: Join, file: Path) -> None:
    join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    (file.parent / "fleet.schema.json").write_text(ann.type("schema"))
    assert len(ann.read("apply", file.parent, "--dry-run", exit_code=4)) == 2


def test_an_empty_path_is_not_the_present_directory(ann: Person) -> None:
    assert "PATH is empty" in ann.type("apply", "", exit_code=3)

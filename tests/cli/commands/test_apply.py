"""`apply`: a repository with the wanted values."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tars_settings.connection.client import Client
from tars_settings.fleet.snapshot.diff import diff_values, keys_to_prune
from tests.support.assignments import push
from tests.support.command_line import OldSttSettings, Person, SttSettings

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


def test_only_differences_are_pushed_and_the_weakest_scope_comes_first(ann: Person, join: Join, file: Path) -> None:
    kitchen = join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    ann.type("push", "stt-worker", "silence_s=2", "audio.device=usb")
    shown = ann.read("apply", file, "--dry-run", exit_code=4)
    assert [(scope["scope"], [change["key"] for change in scope["changes"]]) for scope in shown] == [
        ("stt-worker", ["audio.gain"]),
        ("stt-worker@berlin", ["vad_threshold"]),
    ]
    text = ann.type("apply", file, "--reason", "commit 4f2a")
    epoch = ann.read("history", "stt-worker")[0]["epoch"]
    assert text.index(f"Push {epoch} to stt-worker:") < text.index("Push 1 to stt-worker@berlin:")
    assert kitchen.current == SttSettings(silence_s=2, vad_threshold=0.7, audio={"gain": 2, "device": "usb"})
    assert "Nothing to do" in ann.type("apply", file)
    assert ann.read("apply", file, "--dry-run") == []
    assert [push["reason"] for push in ann.read("history", "stt-worker")] == ["commit 4f2a", ""]


def test_prune_removes_what_the_files_do_not_have_except_secrets(ann: Person, join: Join, file: Path) -> None:
    kitchen = join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    ann.type("push", "stt-worker", "log_level=DEBUG", "audio.device=usb", "api_key=sesame")
    ann.type("push", "stt-worker@kitchen", "chunk_bytes=1")
    ann.type("push", "stt-worker", "silence_s=9", "--for", "1h")
    assert "stt-worker keeps api_key" in ann.type("apply", file, "--prune")
    assert kitchen.current.api_key.get_secret_value() == "sesame"
    assert kitchen.current.model_dump(exclude={"api_key"}) == SttSettings(
        silence_s=2, vad_threshold=0.7, audio={"gain": 2}, chunk_bytes=1
    ).model_dump(exclude={"api_key"})
    ann.type("push", "stt-worker", "silence_s=9", "--for", "1h")
    assert "Nothing to do" in ann.type("apply", file, "--prune"), "a temporary value ends by itself"


@pytest.mark.parametrize(
    ("present", "wanted", "values", "unset"),
    [
        ({"a": 1}, {"a": 1}, {}, ()),
        ({"a": 1}, {"a": True}, {"a": True}, ()),
        ({"a": {"x": 1, "y": 2}}, {"a": {"y": 2, "x": 1}}, {}, ()),
        ({"a": {"x": 1, "y": 2}}, {"a.x": 1}, {}, ("a.y",)),
        ({"a": {"x": 1, "y": 2}}, {"a": {"x": 1}}, {"a": {"x": 1}}, ()),
        ({"a": {"x": 1, "not a key": 2}, "b": 3}, {}, {}, ("a", "b")),
    ],
    ids=str,
)
def test_the_difference_is_small(
    present: dict[str, Any], wanted: dict[str, Any], values: dict[str, Any], unset: tuple[str, ...]
) -> None:
    assignments = push(1, present)
    assert tuple(keys_to_prune(assignments, wanted)) == unset
    assert str(diff_values(assignments, wanted)) == str(values), "in Python, 1 == True"


def test_a_refused_value_stops_it_until_it_is_corrected(ann: Person, join: Join, file: Path) -> None:
    join("attic", OldSttSettings), join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    file.write_text(FLEET.replace("silence_s: 2", "vad_threshold: 0.9"))
    assert "Error: stopped after stt-worker" in ann.type("apply", file, "--yes", exit_code=1)
    assert ann.read("history", "stt-worker@berlin") == []
    text = ann.type("apply", file, "--yes", exit_code=1)
    assert "Push 1 to stt-worker@berlin: 1 of 1 workers use it." in text
    assert "stt-worker@attic  refuses vad_threshold" in text


@pytest.mark.parametrize(
    ("files", "message", "exit_code"),
    [
        ({"a.yaml": FLEET, "b.json": '{"stt-worker": {"log_level": 3}}'}, "log_level must be 'DEBUG'", 1),
        ({"a.yaml": FLEET, "b.toml": "[stt-worker]\naudio.gain=3"}, "b.toml set audio.gain of stt-worker: remove", 3),
        ({"a.yaml": "app: {audio: {gain: 1}, audio.gain: 2}"}, "a.yaml twice sets audio.gain of app: remove", 3),
        ({"a.yaml": "stt-worker: {api_key: sesame}"}, "api_key of stt-worker is a secret: remove it", 1),
        ({"a.yaml": "stt-wroker: {silence_s: 1}"}, "Did you mean stt-worker?", 1),
        ({"a.yaml": "stt-worker@berlin: {vad_threshold: 7}"}, "The mistake is at stt-worker@berlin in ", 1),
        ({"a.yaml": "a: {b: 1}\na: {c: 1}"}, "a.yaml has a twice", 3),
        ({"a.json": '{"stt-worker": {"silence_s": 1, "silence_s": 2}}'}, "a.json has silence_s twice", 3),
        ({"a.yaml": "silence_s: 1"}, "'silence_s' is not a service with values", 3),
        ({"a.yaml": "a: ["}, "is not valid YAML", 3),
        ({"a.txt": FLEET}, "has no YAML, TOML or JSON file", 3),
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


def test_nothing_is_pushed_if_the_writer_may_not_set_a_value_of_a_later_scope(
    ann: Person, join: Join, file: Path, tmp_path: Path
) -> None:
    join("kitchen", TARS_SETTINGS_GROUPS="berlin,canary")
    ci = Person("ci", tmp_path, ann.fleet)
    key = ci.read("keys", "new")["public_key"]
    ann.type("keys", "add", "ci", key, "stt-worker.silence_s", "stt-worker.audio", "stt-worker@canary")
    message = "ci may not set vad_threshold in stt-worker"
    for options in ((), ("--dry-run",)):
        assert f"{message}@berlin" in ci.type("apply", file, *options, exit_code=1)
    assert message in ci.type("push", "stt-worker", "vad_threshold=0.7", "--first", "canary", exit_code=1)
    assert ann.read("history", "stt-worker") == ann.read("history", "stt-worker@canary") == []
    guest = Person("guest", tmp_path, ann.fleet)
    assert len(guest.read("apply", file, "--dry-run", exit_code=4)) == 2, "people without a writer key can look"


@pytest.mark.parametrize("options", [(), ("--dry-run",)], ids=["push", "look"])
def test_what_no_message_can_hold_is_found_before_the_first_push(
    ann: Person, join: Join, file: Path, options: tuple[str, ...]
) -> None:
    join("kitchen", TARS_SETTINGS_GROUPS="berlin")
    text = "".join(map(str, range(50_000)))
    file.write_text(f"{FLEET}stt-worker@kitchen:\n  audio: {{device: x{text}}}\n")
    assert "are too large for one MQTT message" in ann.type("apply", file, *options, exit_code=1)
    assert "are too large for one MQTT message" in ann.type(
        "push", "stt-worker", f"audio.device={text}", *options, exit_code=1
    )
    assert ann.read("history", "stt-worker") == []


def test_many_new_services_are_read_at_once(ann: Person, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    questions, catch_up = [], Client.catch_up
    monkeypatch.setattr(Client, "catch_up", lambda *arguments: questions.append(1) or catch_up(*arguments))
    (tmp_path / "fleet.yaml").write_text("\n".join(f"new-{number}: {{}}" for number in range(30)))
    ann.type("apply", tmp_path / "fleet.yaml")
    assert len(questions) < 10

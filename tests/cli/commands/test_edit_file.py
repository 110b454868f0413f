"""The file that `edit` opens: what it says of each value, who can read it, and that no edit in it is lost."""

import os
import shlex
from collections.abc import Callable
from functools import partial
from pathlib import Path
from shutil import rmtree
from subprocess import PIPE, Popen
from types import SimpleNamespace
from typing import Any

import pytest
from pydantic import Field

from tars_settings import Settings
from tars_settings.cli.commands import edit
from tars_settings.testing import InMemoryFleet
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Result

Join = Callable[..., Any]


class AppSettings(Settings, service="app"):
    upstreams: list[str] = []
    limits: dict[str, int] = {}
    origins: list[str] | None = Field(default_factory=lambda: ["shop.example"])
    proxies: list[str] | None = None


@pytest.fixture
def read_comments(
    tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[[], dict[str, str]]:
    """Opens `edit`, and returns the comment above each setting."""
    tars_fleet.join(AppSettings)
    monkeypatch.setenv("VISUAL", shlex.join(["cp", "-p", "-t", str(tmp_path)]))

    def read_comments() -> dict[str, str]:
        Person("ann", tmp_path).type("edit", "app")
        comments = {}
        for paragraph in (tmp_path / "settings.conf").read_text().split("\n\n")[1:]:
            comment, line = paragraph.splitlines()
            comments[line.removeprefix("# ").split()[0]] = comment
        return comments

    return read_comments


@pytest.mark.parametrize(
    ("scope", "change", "key"),
    [
        ("app", {"values": {"upstreams": ["standby"]}}, "upstreams"),
        ("app", {"unset": ["upstreams"]}, "upstreams"),
        ("app", {"values": {"limits.guests": 1}}, "limits"),
        ("_all", {"values": {"proxies": ["standby"]}}, "proxies"),
    ],
    ids=["value", "unset", "older entry", "inherited"],
)
def test_only_a_setting_with_a_temporary_override_is_marked(
    tars_fleet: InMemoryFleet, read_comments: Callable[[], dict[str, str]], scope: str, change: Any, key: str
) -> None:
    tars_fleet.push("app", {"upstreams": ["main"]})
    tars_fleet.push(scope, **change, for_s=3600)
    tars_fleet.push("app", {"limits.staff": 2})
    assert [name for name, comment in read_comments().items() if "temporary" in comment] == [key]


def test_a_computed_default_is_told_from_a_real_null(read_comments: Callable[[], dict[str, str]]) -> None:
    comments = read_comments()
    assert comments["origins"].endswith("The null is only a placeholder: the value is computed")
    assert "placeholder" not in comments["proxies"]


def test_a_copy_with_the_files_mode_is_private(read_comments: Callable[[], dict[str, str]], tmp_path: Path) -> None:
    umask = os.umask(0o022)
    try:
        read_comments()
    finally:
        os.umask(umask)
    assert (tmp_path / "settings.conf").stat().st_mode & 0o777 == 0o600


def save_a_change(ann: Person, monkeypatch: pytest.MonkeyPatch, meanwhile: Callable[[Popen[bytes]], None]) -> Result:
    """Run `edit` with an editor that saves a change, and stays open until *meanwhile* has returned or raised."""

    class Editor(Popen[bytes]):
        is_open = True

        def wait(self, timeout: float | None = None) -> int:
            if self.is_open:
                self.is_open = False
                assert self.stdout.readline() == b"saved\n"
                meanwhile(self)
            self.stdin.close()
            self.stdout.close()
            return super().wait(timeout)

    monkeypatch.setattr(edit, "subprocess", SimpleNamespace(Popen=partial(Editor, stdin=PIPE, stdout=PIPE)))
    ann.environment["VISUAL"] = shlex.join(["sh", "-c", 'echo "silence_s = 7" >> "$0"; echo saved; exec cat'])
    return ann.run("edit", "stt-worker")


def take_saved_edits(result: Result) -> str:
    file = Path(result.output.split("Your edits are saved in ")[1].strip())
    text = file.read_text()
    rmtree(file.parent)
    return text


@pytest.mark.in_memory
def test_an_editor_that_survives_ctrl_c_is_awaited(ann: Person, join: Join, monkeypatch: pytest.MonkeyPatch) -> None:
    def press_ctrl_c(editor: Popen[bytes]) -> None:
        raise KeyboardInterrupt

    kitchen = join("kitchen")
    result = save_a_change(ann, monkeypatch, press_ctrl_c)
    assert (result.exit_code, kitchen.current.silence_s) == (0, 7)


@pytest.mark.in_memory
def test_edits_are_kept_if_ctrl_c_ends_the_editor(ann: Person, join: Join, monkeypatch: pytest.MonkeyPatch) -> None:
    def press_ctrl_c(editor: Popen[bytes]) -> None:
        editor.kill()
        editor.wait()
        raise KeyboardInterrupt

    kitchen = join("kitchen")
    result = save_a_change(ann, monkeypatch, press_ctrl_c)
    assert "silence_s = 7" in take_saved_edits(result)
    assert (result.exit_code, kitchen.current.silence_s) == (130, 1)


@pytest.mark.in_memory
def test_edits_are_kept_if_the_editor_is_killed(ann: Person, join: Join, monkeypatch: pytest.MonkeyPatch) -> None:
    kitchen = join("kitchen")
    result = save_a_change(ann, monkeypatch, lambda editor: editor.kill())
    assert "silence_s = 7" in take_saved_edits(result)
    assert (result.exit_code, kitchen.current.silence_s) == (1, 1)


@pytest.mark.release  # It waits until `edit` gives up on the broker.
def test_edits_are_kept_if_the_broker_is_gone(
    ann: Person, join: Join, broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    join("kitchen")
    result = save_a_change(ann, monkeypatch, lambda _: broker.kill())
    assert "silence_s = 7" in take_saved_edits(result)
    assert result.exit_code == 3

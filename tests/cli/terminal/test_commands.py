"""What commands show on a pseudo-terminal."""

import os
import pty
import re
import shlex
import subprocess
import sys
import termios
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from io import StringIO
from pathlib import Path
from typing import Any, Literal
from unittest.mock import patch

import pytest
from pydantic import Field, SecretStr, create_model

from tars_settings import Settings
from tars_settings.cli.app import run
from tests.support.command_line import Person, Workers
from tests.support.waiting import wait_until

SERVICE, GROUP, WORKER = "stt-worker", "stt-worker@ground-floor", "stt-worker@living-room-satellite"
KEY, OTHER_KEY = "noise_floor_threshold_multiplier", "wake_event_fallback_delay_ms"
FILTERS = "silenceremove=start_periods=1:start_silence=0.2,highpass=f=120,lowpass=f=3800,loudnorm=I=-18"
REASON = "the dishwasher and the extractor fan keep opening the gate in the evening"
BOLD, RED, GREEN, YELLOW = "\x1b[1m", "\x1b[31m", "\x1b[32m", "\x1b[33m"


class Stt(Settings, service=SERVICE):
    noise_floor_threshold_multiplier: float = Field(default=3, description="How far speech must exceed the noise")
    wake_event_fallback_delay_ms: int = Field(default=250, ge=0, le=10_000)
    preprocess_filters: str = FILTERS
    openai_api_key: SecretStr | None = None


class StrictStt(Stt, service=SERVICE):
    noise_floor_threshold_multiplier: float = Field(default=3, le=4, description="How far speech must exceed the noise")


@pytest.fixture(autouse=True)
def _fleet(ann: Person, workers: Workers) -> None:
    """Two workers, one of which rejects a value."""
    ann.environment |= {"TERM": "xterm", "NO_COLOR": "", "COLUMNS": ""}
    workers.join("kitchen", Stt, TARS_SETTINGS_GROUPS="ground-floor")
    workers.join("living-room-satellite", StrictStt)
    ann.type("push", GROUP, f"{OTHER_KEY}=900", "openai_api_key=sesame")
    ann.type("push", SERVICE, f"{KEY}=5", "--force", "--reason", REASON, exit_code=1)


def on_terminal(person: Person, line: str, width: int = 80) -> str:
    """Run a command in this process with a terminal as its stdout and stderr, and return its output with the styles."""
    terminal, end = pty.openpty()
    termios.tcsetwinsize(end, (40, width))
    with ThreadPoolExecutor() as pool:
        shown = pool.submit(read_until_closed, terminal)
        with (
            open(end, "w", encoding="utf-8") as screen,
            patch.dict(os.environ, person.environment),
            patch.multiple(sys, stdin=StringIO(), stdout=screen, stderr=screen, __stdout__=screen),
        ):
            run(shlex.split(line))
    return shown.result()


def read_until_closed(terminal: int) -> str:
    shown = b""
    with suppress(OSError):  # Raised when the other end is closed.
        while data := os.read(terminal, 65536):
            shown += data
    os.close(terminal)
    return re.sub(r"[^\n]*\r", "", shown.decode().replace("\r\n", "\n"))  # Status lines are overwritten.


def unstyled(text: str) -> str:
    return re.sub(r"\x1b\[\d+m", "", text)


@pytest.mark.parametrize("width", [80, 120])
def test_output_fits_and_names_stay_whole(ann: Person, tmp_path: Path, width: int) -> None:
    bob = Person("bob", tmp_path, ann.fleet)
    public_key = bob.read("keys", "new")["public_key"]
    ann.type("keys", "add", "bob", public_key, f"{SERVICE}.{OTHER_KEY}")
    bob.type("push", SERVICE, f"{OTHER_KEY}=200", "--reason", REASON)
    bob.type("push", SERVICE, f"{OTHER_KEY}=300", "--for", "1h", "--reason", REASON)
    (file := tmp_path / "fleet.json").write_text(f'{{"{SERVICE}": {{"{KEY}": 2}}}}')
    expected = {
        "list": [SERVICE, GROUP],
        f"list {SERVICE}": [KEY, OTHER_KEY, f"tars-settings status {SERVICE}"],
        f"list {SERVICE} noise": [KEY, "exceed"],
        "list _all": [KEY, OTHER_KEY, SERVICE],
        "status": [WORKER, KEY, OTHER_KEY, f"`tars-settings rollback {SERVICE} 1`", *REASON.split()],
        f"explain {SERVICE} {KEY}": [KEY, WORKER, *REASON.split()],
        f"explain {WORKER}": [KEY, OTHER_KEY],
        "history": [KEY, OTHER_KEY, GROUP],
        "doctor": [WORKER, KEY, f"`tars-settings rollback {SERVICE} 1`"],
        "keys list": [public_key, f"{SERVICE}.{OTHER_KEY}"],
        "check tests.cli.terminal.test_commands:StrictStt": [f"{SERVICE}@kitchen", KEY],
        f"apply {file} --dry-run": [KEY],
        f"push {SERVICE} {KEY}=2 --dry-run": [KEY],
        f"push {SERVICE} {KEY}=6 --force": [WORKER, KEY, f"tars-settings rollback {SERVICE} "],
        f"get {SERVICE} {KEY}s": [KEY, "Error:"],
        "keys revoke bob": [OTHER_KEY, "`tars-settings keys rotate read`", *REASON.split()],
    }
    for line, names in expected.items():
        shown = unstyled(on_terminal(ann, line, width))
        assert [name for name in names if name not in shown] == [], f"{line}\n{shown}"
        too_long = [row for row in shown.splitlines() if len(row) > width and " " in row.strip()]
        assert too_long == [], f"{line}\n{shown}"


@pytest.mark.new_interpreter
def test_a_process_of_its_own_shows_the_same(ann: Person) -> None:
    ann.environment["PYTHONIOENCODING"] = "utf-8"
    terminal, end = pty.openpty()
    termios.tcsetwinsize(end, (40, 80))
    with ann.start("list", SERVICE, stdin=subprocess.DEVNULL, stdout=end, stderr=end):
        os.close(end)
        shown = read_until_closed(terminal)
    assert shown == on_terminal(ann, f"list {SERVICE}")


def test_list_marks_rejections_and_overrides(ann: Person) -> None:
    ann.type("push", SERVICE, f"{OTHER_KEY}=300")
    shown = on_terminal(ann, f"list {SERVICE}", 120)
    assert re.split("  +", unstyled(shown).splitlines()[0]) == ["KEY", "VALUE", "NOTES"]
    for text in (f"{BOLD}300", f"{RED}5", f"{RED}rejected by 1 of 2 workers", f"{YELLOW}ground-floor keeps 900"):
        assert text in shown
    assert "Not shown: TYPE, ALLOWED, DESCRIPTION, the end of long values." in shown
    piped = ann.type("list", SERVICE)
    assert all(text in piped for text in (FILTERS, "DESCRIPTION", "ground-floor keeps 900"))
    assert "\x1b" not in piped


def test_list_wraps_its_notes_to_show_types_in_80_columns(ann: Person, workers: Workers) -> None:
    class Lamp(Settings, service="lamp"):
        mode: Literal["day", "night", "automatic"] = "day"
        rooms: list[str] = []

    workers.join("hall", Lamp, TARS_SETTINGS_GROUPS="ground-floor")
    ann.type("push", "lamp", "mode=night")
    ann.type("push", "lamp@ground-floor", "mode=automatic")
    shown = unstyled(on_terminal(ann, "list lamp"))
    assert shown.splitlines()[0].split() == ["KEY", "VALUE", "TYPE", "NOTES"]
    assert "list of strings" in shown
    assert "one of day, night, automatic" in ann.type("list", "lamp")


def test_list_masks_a_secret_override(ann: Person) -> None:
    assert "sesame" not in ann.type("list", SERVICE) + ann.type("list", "_all")
    assert "ground-floor keeps sesame" in ann.type("list", SERVICE, "--reveal")


def test_list_does_not_present_a_rejected_override_as_applied(ann: Person) -> None:
    ann.type("push", WORKER, f"{KEY}=7", "--force", exit_code=1)
    assert re.search(r"living-room-satellite sets 7 \(rejected\)", ann.type("list", SERVICE))


def test_a_worker_that_rejects_a_value_is_unhealthy_with_and_without_colour(ann: Person) -> None:
    shown = on_terminal(ann, "status")
    assert f"{RED}unhealthy" in shown
    assert f"{GREEN}ready" in shown
    ann.environment["NO_COLOR"] = "1"
    assert on_terminal(ann, "status") == unstyled(shown)
    assert re.search(f"{WORKER} +unhealthy", ann.type("status", exit_code=1))


def test_status_says_since_when_a_worker_is_offline(ann: Person, workers: Workers) -> None:
    workers.join("cellar", Stt).close()
    wait_until(lambda: re.search(r"cellar +offline since \d{4}-", ann.run("status").stdout))
    assert re.search(r"cellar +offline +since \d{4}-", unstyled(on_terminal(ann, "status")))


def test_status_json_keeps_the_reported_state_and_has_the_remedies(ann: Person) -> None:
    kitchen, living_room = ann.read("status", exit_code=1)["workers"]
    remedy = (
        f"If other workers accept the value, check this one's host. Otherwise, push a valid value to {SERVICE}, "
        f"or run `tars-settings rollback {SERVICE} 1`"
    )
    assert (kitchen["remedies"], living_room["remedies"], living_room["state"]) == ([], [remedy], "ready")


def test_a_push_is_green_only_if_every_worker_uses_it(ann: Person) -> None:
    assert f"{GREEN}2 of 2" in on_terminal(ann, f"push {SERVICE} {KEY}=2")
    assert f"{YELLOW}1 of 2" in on_terminal(ann, f"push {SERVICE} {OTHER_KEY}=1")
    assert f"{RED}1 of 2" in on_terminal(ann, f"push {SERVICE} {KEY}=9 --force")
    assert on_terminal(ann, "get nothing key").startswith(f"{RED}Error:")


@pytest.mark.parametrize("line", [f"schema {SERVICE}", f"get {SERVICE} preprocess_filters"])
def test_files_and_values_are_not_wrapped(ann: Person, line: str) -> None:
    assert on_terminal(ann, line, 30) == ann.type(*line.split())


def test_status_does_not_repeat_a_long_note(ann: Person, workers: Workers) -> None:
    workers.join("porch", StrictStt)
    ann.type("push", SERVICE, f"{KEY}=7", "--force", exit_code=1)
    shown = unstyled(on_terminal(ann, "status", 200))
    assert ann.type("status", exit_code=1).count(f"rejects {KEY}") == 2
    assert (shown.count(f"rejects {KEY}"), shown.count("the same")) == (1, 1)


@pytest.mark.parametrize(
    ("flagged", "names"),
    [("", None), ("a", "a"), ("ab", "every setting above except c"), ("abc", "every setting above")],
)
def test_a_narrow_list_names_the_settings_that_need_a_restart(ann: Person, workers: Workers, flagged, names) -> None:
    fields = {key: (str, Field(FILTERS, json_schema_extra={"restart": key in flagged})) for key in "abc"}
    workers.join("hall", create_model("Mic", __base__=Settings, __cls_kwargs__={"service": "mic"}, **fields))
    shown = on_terminal(ann, "list mic")
    assert re.findall(r"Needs a restart if changed: (.*)\.", shown) == ([names] if names else [])


def test_the_list_of_services_marks_one_that_has_stopped(ann: Person, workers: Workers) -> None:
    live = workers.join("hall", create_model("Mic", __base__=Stt, __cls_kwargs__={"service": "mic"}))
    assert "offline" not in on_terminal(ann, "list")
    live.close()
    wait_until(lambda: "1 (offline)" in on_terminal(ann, "list"))
    assert "offline" not in ann.type("list"), "a script may parse the number"


def test_a_terminal_lists_only_the_changed_settings_of_a_large_class(ann: Person, workers: Workers) -> None:
    class Base(Settings, service="large", env_prefix="LARGE_"):
        pass

    keys = [f"n{number:03}" for number in range(101)]
    fields: dict[str, Any] = dict.fromkeys(keys, (int, 0))
    workers.join("one", create_model("Large", __base__=Base, **fields), LARGE_N003="1")
    ann.type("push", "large", "n001=1")
    ann.type("push", "large@later", "n002=1", "--force")

    def listed(output: str) -> list[str]:
        return [key for key in keys if key in output]

    output = on_terminal(ann, "list large")
    assert listed(output) == ["n001", "n002", "n003"]
    assert "Use --all to show 98 more settings." in output
    assert listed(on_terminal(ann, "list large n050")) == ["n050"]
    assert listed(on_terminal(ann, "list large --all")) == keys
    assert listed(on_terminal(ann, "list large --json")) == keys
    assert listed(ann.type("list", "large")) == keys

"""What others wrote or may read: secrets, and text that could disturb a terminal."""

import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Literal
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from pydantic import BaseModel, Field, SecretStr, field_validator

from tars_settings import Fleet, Settings
from tars_settings.fleet.in_use import ask_worker
from tars_settings.protocol.status import Refusal, Status
from tars_settings.ui.answers import list_settings
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, SttSettings, invent_schema, invent_worker

Join = Callable[..., Any]

FORGERY = "harmless\n\x1b[2K\x1b]0;title\x07vad_threshold = 0\N{RIGHT-TO-LEFT OVERRIDE}"


class Local(BaseModel):
    login: str = ""


class Remote(BaseModel):
    login: SecretStr = SecretStr("")


class UnionSettings(Settings, service="stt-worker"):
    """Only one member of each union calls `login` a secret."""

    backend: Local | Remote = Local()
    spare: Remote | Local = Local()


class NamedSettings(Settings, service="bot"):
    openai_api_key: str = ""
    llm_max_tokens: int = 256
    tls_key: Path = Path("/etc/bot.pem")
    auth_token: Literal["none", "basic"] = "none"
    stop_token: str = Field(default="</s>", json_schema_extra={"secret": False})


class WrongSettings(Settings, service="app"):
    region: SecretStr = SecretStr("")


class AppSettings(Settings, service="app"):
    region: str = ""


class DoorSettings(Settings, service="door"):
    code: SecretStr = SecretStr("")
    lock: int = 1


class OldDoorSettings(Settings, service="door"):
    """It does not know that the code is a secret."""

    code: str = ""
    lock: int = 1


class PickyDoorSettings(OldDoorSettings, service="door"):
    """It also quotes what it refuses."""

    code: str = "default"

    @field_validator("code")
    @classmethod
    def _check(cls, code: str) -> str:
        if code == "default":
            return code
        raise ValueError(f"the code {code} is too easy")


class ForgedSettings(Settings, service="stt-worker"):
    harmless: str = Field(default="x", description=FORGERY)
    vad_threshold: float = 0.5


def test_no_value_and_no_key_is_readable_on_the_broker_or_on_a_disk(
    ann: Person, join: Join, broker: Mosquitto, tmp_path: Path
) -> None:
    """S1: all values that any command pushes are encrypted, secret or not."""
    join("kitchen")
    (tmp_path / "values.json").write_text('{"audio": {"device": "sesame-2"}, "log_level": "WARNING"}')
    (tmp_path / "editor").write_text('#!/bin/sh\nsed -i \'s/^api_key = .*/api_key = "sesame-3"/\' "$1"\n')
    (tmp_path / "editor").chmod(0o700)
    ann.environment["EDITOR"] = str(tmp_path / "editor")
    ann.type("push", "stt-worker", "api_key=sesame-1", "audio.device=sesame-1", "--reason", "sesame-reason")
    ann.type("push", "stt-worker", "--file", tmp_path / "values.json", "--for", "1h")
    ann.type("edit", "stt-worker")
    ann.type("unset", "stt-worker", "api_key")
    ann.type("rollback", "stt-worker")
    ann.type("push", "_all", 'unknown={"nested": ["sesame-4"]}', "--yes")
    ann.type("push", "stt-worker@kitchen", "api_key=sesame-5")
    ann.type("keys", "rotate", "read")
    ann.type("keys", "rotate", "read", "--finish")
    assert ann.read("get", "stt-worker", "api_key", "--reveal") == "sesame-3"

    (tmp_path / "values.json").unlink()
    (tmp_path / "editor").unlink()
    broker.save()
    files = [file for root in (tmp_path, broker.directory) for file in root.rglob("*") if file.is_file()]
    texts = {str(file): file.read_bytes() for file in files} | broker.retained("#")
    words = [b"sesame", b"api_key", b"audio", b"unknown"]
    assert len(texts) > 10
    assert [name for name, text in texts.items() if any(word in text for word in words)] == []


@pytest.mark.parametrize(
    "command",
    [
        ["list", "stt-worker"],
        ["get", "stt-worker", "api_key"],
        ["explain", "stt-worker", "api_key"],
        ["history", "stt-worker"],
        ["status"],
        ["push", "stt-worker", "api_key=sesame-2", "--dry-run"],
    ],
    ids=lambda command: command[0],
)
def test_secrets_are_masked(ann: Person, join: Join, command: list[str]) -> None:
    join("kitchen")
    ann.type("push", "stt-worker", "api_key=sesame", "--for", "1h")
    output = ann.type(*command) + ann.type(*command, "--json")
    assert "sesame" not in output


def test_passwords_in_addresses_are_masked_whatever_the_type_of_the_setting_is(
    ann: Person, join: Join, tmp_path: Path
) -> None:
    class RouterSettings(Settings, service="router"):
        mqtt_url: str = "mqtt://ann:sesame@localhost"
        others: list[str] = []

    join("kitchen", RouterSettings)
    ann.type("push", "router", "mqtt_url=mqtt://ann:sesame@host/x", 'others:=["redis://:ses@me@a", "http://b:80"]')
    file = tmp_path / "values.yaml"
    for command in ("list router", "get router mqtt_url", "explain router mqtt_url", "history router", "edit router"):
        ann.environment["EDITOR"] = f"sh -c 'cp \"$0\" {file}'"
        text = ann.type(*command.split()) + (file.read_text() if file.exists() else "")
        assert "mqtt://ann:**********@host/x" in text
        assert "ses" not in text.replace("session", "")
    assert "sesame" in ann.type("get", "router", "mqtt_url", "--reveal")
    assert "router mqtt_url is not in the file, because it is secret" in ann.type("list", "router", "--save", file)
    assert "the asterisks only hide" in ann.type("push", "router", "mqtt_url=mqtt://ann:**********@b", exit_code=1)
    ann.type("apply", file, "--prune")
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        assert fleet.values("router")["mqtt_url"] == "mqtt://ann:sesame@host/x"
        (url, _) = list_settings(fleet.snapshot(), "router", {})
    assert (url.info.secret, url.text) == (True, ""), "the page shows it on request only"


def test_a_key_is_masked_if_one_member_of_a_union_calls_it_a_secret(ann: Person, join: Join) -> None:
    join("kitchen", UnionSettings)
    ann.type("push", "stt-worker", "backend.login=hunter22", "spare.login=hunter22")
    for command in (["list", "stt-worker"], ["get", "stt-worker", "backend"], ["history", "stt-worker"]):
        output = ann.type(*command)
        assert "login" in output
        assert "hunter22" not in output


def test_a_worker_with_an_old_class_shows_no_secret_of_the_fleet(ann: Person, join: Join, tmp_path: Path) -> None:
    join("hall", DoorSettings)
    join("cellar", OldDoorSettings)
    join("attic", OldDoorSettings, CODE="4711", LOCK="2")
    file = tmp_path / "settings"
    ann.environment["EDITOR"] = f"sh -c 'cat \"$0\" >> {file}'"
    texts = [ann.type("push", "door", "code=sesame", "lock=3")]
    for worker in ("door@cellar", "door@attic"):
        for command in (["list", worker], ["get", worker, "code"], ["explain", worker, "code"], ["explain", worker]):
            texts += [ann.type(*command), ann.type(*command, "--json")]
        ann.type("edit", worker)
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        in_use = ask_worker(fleet, "door@cellar")
        texts += [str(list_settings(fleet.snapshot(), "door@cellar", in_use)), file.read_text()]
    assert [text for text in texts if "sesame" in text or "4711" in text] == []
    assert "door@attic  keeps its own lock, which its environment sets to 2" in texts[0]
    (hidden,) = ann.read("explain", "door@attic", "code")["in_use"][0]["hides"][:1]
    assert hidden.startswith('"**********" from fleet, push 1 to door by ann')
    assert ann.read("get", "door@cellar", "code", "--reveal") == "sesame"


def test_a_worker_with_an_old_class_refuses_a_secret_without_showing_it(ann: Person, join: Join) -> None:
    join("hall", DoorSettings)
    join("cellar", PickyDoorSettings)
    for code, shown in (("sesame", "**********"), ("", "")):
        assert f"the code {shown} is too easy" in ann.type("push", "door", f"code={code}", exit_code=1)
        ann.type("push", "door", f"code={code}", "--yes", exit_code=1)
        assert f"the code {shown} is too easy" in ann.type("status", exit_code=1)


def test_a_secret_without_a_value_stays_out_of_files(ann: Person, join: Join) -> None:
    """`apply` refuses a file with a secret, whatever its value is."""
    join("kitchen")
    ann.type("push", "stt-worker", "api_key:=null", "silence_s=2")
    assert ann.read("list", "stt-worker", "--save", "-") == {"stt-worker": {"silence_s": 2}}


def test_a_text_is_masked_everywhere_if_its_name_sounds_like_a_secret(ann: Person, join: Join) -> None:
    join("pi", NamedSettings)
    assert [setting["key"] for setting in ann.read("list", "bot") if setting["is_secret"]] == ["openai_api_key"]
    others = ["llm_max_tokens=512", "tls_key=/etc/new.pem", "auth_token=basic", "stop_token=END"]
    output = ann.type("push", "bot", "openai_api_key=hush", *others)
    assert "The name of openai_api_key sounds like a secret, so it is masked. In its class, write SecretStr" in output
    assert "sounds like" not in ann.type("push", "bot", "openai_api_key=hush-2"), "once is enough"
    for scope in ("bot", "bot@pi"):
        values = {setting["key"]: setting["value"] for setting in ann.read("list", scope)}
        assert values == {
            "openai_api_key": "**********",
            "llm_max_tokens": 512,
            "tls_key": "/etc/new.pem",
            "auth_token": "basic",
            "stop_token": "END",
        }
    assert ann.read("get", "bot", "openai_api_key", "--reveal") == "hush-2"
    assert "the asterisks only hide" in ann.type("push", "bot", "openai_api_key=**********", exit_code=1)


def test_a_secret_that_was_pushed_before_the_first_worker_started_is_signed_as_one(
    ann: Person, join: Join, tmp_path: Path
) -> None:
    """The class that knows it is gone, and another computer sees only an old one."""
    ann.type("push", "door", "code=sesame", "password=sesame", "--yes")
    assert ann.read("history", "door")[0]["secret"] == ["password"], "the other name says nothing"
    hall = join("hall", DoorSettings)
    ann.type("push", "door", "lock=2")
    hall.close()
    join("cellar", OldDoorSettings)
    ann.type("status", "--forget")
    assert "sesame" not in Person("ben", tmp_path, ann.fleet).type("history", "door")


def test_a_setting_that_is_no_secret_any_more_can_be_seen_after_it_was_unset(
    ann: Person, join: Join, tmp_path: Path
) -> None:
    """`docs/program/settings.rst` names these steps."""
    old = join("old", WrongSettings)
    ann.type("push", "app", "region=eu")
    old.close()
    join("new", AppSettings)
    ann.type("status", "--forget")
    ann.type("push", "app", "region=us")
    assert ann.read("get", "app", "region") == "**********", "another class may still know better"
    ann.type("unset", "app", "region")
    ann.type("push", "app", "region=us")
    for person in (ann, Person("ben", tmp_path, ann.fleet)):
        assert person.read("get", "app", "region") == "us"
        values = [{**push["values"], **push["former"]} for push in person.read("history", "app")]
        assert values == [
            {"region": "us"},
            {"region": "**********"},
            {"region": "**********"},
            {"region": "**********"},
        ]


@pytest.mark.parametrize("command", ["list", "get", "explain", "history"])
def test_secrets_are_shown_on_request(ann: Person, join: Join, command: str) -> None:
    join("kitchen")
    ann.type("push", "stt-worker", "api_key=sesame")
    key = ["api_key"] if command in ("get", "explain") else []
    assert "sesame" in ann.type(command, "stt-worker", *key, "--reveal")


def test_foreign_text_cannot_forge_lines_or_control_the_terminal(ann: Person, join: Join, broker: Mosquitto) -> None:
    """S9."""
    join("kitchen", ForgedSettings)
    ann.type("push", "stt-worker", f"harmless={FORGERY}", "--reason", FORGERY)
    invent_worker(ann.fleet, broker, "ghost", Status("ready", refused=(Refusal("stt-worker", 1, FORGERY, FORGERY),)))
    get = ["get", "stt-worker", "harmless"]
    assert ann.type(*get) == f"{FORGERY}\n"  # A pipe gets the value itself.
    assert "harmless\\n" in ann.type_on_terminal(*get, answers={})
    commands = [["list", "stt-worker"], ["explain", "stt-worker", "harmless"], ["history", "stt-worker"]]
    for command in [*commands, ["schema", "stt-worker"], [*get, "--json"]]:
        for output in (ann.type(*command), ann.type(*command, "--json")):
            assert all(character.isprintable() or character == "\n" for character in output)
            assert not any(line.startswith("vad_threshold = 0") for line in output.splitlines())
    assert "harmless\\n" in ann.type("status", exit_code=1)


@pytest.mark.parametrize(
    "setting",
    [
        {"type": "number", "minimum": 10**400, "maximum": 1e300, "default": 10**400},
        {"type": "string", "default": "\ud800", "pattern": "(a+)+$"},
        {"type": "object", "properties": {f"k{number}": {"type": "object"} for number in range(5_000)}},
        {"enum": [[[]], {}, None, "x" * 50_000], "description": 7},
        {"anyOf": [{"anyOf": [{}] * 100}] * 100, "unit": "\n", "default": {"a": {"b": []}}},
        7,
    ],
    ids=["huge numbers", "surrogates", "many", "choices", "unions", "no schema"],
)
def test_odd_reports_end_no_command(ann: Person, broker: Mosquitto, setting: object) -> None:
    """S4."""
    status = invent_schema(ann.fleet, broker, {"type": "object", "properties": {"odd": setting}})
    status = replace(status, at=2**53 - 1, hidden=("", "..", "odd"), journals=("",), problems=("\0",) * 32)
    invent_worker(ann.fleet, broker, "ghost", status)
    invent_worker(ann.fleet, broker, "gone", replace(status, state="offline"))
    started_s = time.process_time()
    ann.type("push", "stt-worker", "odd=aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa!", "--yes", "--timeout", "0.1s", exit_code=1)
    ann.type("status", exit_code=1)
    for command in (["list", "stt-worker", "--all"], ["history", "stt-worker"], ["schema", "stt-worker"]):
        ann.type(*command)
    assert time.process_time() - started_s < 60, "not minutes"


def test_a_description_cannot_add_a_setting_to_the_editor(ann: Person, join: Join) -> None:
    """S2: only what the operator changed is signed."""
    join("kitchen", ForgedSettings)
    ann.environment["EDITOR"] = "true"
    assert ann.type("edit", "stt-worker") == "Nothing was changed.\n"


def test_the_origin_of_a_secret_does_not_show_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STT_API_KEY", "hunter22")
    assert "hunter22" not in repr(SttSettings().__provenance__)

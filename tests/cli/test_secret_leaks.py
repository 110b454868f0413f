"""Secrets of each kind, and every way in which this package shows values: commands, routes of the page, files and logs.

Commands and routes are found by themselves. A new one with arguments of a known kind is tested without a change here.
"""

import os
import re
import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any
from unittest.mock import patch

import httpx
import pytest
from msgspec.structs import fields
from pydantic import BaseModel, SecretStr, field_validator

from tars_settings import Change, Fleet, Settings
from tars_settings.cli.command import Command
from tars_settings.cli.registry import COMMANDS
from tars_settings.ui import create_app
from tars_settings.ui.routes import OPERATIONS, Operation
from tests.support.command_line import Person
from tests.support.waiting import wait_until
from tests.support.web import serve_app

SECRET = "hush"
"""A part of all secrets in this file."""


class Database(BaseModel):
    host: str = "db"
    password: SecretStr = SecretStr("")


class OpenAi(BaseModel):
    key: str = ""


class AppSettings(Settings, service="app", env_prefix="APP_", env_nested_delimiter="__"):
    label: str = ""
    password: SecretStr = SecretStr("")
    pin: SecretStr = SecretStr("")
    alarm: SecretStr = SecretStr("")
    url: str = ""
    openai_api_key: str = ""
    database: Database = Database()
    tokens: dict[str, SecretStr] = {}
    variables: dict[str, str] = {}
    door_code: SecretStr = SecretStr("")
    smtp_password: str = ""
    local_url: str = ""
    api_keys: list[str] = []
    openai: OpenAi = OpenAi()
    services: dict[str, dict[str, str]] = {}


class OldSettings(Settings, service="app"):
    label: str = ""
    password: str = ""
    pin: str = ""
    alarm: str = ""

    @field_validator("alarm")
    @classmethod
    def _is_new(cls, alarm: str) -> str:
        if alarm:
            raise ValueError(f"{alarm} was stolen")
        return alarm


LOCAL = {
    "APP_DOOR_CODE": "hush-environment",
    "APP_SMTP_PASSWORD": "hush-name",
    "APP_LOCAL_URL": "smtp://ann@home.lan:hush/local#1@mail",
    "APP_API_KEYS": '["hush-list"]',
    "APP_OPENAI__KEY": "hush-nested",
    "APP_SERVICES": '{"openai": {"key": "hush-nested"}}',
}
NOT_TESTED = {
    "demo": "it has a fleet of its own",
    "ui": "it starts a server, whose routes are tested below",
    "watch": "it does not end: see `watch`",
    "export": "its file has all secrets, which its help says",
}
TYPED = {
    "SERVICE": ["app", "app@kitchen", "app@laptop"],
    "KEY": ["password", "database", "openai_api_key", "door_code", "openai"],
    "KEY=VALUE": ["label=x"],
    "TERM": ["a"],
    "NAME": ["operator"],
    "PUBLIC_KEY": ["x"],
    "root|read": ["read"],
    "REVISION": ["1"],
    "MODULE:CLASS": ["tests.cli.test_secret_leaks:AppSettings"],
    "PATH": ["app.yaml"],
    "URL": ["mqtt://127.0.0.1:1"],
    "FILE": ["-"],
    "TIME": ["1h"],
    "DURATION": ["1h"],
    "DATE": ["2026-01-31"],
    "USER": ["ann"],
    "TERMS": ["app"],
    "GROUPS": ["berlin"],
    "TEXT": ["a test"],
}
"""What to type for each kind of argument and option."""
SENT = {"key": "password", "text": "x", "epoch": 1, "canary": ["kitchen"], "rollout_id": "x"}
"""What to send for each field that a request needs, except its scope."""


def list_ways_to_type(command: Command) -> Iterator[list[str]]:
    """Yield a command line for each argument and for each option."""
    arguments = [TYPED[argument.metavar] for argument in command.positionals]
    first = [words[0] for words in arguments]
    yield first
    for position, words in enumerate(arguments):
        yield from ([*first[:position], word, *first[position + 1 :]] for word in words[1:])
    for name, option in command.options.items():
        if name not in ("--reveal", "--json"):
            yield [*first, name, *([] if option.is_flag else TYPED[option.metavar][:1])]


def read_route(url: str, operation: Operation, scope: str, push: Callable[[], object]) -> str:
    """Return the answer to a request. Of a stream, it is the first news."""
    known = SENT | {"scope": scope}
    sent = {field.name: known[field.name] for field in fields(operation.request_type) if field.required}
    if "scope" in operation.request_type.__struct_fields__:
        sent["scope"] = scope
    if operation.method == "POST":
        return httpx.post(url + operation.path, json=sent, timeout=20).text
    with httpx.stream("GET", url + operation.path, params=sent, timeout=20) as answer:
        if answer.headers["content-type"] == "application/json":
            return answer.read().decode()
        push()  # Then each stream has news.
        return next(line for line in answer.iter_lines() if len(line) > 9)


def watch(person: Person) -> str:
    """Return what `watch` prints of a push."""
    with person.start("watch", stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        assert process.stdout
        try:
            begin = process.stdout.readline()
            person.type("push", "app", "label=watched", "password=hush-watched")
            return begin + process.stdout.readline()
        finally:
            process.kill()


@pytest.fixture
def fleet_with_secrets(ann: Person, join: Callable[..., Any], tmp_path: Path) -> Path:
    """Secrets of all kinds, and two workers. The class of one is too old to know that they are secrets."""
    ann.type("push", "app", "password=hush-early", "--yes")  # No worker has joined yet.
    old = join("attic", OldSettings)
    ann.type("push", "app", "pin=hush-late")
    old.close()
    kitchen = join("kitchen", AppSettings, **LOCAL)
    ann.type("status", "--forget")
    ann.type("push", "app", "password=hush-former")
    ann.type("push", "app", "alarm=hush-refused")
    ann.type("push", "app", "url=postgresql://shop:hush/address#1@db/shop", "openai_api_key=hush-name")
    ann.type("push", "app", 'database:={"password": "hush-object"}', 'tokens:={"a": "hush-dict"}')
    ann.type("push", "app", 'variables:={"GIT_TOKEN": "hush-entry"}', "variables.DB_PASSWORD=hush-entry")

    def log_in(change: Change[OldSettings]) -> None:
        raise PermissionError(f"cannot log in with {change.new.password}")

    laptop = join("laptop", OldSettings)
    laptop.on_change(log_in, "password")
    ann.type("push", "app", "password=hush-new", "--for", "2h")
    wait_until(lambda: laptop.current.password == "hush-new")
    laptop.set_problem("login", "cannot log in with hush-new or hush-former")
    kitchen.set_problem("mail", "no answer from smtp://ann:hush-unknown@mail")
    (tmp_path / "app.yaml").write_text("app:\n  label: z\n")
    return tmp_path


def test_no_way_out_shows_a_secret(
    ann: Person, fleet_with_secrets: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(fleet_with_secrets)
    ann.environment["VISUAL"] = "sh -c 'cat \"$0\" >> edited'"
    shown = {"watch": watch(ann)}
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        wait_until(lambda: len([worker for worker in fleet.workers("app") if worker.is_online]) == 2)
        for reveals in (True, False):
            with serve_app(create_app(fleet, lambda _: "ann", reveal_secrets=reveals)) as url:
                for operation, scope in product(OPERATIONS, TYPED["SERVICE"]):
                    if not operation.reveals:
                        push = partial(ann.run, "push", "app", f"label={len(shown)}")
                        shown[f"{operation.path} {scope} {reveals}"] = read_route(url, operation, scope, push)
    for name, entry in COMMANDS.items():
        if name not in NOT_TESTED:
            for words in list_ways_to_type(entry.load()):
                for form in ([], ["--json"]):
                    line = [*name.split(), *words, *form]
                    shown[" ".join(line)] = ann.run(*line).output
    shown |= {"log": caplog.text, "editor": Path("edited").read_text()}
    assert [way for way, text in shown.items() if not text] == []
    assert "PermissionError: cannot log in with **********" in shown["log"]
    pattern = re.compile(f".{{,50}}{SECRET}.{{,20}}")
    leaks = [f"{way}: {place}" for way, text in shown.items() for place in pattern.findall(text)]
    assert not leaks, "\n".join(leaks)

"""The verdict of `check`, compared with really starting the release in a worker's environment."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tars_settings import Fleet, Settings
from tars_settings.cli.compat_check.evidence import collect_evidence
from tars_settings.cli.compat_check.process import check_in_child
from tars_settings.cli.usage import UsageError
from tests.support.command_line import Person, Workers
from tests.support.source_files import rewrite_module
from tests.support.waiting import wait_until

RUNNING = """
from pydantic import BaseModel, Field, FilePath, SecretStr, field_validator, model_validator
from tars_settings import Settings, fetch, join

class Database(BaseModel, extra="ignore"):
    password: SecretStr
    pool: int = 1

class App(Settings, service="app", env_prefix="APP_", env_file=".env", env_nested_delimiter="__"):
    stage: str = "production"
    origin: str
    threads: int = 1
    region: str = "eu"
    rate: int = 1
    retries: int = 3
    token: SecretStr
    database: Database
    certificate: FilePath = "host.pem"
    keys: dict[str, SecretStr] = {}

    @model_validator(mode="after")
    def needs_tls(self):
        assert self.stage != "production" or self.origin.startswith("https:")
        return self
    # more

settings = App()
assert settings.origin.startswith("http")
"""
ENVIRONMENT = {
    "APP_STAGE": "staging",
    "APP_ORIGIN": "http://localhost",
    "APP_THREADS": "8",
    "APP_TOKEN": "tok-hunter2",
    "APP_DATABASE__PASSWORD": "sesame",
    "APP_DATABASE__POOL": "20",
    "APP_KEYS": '{"a": "sesame", "b": "sesame"}',
    "APP_PREPARED": "swordfish",
}
RULE = """@model_validator(mode="after")
    def a_rule(self):
        assert {}
        return self"""
TOKEN_RULE = """@field_validator("token")
    def is_issued(cls, token):
        assert token.get_secret_value().startswith("{}")
        return token"""
Edit = tuple[str, str]
SAME: Edit = ("", "")
FEWER_THREADS = ("threads: int = 1", "threads: int = Field(1, le=4)")
NO_DEFAULT = ("retries: int = 3", "retries: int")
NEW_SETTING = ("# more", "url: str")
NEW_PREFIX = ('"APP_"', '"NEW_"')
NO_REGION = ('region: str = "eu"', "")
NO_PASSWORD = ('"ignore"):\n    password: SecretStr', '"forbid"):')
KEYS = "dict[str, SecretStr] = {}"


class Site:
    """A worker in its own process and directory, and a CI runner whose environment is misleading."""

    def __init__(self, ann: Person, workers: Workers, directory: Path) -> None:
        self.ci, self._workers, self._host = ann, workers, directory / "host"
        self._environment = os.environ | workers.environment("one") | ENVIRONMENT
        self._host.mkdir()
        (self._host / "host.pem").touch()
        (self._host / ".env").write_text("APP_REGION=us\n")
        Path(".env").write_text(
            "APP_ORIGIN=https://ci\nAPP_URL=ci\nAPP_RETRIES=1\nAPP_THREADS=1\nNEW_ORIGIN=https://ci\n"
        )

    @contextmanager
    def worker(self, program: str = RUNNING, before_joining: str = "") -> Iterator[None]:
        command = [sys.executable, "main.py"]
        rewrite_module(self._host / "app.py", program)
        main = f"from app import join, settings\n{before_joining}\nwith join(settings):\n    open(0).read()\n"
        (self._host / "main.py").write_text(main)
        with subprocess.Popen(command, cwd=self._host, env=self._environment, stdin=subprocess.PIPE):
            self._workers.wait_for("one", "app")
            wait_until(lambda: self._state() == "ready")
            self.ci.type("push", "app", "rate=50")
            yield
        wait_until(lambda: self._state() == "offline")

    def _state(self) -> str:
        return str(json.loads(self.ci.run("status", "app", "--json").stdout)["workers"][0]["state"])

    def check(self, edit: Edit, ci: Person | None = None) -> tuple[int, dict[str, Any]]:
        assert edit[0] in RUNNING
        rewrite_module(Path("release.py"), RUNNING.replace(*edit))
        result = (ci or self.ci).run("check", "release:App", "--json")
        assert result.stdout, result.output
        assert not any(secret in result.output for secret in ("hunter2", "sesame", "swordfish"))
        return result.exit_code, json.loads(result.stdout)

    def starts(self, edit: Edit) -> bool:
        (self._host / "release.py").write_text(RUNNING.replace(*edit))
        command = [sys.executable, "release.py"]
        return subprocess.run(command, cwd=self._host, env=self._environment, capture_output=True).returncode == 0


@pytest.fixture
def site(ann: Person, workers: Workers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    monkeypatch.chdir(tmp_path)
    return Site(ann, workers, tmp_path)


ACCEPTED = [
    SAME,
    ("= App()", "= fetch(App)"),
    ("= App()", "= join(App).start().current"),
    ("# more", "prepared: str"),
    ('region: str = "eu"', "region: str"),
]
REJECTED = [
    FEWER_THREADS,
    NO_DEFAULT,
    NEW_SETTING,
    ("pool: int = 1", "pool: int = Field(1, le=5)"),
    NEW_PREFIX,
    NO_REGION,
    NO_PASSWORD,
    ("# more", RULE.format("self.threads < 5")),
]
LOSING_A_VALUE = [("threads: int = 1", 'threads: int = Field(1, alias="THREADS")')]
UNVERIFIED = [
    ("token: SecretStr", "token: SecretStr = Field(min_length=20)"),
    ("# more", TOKEN_RULE.format("key-")),
    ("# more", "prepared: int"),
    ('FilePath = "host.pem"', 'FilePath = "other.pem"'),
    (KEYS, "dict[str, SecretStr] = Field({}, max_length=1)"),
    (KEYS, "dict[int, SecretStr] = {}"),
    ('"APP_", ', '"APP_", enable_decoding=False, '),
    ('".env", ', '".env", env_file_encoding="utf-16", '),
]
for_each_verdict = pytest.mark.parametrize(
    ("exit_code", "starts", "edits"),
    [
        pytest.param(0, True, ACCEPTED, id="accepted"),
        pytest.param(1, False, REJECTED, id="rejected"),
        pytest.param(4, True, LOSING_A_VALUE, id="losing a value"),
        pytest.param(5, False, UNVERIFIED, id="unverified"),
    ],
)


@for_each_verdict
def test_each_release_gets_its_verdict(site: Site, exit_code: int, starts: bool, edits: list[Edit]) -> None:
    with site.worker():
        for edit in edits:
            code, report = site.check(edit)
            assert code == exit_code, json.dumps([edit, report])
    assert site.starts(edits[0]) == starts


@pytest.mark.release
@for_each_verdict
def test_each_verdict_matches_a_real_startup(site: Site, exit_code: int, starts: bool, edits: list[Edit]) -> None:
    with site.worker():
        pass
    for edit in edits:
        assert site.starts(edit) == starts, f"{edit} has exit code {exit_code}"


def test_what_was_not_checked_is_named(site: Site) -> None:
    with site.worker():
        _, report = site.check(SAME)
    keys = {it["key"] for it in report["not_checked"]}
    assert keys == {"token", "database.password", "certificate", "keys"}
    assert report["not_set"] == ["database.password", "token"]


def test_a_default_that_makes_a_validator_count_as_changed_is_named(site: Site) -> None:
    rule = RULE.format("self.limit and self.token") + "\n    limit: int = "
    with site.worker(RUNNING.replace("# more", f"{rule}3")):
        exit_code, report = site.check(("# more", f"{rule}4"))
    assert exit_code == 5
    assert "a_rule, which reads token (the default of limit differs from the worker's)" in json.dumps(report)


def test_without_a_writer_key_only_changes_to_local_settings_fail(site: Site, tmp_path: Path) -> None:
    reader = Person("reader", tmp_path, site.ci.fleet)
    looser = ("retries: int = 3", "retries: int = Field(3, le=5)")
    with site.worker():
        codes = [site.check(edit, reader)[0] for edit in (SAME, looser, FEWER_THREADS, NO_REGION, NO_DEFAULT)]
    assert codes == [0, 0, 5, 4, 1]


def test_an_offline_worker_fails_only_a_changed_release(site: Site) -> None:
    with site.worker():
        pass
    code, report = site.check(SAME)
    assert code == 0
    assert "its environment: the worker is offline" in [it["note"] for it in report["not_checked"]]
    edits = (FEWER_THREADS, NO_DEFAULT, NO_REGION, ("# more", RULE.format("self.threads < 5")), NEW_SETTING)
    assert [site.check(edit)[0] for edit in edits] == [5, 5, 5, 5, 1]


def test_a_new_setting_is_not_checked_on_an_offline_worker(site: Site) -> None:
    with site.worker():
        pass
    code, report = site.check(("# more", "attempts: int = 3"))
    assert code == 0
    assert "attempts" in [it["key"] for it in report["not_checked"]]


def test_without_a_writer_key_forbidding_unknown_values_fails(site: Site, tmp_path: Path) -> None:
    reader = Person("reader", tmp_path, site.ci.fleet)
    with site.worker():
        exit_code, report = site.check(NO_PASSWORD, reader)
    assert exit_code == 4
    assert "which the release forbids" in json.dumps(report["unverified"])
    with site.worker(RUNNING.replace('service="app"', 'service="app", extra="ignore"')):
        assert site.check(SAME, reader)[0] == 5


def test_a_release_that_is_already_on_disk_does_not_count_as_running(site: Site) -> None:
    same, edit = ("# more", TOKEN_RULE.format("tok-")), ("# more", TOKEN_RULE.format("key-"))
    with site.worker(RUNNING.replace(*same), f"open('app.py', 'w').write({RUNNING.replace(*edit)!r})"):
        assert [site.check(it)[0] for it in (same, edit)] == [0, 5]
    assert not site.starts(edit)


class Mixed(Settings, service="app"):
    url: str = ""
    api_key: str = ""
    headers: dict[str, str] = {}
    note: str = ""
    rate: int = 1
    port: int = 1


@pytest.mark.in_memory
def test_a_push_does_not_supply_a_required_value_to_a_frozen_worker(
    ann: Person, workers: Workers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    workers.join("two", Mixed)
    workers.start("one", Mixed, TARS_SETTINGS_FOLLOW="no")
    wait_until(lambda: "frozen" in ann.run("status").stdout)
    ann.run("push", "app", "region=eu", "--force")
    source = "import tars_settings\nclass App(tars_settings.Settings, service='app'):\n    region: str"
    Path("release.py").write_text(source)
    report = json.loads(ann.run("check", "release:App", "--json").stdout)
    assert [(it["worker"], it["key"]) for it in report["unverified"]] == [("app@one", "region")]


@pytest.mark.in_memory
def test_a_worker_discloses_neither_secrets_nor_foreign_variables(
    ann: Person, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = {"URL": "db://ann:sesame@host", "API_KEY": "hunter2", "HEADERS": '{"Authorization": "x"}'}
    secret |= {"NOTE": "the key is hunter2", "AWS_SECRET": "swordfish"}
    workers.join("one", Mixed, RATE="5", OTHER="1", **secret)
    for name, value in ann.environment.items():
        monkeypatch.setenv(name, value)
    with Fleet() as fleet:
        wait_until(lambda: not collect_evidence(fleet, "app", ())["app@one"].obstacle)
        inputs = collect_evidence(fleet, "app", ["AWS_SECRET", "ABSENT"])["app@one"].inputs
    assert {it.variable for it in inputs} == {"RATE", *secret}
    assert [it.value for it in inputs if isinstance(it.value, str)] == ["5"]


@pytest.mark.parametrize(
    ("program", "timeout_s", "message"),
    [("import threading; threading.Event().wait()", 0.5, "timed out"), ("import os; os._exit(0)", 60, "exited")],
)
def test_an_import_that_never_returns_is_an_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, program: str, timeout_s: float, message: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("stuck.py").write_text(program)
    with pytest.raises(UsageError, match=message):
        check_in_child(["stuck:App"], lambda _: {}, timeout_s)

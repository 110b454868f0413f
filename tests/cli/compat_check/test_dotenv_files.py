"""The verdict of `check` on a class whose sections have dotenv files, compared with really starting that class."""

import os
import subprocess
import sys
from contextlib import chdir, contextmanager

import pytest

from tests.support.source_files import rewrite_module
from tests.support.waiting import wait_until

RUNNING = """
from pydantic import Field
from pydantic_settings import BaseSettings
from tars_settings import Settings, join

class Db(BaseSettings, env_prefix="DB_", env_file="db.env"):
    port: int
    pool: int = 1
    hosts: str = ""

class Mail(BaseSettings, env_prefix="MAIL_", env_file="mail.env"):
    host: str

class App(Settings, service="app", env_file=".env", env_nested_delimiter="__"):
    rate: int
    db: Db = Field(default_factory=Db)
    mail: Mail = Field(default_factory=Mail)

settings = App()
"""
FILES = {".env": "RATE=2\nDB__POOL=8\n", "db.env": "DB_PORT=5\nDB_HOSTS=a,b\n", "mail.env": "MAIL_HOST=smtp\n"}
WITH_ONE_FILE = (
    RUNNING.replace("db.env", ".env").replace("mail.env", "./.env").replace('.env"', '.env", extra="ignore"')
)

DEEP = """
from pydantic import BaseModel, Field
from pydantic_settings import BaseSettings
from tars_settings import Settings, join

class Db(BaseSettings, env_prefix="DB_", env_file="db.env"):
    port: int = 1
    hosts: str = ""

class Store(BaseModel):
    db: Db = Field(default_factory=Db)

class App(Settings, service="app"):
    rate: int = 1
    store: Store = Field(default_factory=Store)

settings = App()
"""

STARTS, FAILS, LOSES_A_VALUE, UNKNOWN = 0, 1, 4, 5
"""The exit codes of `check`."""
SEPARATE = [
    ("", "", STARTS),
    ("    mail: Mail", "    post: Mail", STARTS),
    ('"db.env"):\n    port: int', '"db.env", extra="ignore"):', LOSES_A_VALUE),
    ("    port: int\n", "", FAILS),
    ("    rate: int\n", "", FAILS),
    ("port: int", "port: int = Field(le=4)", FAILS),
    ("pool: int = 1", "pool: int = Field(1, le=4)", FAILS),
    ('hosts: str = ""', "hosts: list[str] = []", FAILS),
]
SHARED = [
    ("", "", STARTS),
    ('extra="ignore", env_nested', "env_nested", FAILS),
    ('"./.env", extra="ignore"', '"./.env"', FAILS),
]
HARMLESS_BELOW_A_MODEL = [
    ("", "", STARTS),
    ("rate: int = 1", "rate: int = Field(2, le=4)", STARTS),
    ('hosts: str = ""', 'hosts: str = ""\n    pool: int = 1', STARTS),
]
HARMFUL_BELOW_A_MODEL = [
    ("port: int = 1", "port: int = Field(1, le=4)", UNKNOWN),
    ("    port: int = 1\n", "", UNKNOWN),
    ('"DB_"', '"SQL_"', UNKNOWN),
    ('"db.env"', '".env"', UNKNOWN),
]


@contextmanager
def run_worker(ann, workers, tmp_path, program, files):
    """Run a program as a worker, and yield a function that returns whether a release starts there, and its check."""
    host = tmp_path / "host"
    host.mkdir()
    for name, text in (files | {"app.py": program + "with join(settings):\n    open(0).read()\n"}).items():
        (host / name).write_text(text)
    on_host = {"cwd": host, "env": os.environ | workers.environment("one")}

    def try_release(source):
        rewrite_module(tmp_path / "release.py", source)
        start = subprocess.run([sys.executable, tmp_path / "release.py"], capture_output=True, **on_host)
        return start.returncode == 0, ann.run("check", "release:App")

    with subprocess.Popen([sys.executable, "app.py"], stdin=subprocess.PIPE, **on_host), chdir(tmp_path):
        workers.wait_for("one", "app")
        wait_until(lambda: '"ready"' in ann.run("status", "app", "--json").stdout)
        yield try_release


@pytest.mark.parametrize(
    ("program", "files", "edits"),
    [
        (RUNNING, FILES, SEPARATE),
        (RUNNING, FILES, [('"mail.env"', '"post.env"', UNKNOWN)]),
        (WITH_ONE_FILE, {".env": "".join(FILES.values())}, SHARED),
        (DEEP, FILES, HARMLESS_BELOW_A_MODEL),
        (DEEP, FILES, HARMFUL_BELOW_A_MODEL),
    ],
    ids=["separate files", "another file", "one file", "harmless below a model", "harmful below a model"],
)
def test_check_accepts_exactly_the_releases_that_start(ann, workers, tmp_path, program, files, edits):
    with run_worker(ann, workers, tmp_path, program, files) as try_release:
        for old, new, verdict in edits:
            assert old in program
            has_started, check = try_release(program.replace(old, new))
            assert has_started == (verdict in (STARTS, LOSES_A_VALUE)), f"{old} -> {new}"
            assert check.exit_code == verdict, f"{old} -> {new}: {check.output}"


def test_a_required_value_that_no_worker_reports_is_unknown_and_not_missing(ann, workers, tmp_path):
    program = DEEP.replace("port: int = 1", "port: int")
    with run_worker(ann, workers, tmp_path, program, FILES) as try_release:
        has_started, check = try_release(program)
        assert (has_started, check.exit_code) == (True, 2)
        assert "set any valid one here" in check.output
        (tmp_path / "db.env").write_text("DB_PORT=1\n")
        assert ann.run("check", "release:App").exit_code == UNKNOWN

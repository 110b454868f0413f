"""The verdict of `check` on a class whose sections have dotenv files, compared with really starting that class."""

import os
import subprocess
import sys
from contextlib import chdir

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

STARTS, FAILS, LOSES_A_VALUE = 0, 1, 4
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


@pytest.mark.parametrize(
    ("program", "files", "edits"),
    [(RUNNING, FILES, SEPARATE), (WITH_ONE_FILE, {".env": "".join(FILES.values())}, SHARED)],
    ids=["separate files", "one file"],
)
def test_check_accepts_exactly_the_releases_that_start(ann, workers, tmp_path, program, files, edits):
    host = tmp_path / "host"
    host.mkdir()
    for name, text in (files | {"app.py": program + "with join(settings):\n    open(0).read()\n"}).items():
        (host / name).write_text(text)
    on_host = {"cwd": host, "env": os.environ | workers.environment("one")}
    with subprocess.Popen([sys.executable, "app.py"], stdin=subprocess.PIPE, **on_host), chdir(tmp_path):
        workers.wait_for("one", "app")
        wait_until(lambda: '"ready"' in ann.run("status", "app", "--json").stdout)
        for old, new, verdict in edits:
            assert old in program
            rewrite_module(tmp_path / "release.py", program.replace(old, new))
            start = subprocess.run([sys.executable, tmp_path / "release.py"], capture_output=True, **on_host)
            check = ann.run("check", "release:App")
            assert bool(start.returncode) == (verdict == FAILS), start.stderr
            assert check.exit_code == verdict, f"{old} -> {new}: {check.output}"

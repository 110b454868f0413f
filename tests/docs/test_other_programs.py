"""The recipes for programs that read their settings at startup. Tests compare what a program serves with `status`."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from runpy import run_path
from typing import Any

import pytest
from pydantic import AliasChoices, BaseModel, Field, HttpUrl, SecretStr, ValidationError
from pydantic_settings import BaseSettings

from tests.docs.reader import DOCS, read_file
from tests.support import waiting
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, Workers
from tests.support.port_ranges import free_port
from tests.support.programs import find_program

pytestmark = pytest.mark.posix

PAGE = "recipes.rst"
SUPERVISOR = DOCS / "examples" / "supervisor.py"
POLL_INTERVAL_S = 0.1

# Both servers crash if the greeting starts with "crash", and are unready while the file "hold-GREETING" exists.
PYTHON_SERVER = """
import json, os, sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pydantic_settings import BaseSettings

class AppSettings(BaseSettings, env_prefix="WEB_"):
    port: int = 1
    greeting: str = "the program's own default"
    origins: list[str] = []
    api_key: str | None = None

settings = AppSettings()

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(503 if os.path.exists(f"hold-{settings.greeting}") else 200)
        self.end_headers()
        self.wfile.write(json.dumps(settings.model_dump() | {"pid": os.getpid(), "names": [*os.environ]}).encode())

    def log_message(self, *_):
        pass

def serve(port):
    HTTPServer(("127.0.0.1", port), Handler).serve_forever()

if __name__ == "__main__":
    sys.exit(3) if settings.greeting.startswith("crash") else serve(settings.port)
"""
NODE_SERVER = """
const { WEB_PORT, WEB_GREETING: greeting, WEB_ORIGINS, WEB_API_KEY: api_key = null } = process.env;
if (greeting.startsWith("crash")) process.exit(3);
const names = Object.keys(process.env);
const served = { greeting, origins: JSON.parse(WEB_ORIGINS), api_key, pid: process.pid, names };
require("http").createServer((_, response) => {
  response.statusCode = require("fs").existsSync(`hold-${greeting}`) ? 503 : 200;
  response.end(JSON.stringify(served));
}).listen(WEB_PORT, "127.0.0.1");
"""


def wait_until(condition: Callable[[], object]) -> None:
    """Wait with a pause after each try. The conditions here run commands, which would starve the supervisor."""

    def is_true() -> bool:
        if condition():
            return True
        time.sleep(POLL_INTERVAL_S)
        return False

    waiting.wait_until(is_true, timeout_s=60)


def get(port: int) -> dict[str, Any]:
    """Return what a server responds, or nothing if it is down."""
    connection = HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request("GET", "/")
        return json.loads(connection.getresponse().read())
    except OSError, HTTPException, ValueError:
        return {}
    finally:
        connection.close()


class Host:
    """Runs the scripts of the page as a worker of the service `web`."""

    def __init__(self, name: str, ann: Person, workers: Workers, directory: Path, stack: ExitStack) -> None:
        self.name, self.port, self.directory = name, free_port(), directory / name
        self._ann, self._stack = ann, stack
        self.environment = os.environ | workers.environment(name) | {"TARS_SETTINGS_GROUPS": f"{name}-group"}
        self.directory.mkdir()
        shutil.copy(SUPERVISOR, self.directory)
        (self.directory / "server.py").write_text(PYTHON_SERVER)
        (self.directory / "server.js").write_text(NODE_SERVER)

    def run(self, script: str) -> subprocess.Popen[bytes]:
        (self.directory / "main.py").write_text(script.replace("8000", str(self.port)))
        process = subprocess.Popen([sys.executable, "main.py"], cwd=self.directory, env=self.environment)
        self._stack.callback(process.wait, 30)
        self._stack.callback(process.terminate)
        return process

    def supervise(self, child: str = "node", **options: object) -> subprocess.Popen[bytes]:
        find_program("curl")
        command = [find_program("node"), "server.js"] if child == "node" else [sys.executable, "server.py"]
        options = {"command": command, "spread_s": 0, "probe_timeout_s": 30} | options
        script = read_file(PAGE, "run_web.py").replace("/var/lib/web/", "state/")
        if child == "python":  # Inherit the fields of the program's own class, as the page suggests.
            script = script.replace(
                'ChildSettings, service="web", env_prefix="WEB_"', 'ChildSettings, App, service="web"'
            )
            script = f"from server import AppSettings as App\n{script}"
        changes = f"import dataclasses\nprogram = dataclasses.replace(program, **{options!r})\n"
        return self.run(script.replace("supervise(Web", f"{changes}supervise(Web"))

    @property
    def served(self) -> dict[str, Any]:
        return get(self.port)

    @property
    def problems(self) -> str:
        """What `status` reports for this worker."""
        workers = json.loads(self._ann.run("status", "--json").stdout)["workers"]
        own = [worker for worker in workers if worker["worker"] == f"web@{self.name}" and worker["state"] == "ready"]
        return "; ".join(own[0]["problems"]) if own else "offline"

    @property
    def child_status(self) -> str:
        return self._ann.run("get", f"web@{self.name}", "child_status").stdout.strip()

    def wait_until_serving(self, greeting: str) -> None:
        wait_until(lambda: self.served.get("greeting") == greeting and self.child_status == "ready")
        wait_until(lambda: not self.problems)

    def wait_for_problem(self, text: str) -> None:
        wait_until(lambda: text in self.problems)


@pytest.fixture
def ann(broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Person:
    monkeypatch.setattr("tars_settings.fleet.admin.create.QUIET_S", 0.05)
    person = Person("ann", tmp_path)
    person.fleet = person.read("init", broker.url)["environment"]
    return person


@pytest.fixture
def hosts(ann: Person, broker: Mosquitto, tmp_path: Path) -> Iterator[list[Host]]:
    with ExitStack() as stack:
        yield [Host(name, ann, Workers(ann.fleet, broker, tmp_path), tmp_path, stack) for name in ("kitchen", "hall")]


@pytest.fixture
def host(hosts: list[Host]) -> Host:
    return hosts[0]


def push(ann: Person, *values: str) -> None:
    """Push even if no worker has joined yet."""
    ann.type("push", "web", *values, "--force")


@pytest.mark.parametrize("child", ["python", "node"])
def test_the_child_serves_pushed_values_or_status_says_that_it_does_not(child: str, ann: Person, host: Host) -> None:
    push(ann, "api_key=s3cret-key")
    host.supervise(child)
    host.wait_until_serving("hello")
    assert host.served["api_key"] == "s3cret-key"
    assert not [name for name in host.served["names"] if name.startswith("TARS_SETTINGS_")]

    ann.type("push", "web", "greeting=grüß dich", 'origins=["a", "b,c"]', "api_key:=null", "--no-strict")
    host.wait_until_serving("grüß dich")
    assert (host.served["origins"], host.served["api_key"]) == (["a", "b,c"], None)

    assert "NUL" in ann.type("push", "web", 'greeting:="a\\u0000"', exit_code=1)

    push(ann, "greeting=crash", "api_key=other-s3cret")
    host.wait_for_problem("reverted WEB_API_KEY, WEB_GREETING: exited with code 3")
    wait_until(lambda: host.served.get("greeting") == "grüß dich")
    reverted = host.served
    assert reverted["api_key"] is None
    assert "s3cret" not in ann.type("status", exit_code=1)

    ann.type("rollback", "web", "--yes")
    host.wait_until_serving("grüß dich")
    assert host.served["pid"] == reverted["pid"], "the child already runs these values"


def test_status_reports_a_child_that_is_not_ready_yet_or_any_more(ann: Person, host: Host) -> None:
    host.supervise(probe_interval_s=0.1)
    host.wait_until_serving("hello")
    hold = host.directory / "hold-slow"
    hold.touch()
    push(ann, "greeting=slow")
    host.wait_for_problem("child: starting")
    hold.unlink()
    host.wait_until_serving("slow")
    hold.touch()
    host.wait_for_problem("child: fails its readiness probe")
    hold.unlink()
    host.wait_until_serving("slow")


def test_a_delayed_restart_is_reported_and_a_rollback_cancels_it(ann: Person, host: Host) -> None:
    host.supervise(spread_s=1e9)
    host.wait_until_serving("hello")
    before = host.served
    push(ann, "greeting=later")
    host.wait_for_problem("child: restart pending for WEB_GREETING")
    assert host.served == before
    ann.type("rollback", "web", "--yes")
    host.wait_until_serving("hello")
    assert host.served == before


def test_a_canary_rollout_aborts_on_a_bad_value_and_promotes_a_good_one(ann: Person, hosts: list[Host]) -> None:
    canary, other = hosts
    for host in hosts:
        host.supervise()
    for host in hosts:
        host.wait_until_serving("hello")
    untouched = other.served
    output = ann.type("push", "web", "greeting=crash", "--canary", "kitchen-group", "--bake", "1h", exit_code=1)
    assert "reverted WEB_GREETING" in output
    canary.wait_until_serving("hello")
    assert other.served == untouched

    hold = canary.directory / "hold-good"
    hold.touch()  # The restart lasts for the whole stage.
    ann.type("push", "web", "greeting=good", "--canary", "kitchen-group", "--bake", "3s")
    wait_until(lambda: canary.child_status == "starting")
    hold.unlink()
    for host in hosts:
        host.wait_until_serving("good")


def test_a_second_failure_of_the_same_setting_aborts_a_rollout(ann: Person, host: Host) -> None:
    host.supervise()
    host.wait_until_serving("hello")
    push(ann, "greeting=crash")
    host.wait_for_problem("reverted")
    output = ann.type("push", "web", "greeting=crash-too", "--canary", "kitchen-group", "--bake", "1h", exit_code=1)
    assert "reverted WEB_GREETING" in output


def test_the_last_working_values_survive_a_reboot(ann: Person, host: Host) -> None:
    push(ann, "greeting=good")
    supervisor = host.supervise()
    host.wait_until_serving("good")
    push(ann, "greeting=crash")
    host.wait_for_problem("reverted")
    supervisor.terminate()
    assert (supervisor.wait(30), host.served) == (0, {})
    assert (host.directory / "state" / "last-working.json").stat().st_mode & 0o777 == 0o600
    host.supervise()
    wait_until(lambda: host.served.get("greeting") == "good")
    host.wait_for_problem("reverted WEB_GREETING")


def test_a_child_that_never_becomes_ready_is_reverted(ann: Person, host: Host) -> None:
    # This probe needs no running server, so the short timeout cannot fail the working values on a busy machine.
    host.supervise(probe='test "$WEB_GREETING" != stuck', ready_timeout_s=0.5)
    host.wait_until_serving("hello")
    push(ann, "greeting=stuck")
    host.wait_for_problem("reverted WEB_GREETING: was not ready within 0.5s")
    wait_until(lambda: host.served.get("greeting") == "hello")


@pytest.mark.parametrize(
    ("options", "exit_code"),
    [
        ({"command": ["sh", "-c", "exit 7"]}, 7),
        ({"command": ["./missing"]}, 127),
        ({"probe": "sleep 60", "probe_timeout_s": 0.1, "ready_timeout_s": 0.1}, 1),
    ],
)
def test_without_working_values_the_supervisor_exits(options: dict[str, Any], exit_code: int, host: Host) -> None:
    (host.directory / "state").mkdir()
    (host.directory / "state" / "last-working.json").write_text("corrupt")
    assert host.supervise(**options).wait(60) == exit_code


def test_a_child_that_is_killed_takes_the_worker_offline(host: Host) -> None:
    supervisor = host.supervise()
    host.wait_until_serving("hello")
    os.kill(host.served["pid"], signal.SIGKILL)
    assert supervisor.wait(30) == 128 + signal.SIGKILL
    host.wait_for_problem("offline")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_a_signal_stops_even_a_grandchild_that_ignores_sigterm(number: int, host: Host) -> None:
    (host.directory / "server.js").write_text(f"{NODE_SERVER}process.on('SIGTERM', () => {{}});")
    supervisor = host.supervise(command=["sh", "-c", f"{find_program('node')} server.js & wait"], stop_timeout_s=0.3)
    wait_until(lambda: host.served)
    supervisor.send_signal(number)
    assert supervisor.wait(30) == 0
    wait_until(lambda: not host.served)


class Database(BaseModel):
    password: SecretStr
    pool_size: int = Field(alias="poolSize")


class AppSettings(BaseSettings, env_prefix="APP_"):
    debug: bool = False
    url: HttpUrl = HttpUrl("http://localhost")
    path: Path = Path()
    tags: set[str] = set()
    database: Database | None = None
    token: SecretStr = Field(default=SecretStr(""), validation_alias=AliasChoices("token_a", "token_b"))
    limit: int | None = 5
    name: str = ""


@pytest.mark.parametrize(
    "values",
    [
        {},
        {"debug": True, "url": "https://example.com/a", "path": "/a b", "tags": ["x", "ü"], "name": '"1"'},
        {"database": {"password": "s3cret", "poolSize": 2}, "token_b": "t0ken", "limit": None},
    ],
)
def test_plain_pydantic_settings_reads_back_the_variables(values: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    example = run_path(str(SUPERVISOR))

    class Supervised(example["ChildSettings"], AppSettings, env_parse_none_str="none"):
        pass

    expected = AppSettings(**values)
    for name, text in example["to_variables"](Supervised(**values)).items():
        monkeypatch.setenv(name, text)
    assert AppSettings(_env_parse_none_str="none") == expected


@pytest.mark.parametrize(("values", "message"), [({"limit": None}, "cannot be null"), ({"name": "a\0"}, "NUL")])
def test_a_value_that_no_variable_can_hold_is_rejected(values: Any, message: str) -> None:
    class Supervised(run_path(str(SUPERVISOR))["ChildSettings"], AppSettings):
        pass

    with pytest.raises(ValidationError, match=message):
        Supervised(**values)


def test_a_host_starts_offline_with_baked_settings(ann: Person, hosts: list[Host], broker: Mosquitto) -> None:
    builder, host = hosts
    (builder.directory / "app_settings.py").write_text(
        "from tars_settings import Settings\nclass AppSettings(Settings, service='web'):\n    greeting: str = 'hello'\n"
    )
    push(ann, "greeting=baked-greeting")
    script = (DOCS / "examples" / "bake.py").read_text()
    assert builder.run(script).wait(60) == 0
    baked = Path(builder.environment["TARS_SETTINGS_STATE_DIR"])
    assert not any(b"baked-greeting" in path.read_bytes() for path in baked.rglob("*") if path.is_file())
    shutil.move(baked, host.environment["TARS_SETTINGS_STATE_DIR"])
    broker.stop()
    host.supervise()
    assert builder.run(script.replace("timeout_s=30", "timeout_s=0.5")).wait(60) == 1, "nothing to bake"
    wait_until(lambda: host.served.get("greeting") == "baked-greeting")

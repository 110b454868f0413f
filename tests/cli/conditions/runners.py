"""Ways to run a command. Each prepares what the command needs, and returns its result in JSON."""

import json
import re
import shlex
import signal
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path
from subprocess import PIPE, Popen
from unittest.mock import patch
from urllib.parse import urlsplit

from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tars_settings.fleet import roll_call
from tests.cli.conditions.deployment import BROKER, Deployment
from tests.support.command_line import TOPICS, Person, Result


def type_line(deployment: Deployment, person: Person, line: str) -> Result:
    return person.run(*shlex.split(line), "--json")


def init_again(deployment: Deployment, person: Person, line: str) -> Result:
    """Try to create a second fleet on the same broker, from a new host."""
    return type_line(deployment, Person("newcomer", Path.cwd()), f"{line} {person.environment[BROKER]}")


def edit_rate(deployment: Deployment, person: Person, line: str) -> Result:
    person.environment["VISUAL"] = "sed -i.old 's/^rate = 2/rate = 3/'"
    with patch("tempfile.tempdir", str(Path.cwd())):  # `edit` keeps a refused file.
        return type_line(deployment, person, line)


def apply_file(deployment: Deployment, person: Person, line: str) -> Result:
    Path("fleet.yaml").write_text("stt-worker:\n  rate: 3\n")
    return type_line(deployment, person, line)


def import_backup(deployment: Deployment, person: Person, line: str) -> Result:
    deployment.ann.type("export", "fleet.jsonl")
    return type_line(deployment, person, line)


def replace_file(deployment: Deployment, person: Person, line: str) -> Result:
    """Write over the file that Ann has written with the same command. A refusal must leave it as it was."""
    *command, name = shlex.split(line)
    deployment.ann.type(*command, name)
    complete = Path(name).read_bytes()
    result = type_line(deployment, person, line)
    assert result.exit_code == 0 or Path(name).read_bytes() == complete
    return result


def import_outdated_backup(deployment: Deployment, person: Person, line: str) -> Result:
    """Import a backup that has a value which Ann has changed since."""
    deployment.ann.type("push", "stt-worker", "rate=7")
    deployment.ann.type("export", "outdated.jsonl")
    deployment.ann.type("push", "stt-worker", "rate=2")
    result = type_line(deployment, person, line)
    return result._replace(stderr=re.sub(r"--to \d+", "--to REVISION", result.stderr))


def forget_worker(deployment: Deployment, person: Person, line: str) -> Result:
    deployment.retire_workers()
    return type_line(deployment, person, line)


def after_power_cut(deployment: Deployment, person: Person, line: str) -> Result:
    deployment.add_dead_worker()
    url = person.environment[BROKER]
    with use_runtime(url, replace(resolve_runtime(url), query_timeout_s=3.0, preflight_timeout_s=3.0)):
        result = type_line(deployment, person, line)
    deployment.broker.forget(TOPICS.status("stt-worker", "attic"))  # Later pushes would wait for it.
    return result


def after_data_loss(deployment: Deployment, person: Person, line: str) -> Result:
    deployment.add_dead_worker()
    person.run("status")
    deployment.broker.forget(TOPICS.status("stt-worker", "attic"))
    with patch.object(roll_call, "RECONNECT_WAIT_S", 0.0):
        return type_line(deployment, person, line)


def add_operator(deployment: Deployment, person: Person, line: str) -> Result:
    cy = Person("cy", Path.cwd(), deployment.variables)
    return type_line(deployment, person, f"{line} {cy.read('keys', 'new')['public_key']}")


def after_losing_a_worker(deployment: Deployment, person: Person, line: str) -> Result:
    deployment.lose_a_worker()
    keys = {writer["name"]: writer["key"] for writer in deployment.ann.read("keys", "list")}
    return type_line(deployment, person, line.replace("CI_KEY", keys["ci"]))


def beside_an_old_key(deployment: Deployment, person: Person, line: str) -> Result:
    deployment.start_a_worker_with_the_old_key()
    return type_line(deployment, person, line)


def watch_push(deployment: Deployment, person: Person, line: str) -> Result:
    """Return what `watch` prints first, and what it prints of a push by Ann."""
    with _start(person, f"{line} --json") as process:
        first = process.stdout.readline()
        deployment.ann.type("push", "stt-worker", "rate=3")
        push = next(text for text in process.stdout if "epoch" in json.loads(text))
        process.send_signal(signal.SIGINT)
        _, stderr = process.communicate()
    return _result(process.returncode, first + push, stderr)


def push_in_ui(deployment: Deployment, person: Person, line: str) -> Result:
    """Return the web UI's response to a push. A response with an error counts as exit code 1."""
    with _start(person, line) as process:
        url = urlsplit(process.stdout.readline().strip())
        headers = {"Authorization": f"Bearer {url.fragment.removeprefix('token=')}", "Content-Type": "application/json"}
        with closing(HTTPConnection(url.netloc)) as connection:
            push = {"scope": "stt-worker", "texts": {"rate": "3"}}
            connection.request("POST", "/api/push", json.dumps(push), headers)
            response = connection.getresponse()
            body = response.read().decode()
    return _result(0 if response.status == 200 else 1, body, "")


@contextmanager
def _start(person: Person, line: str) -> Iterator[Popen[str]]:
    with person.start(*shlex.split(line), stdout=PIPE, stderr=PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def _result(exit_code: int, stdout: str, stderr: str) -> Result:
    return Result(exit_code, stdout + stderr, stdout, stderr)

"""An earlier release beside today's. Its source comes from git, its libraries are those of this environment.

old = extract_release(directory, LAST_RELEASE)
old.type(ann, "push", "stt-worker", "language=de")      # as `ann.type(...)`, with the old release on Ann's computer
with old.start_worker(SttSettings, environment) as worker:
    worker.settings                                     # {"language": "de", "vad_threshold": 0.5, ...}
"""

import inspect
import json
import os
import subprocess
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Self

from tars_settings import Settings
from tests.support.command_line import Person
from tests.support.history import archive

COMMAND = [sys.executable, "-m", "tars_settings"]
TIMEOUT_S = 60

WORKER = """
import runpy, sys
from tars_settings import join

path, name = sys.argv[1:]
model = runpy.run_path(path)[name]
print(model().model_dump_json(), flush=True)
with join(model) as live:
    for request in sys.stdin:
        print(live.current.model_dump_json(), flush=True)
"""


def extract_release(parent: Path, version: str) -> OldRelease:
    """Return a release whose source is in a folder of *parent*. Idempotent, and safe in concurrent processes.

    Raises MissingHistoryError if git does not have the source, for example after a shallow clone.
    """
    directory = parent / version
    if directory.exists():
        return OldRelease(directory)
    source = archive(version, "tars_settings")
    parent.mkdir(exist_ok=True)
    with TemporaryDirectory(dir=parent) as temporary:
        extracted = Path(temporary, version)
        extracted.mkdir()
        subprocess.run(["tar", "x", "-C", extracted], input=source, check=True)
        try:
            extracted.rename(directory)
        except OSError:
            if not directory.exists():  # Otherwise another process was faster.
                raise
    return OldRelease(directory)


class OldRelease:
    """The source of a release in a directory, and processes that run it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def start_worker(self, model: type[Settings], environment: Mapping[str, str]) -> OldWorker:
        """Start a worker. The file of its class may import only what the old release has, too."""
        command = [sys.executable, "-c", WORKER, inspect.getfile(model), model.__name__]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        return OldWorker(subprocess.Popen(command, **self.python_options(environment), **pipes))

    def type(self, person: Person, *arguments: object, exit_code: int = 0, stdin: str = "") -> str:
        """Run a command on a person's computer, and return everything that it prints."""
        return "".join(self._run(person, arguments, exit_code, stdin))

    def read(self, person: Person, *arguments: object, exit_code: int = 0, stdin: str = "") -> Any:
        """Run a command with `--json`, and return its last result."""
        output, _ = self._run(person, [*arguments, "--json"], exit_code, stdin)
        return json.loads(output.splitlines()[-1])

    def start(self, person: Person, *arguments: str, **options: Any) -> subprocess.Popen[str]:
        """Start a command on a person's computer."""
        return subprocess.Popen([*COMMAND, *arguments], **self.python_options(person.environment), **options)

    def python_options(self, environment: Mapping[str, str]) -> dict[str, Any]:
        """Return options for `subprocess`, with which `import tars_settings` finds the old release."""
        # `python -m` and `python -c` look into the working directory first, and scripts never do.
        variables = {**os.environ, **environment, "PYTHONPATH": str(self.directory)}
        variables.pop("PYTHONWARNINGS", None)  # Warnings in released code cannot be fixed.
        variables.pop("PYTHONDONTWRITEBYTECODE", None)  # Otherwise each process would compile the release again.
        return {"cwd": self.directory, "env": variables, "text": True}

    def _run(self, person: Person, arguments: Iterable[object], exit_code: int, stdin: str) -> tuple[str, str]:
        done = subprocess.run(
            [*COMMAND, *map(str, arguments)],
            **self.python_options(person.environment),
            input=stdin,
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        assert done.returncode == exit_code, done.stdout + done.stderr
        return done.stdout, done.stderr


class OldWorker:
    """A worker with the old release, in a process of its own."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.stored = self._read()
        """The settings that the class had before the worker joined its fleet."""

    @property
    def settings(self) -> dict[str, Any]:
        """The settings at this moment."""
        assert self._process.stdin
        self._process.stdin.write("\n")
        self._process.stdin.flush()
        return self._read()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self._process.communicate(timeout=TIMEOUT_S)
        finally:
            self._process.kill()

    def _read(self) -> dict[str, Any]:
        assert self._process.stdout
        return json.loads(self._process.stdout.readline())

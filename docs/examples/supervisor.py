"""Run an unmodified program, in any language, with the fleet's settings as environment variables. POSIX only.

After a push, the supervisor stops the child, starts it with the new values and runs a readiness probe. If the child
exits during startup or does not pass the probe in time, it is restarted with the last values that worked.
`ChildSettings` describes the variables, `Program` the options, and `supervise` the signals and exit codes.

The supervisor is the worker, so `push`, `get`, `list` and `explain` show its values, and "applied" only means that it
holds them. It reports the state of the child in the setting `child_status`, and as a problem in `status`:

    child_status                  The child                                       Problem
    ready                         runs with the latest values                     no
    restart pending for WEB_PORT  still runs with the previous values             yes, except during a rollout
    starting                      has not passed the probe yet                    yes, except during a rollout
    reverted WEB_PORT: ...        failed, and runs with the last working values   yes
    fails its readiness probe     failed a periodic probe, and is not restarted   yes

A problem takes about a second to appear, so a clean `status` immediately after `push` proves nothing.

A reverted value stays on the broker and is retried at every restart, so changes to other settings fail too until you
roll it back or correct it.

Detecting a failure takes up to `spread_s + ready_timeout_s + probe_timeout_s + 2 * stop_timeout_s`. The bake time of a
canary rollout must be comfortably longer, or a bad value can reach all workers.
"""

import json
import logging
import os
import random
import signal
import string
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn, Self

from pydantic import AliasChoices, AliasPath, BaseModel, Field, Secret, SecretBytes, SecretStr, model_validator
from pydantic_core import to_jsonable_python

from tars_settings import Live, Settings, explain, fetch, join

POLL_INTERVAL_S = 0.1
CANARY_MARKER = "first try for "
"""How the reason of a canary stage starts. The wire protocol fixes this string."""

Variables = dict[str, str]

log = logging.getLogger("supervisor")


class ChildSettings(Settings):
    """The base class for a child's settings. Each field that you add becomes one environment variable.

    To reuse a pydantic-settings class, inherit from both: `class Web(ChildSettings, AppSettings, service="web")`. If
    the child uses that class too, each value is validated twice, so validators must be idempotent. Do not mark fields
    as needing a restart: the supervisor restarts the child after every change.

    All fields are passed, pushed or not, so their defaults replace those of the program:

    - Strings, paths, URLs and secrets are passed as plain text. A NUL character is rejected.
    - Numbers, booleans, lists, dicts and models are passed as JSON. For a format such as `a,b`, declare a string.
    - None omits the variable if the default is None. Otherwise, the child would fall back to its default, so None is
      passed as the class's `env_parse_none_str`, and is rejected if that option is not set.

    Root and other processes of the same user can read secrets in the child's environment. The child does not get the
    `TARS_SETTINGS_*` variables, but it runs as the same user, so it can read the file that holds the fleet key.
    """

    child_status: str = Field(default="starting", description="State of the child", json_schema_extra={"local": True})

    @model_validator(mode="after")
    def _reject_values_without_a_variable(self) -> Self:
        to_variables(self)
        return self


def to_variables(settings: ChildSettings) -> Variables:
    """Return the child's environment variables. Raises ValueError for a value that no variable can represent."""
    model, variables = type(settings), {}
    for name, field in model.model_fields.items():
        if name in ChildSettings.model_fields:
            continue
        value = json.loads(json.dumps(getattr(settings, name), default=_to_json))
        if value is None and field.default is None:
            continue
        if value is None and (value := model.model_config.get("env_parse_none_str")) is None:
            raise ValueError(f"{name} cannot be null, because the child would use its default: set env_parse_none_str")
        text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        if "\0" in text:
            raise ValueError(f"{name} contains a NUL character, which an environment variable cannot hold")
        variables[_variable_name(model, name)] = text
    return variables


def _to_json(value: object) -> Any:
    if isinstance(value, Secret | SecretStr | SecretBytes):  # pydantic would serialize the mask.
        return value.get_secret_value()
    if isinstance(value, BaseModel):
        return value.model_dump(by_alias=True, round_trip=True)
    if isinstance(value, set | frozenset):  # A different order must not look like a change.
        return sorted(value, key=str)
    return to_jsonable_python(value)


def _variable_name(model: type[Settings], name: str) -> str:
    alias, config = model.model_fields[name].validation_alias, model.model_config
    alias = alias.choices[0] if isinstance(alias, AliasChoices) else alias
    if isinstance(alias, AliasPath):
        raise ValueError(f"{name} has an AliasPath, which is not a variable name: use a string alias")
    has_prefix = config.get("env_prefix_target", "variable") in ("all", "alias" if alias else "variable")
    variable = (config["env_prefix"] if has_prefix else "") + (alias or name)
    return variable if config["case_sensitive"] else variable.upper()


@dataclass(frozen=True, kw_only=True)
class Program:
    """How to run the child and check its readiness."""

    command: Sequence[str]
    """The child's command line. The child must stay in the foreground."""
    probe: str
    """A shell command that exits with 0 if the child is ready. It receives the child's environment.

    Make it thorough: values that pass it become the fallback.
    """
    last_working_file: Path
    """Stores the variables that last passed the probe, including secrets, with mode 600. Use one file per supervisor.

    After a reboot, the latest values are tried first, and these are the fallback.
    """
    ready_timeout_s: float = 60
    """The time that a new child has to pass the probe."""
    probe_timeout_s: float = 5
    """The time that one run of the probe may take."""
    probe_interval_s: float = 10
    """The time between probes once the child is ready."""
    stop_timeout_s: float = 10
    """The time between SIGTERM and SIGKILL."""
    spread_s: float = 0
    """The maximum random delay before a restart, so that workers do not all restart together.

    Several can still be down at once. For a fixed order, use groups and a canary rollout.
    """


class ChildError(Exception):
    """The child exited, could not be started, or did not become ready."""

    def __init__(self, message: str, exit_code: int) -> None:
        super().__init__(message)
        self.exit_code = exit_code


def supervise(model: type[ChildSettings], program: Program) -> NoReturn:
    """Run the child until it exits or a signal stops the supervisor, then exit. Call this from the main thread.

    SIGTERM, SIGINT and SIGHUP send SIGTERM to the child's process group, and SIGKILL after `stop_timeout_s`. No other
    signal is forwarded. This is not an init system: if the supervisor gets SIGKILL, the child runs until systemd or the
    container runtime stops it. Use `docker run --init` to reap orphans.

    The supervisor also exits when reverting cannot help: the child exits after passing the probe, or fails to start
    with no other working values to try. The worker is then offline until systemd or Docker restarts it.

    Exit codes:
        0: a signal stopped the supervisor.
        The child's exit code, or 128 + N if signal N killed the child.
        1: the child did not pass the probe in time.
        127: the command could not be started.
    """
    settings = fetch(model)
    with join(settings) as live:
        supervisor = Supervisor(settings, live, program)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, supervisor.request_stop)
        try:
            supervisor.run()
        except ChildError as error:
            log.error("the child %s", error)
            sys.exit(error.exit_code)


class Supervisor:
    """Keeps one child running with the latest values or, if those fail, with the last working values."""

    def __init__(self, settings: ChildSettings, live: Live[ChildSettings], program: Program) -> None:
        self._settings = settings
        self._live = live
        self._program = program
        self._snapshot: ChildSettings | None = None
        self._latest: Variables = {}
        self._is_canary = False
        self._running: Variables | None = None
        """The variables of the child, from its first successful probe until it stops."""
        self._is_healthy = True
        self._failure = ""
        """Why the latest values do not work. Empty unless they have been tried and have failed."""
        self._reported: tuple[str, bool] | None = None
        self._must_stop = False

    def request_stop(self, *_: object) -> None:
        """Handle a signal. Raising here could interrupt the start or the cleanup of a child, and orphan it."""
        self._must_stop = True

    def run(self) -> NoReturn:
        """Raise SystemExit after `request_stop`, or ChildError if the child fails and reverting cannot help."""
        working = load_variables(self._program.last_working_file)
        while True:
            self._refresh()
            variables = working if self._failure and working is not None else self._latest
            try:
                with self._start(self._program.command, variables, self._program.stop_timeout_s) as child:
                    if self._wait_until_ready(child, variables):
                        self._running, self._is_healthy, working = variables, True, variables
                        save_variables(self._program.last_working_file, variables)
                        self._monitor(child, variables)
            except ChildError as error:
                if working is None or working == variables:
                    raise
                if variables == self._latest:
                    # A rollout ignores a problem that it has seen before, whatever its digits, so make each one unique.
                    attempt = "".join(random.choices(string.ascii_lowercase, k=6))
                    self._failure = f"reverted {changed_names(working, variables)}: {error} (attempt {attempt})"
            finally:
                self._running = None

    def _wait_until_ready(self, child: subprocess.Popen[bytes], variables: Variables) -> bool:
        """Return True once the probe succeeds, or False if a push makes this child obsolete. Raises ChildError."""
        deadline_s = time.monotonic() + self._program.ready_timeout_s
        while not self._is_obsolete(variables):
            if self._probe(child, variables):
                return True
            if time.monotonic() > deadline_s:
                raise ChildError(f"was not ready within {self._program.ready_timeout_s:g}s", 1)
        return False

    def _monitor(self, child: subprocess.Popen[bytes], variables: Variables) -> None:
        """Keep probing a ready child, and return when it is due for a restart. Raises ChildError."""
        probe_at_s, restart_at_s = time.monotonic() + self._program.probe_interval_s, None
        while restart_at_s is None or time.monotonic() < restart_at_s:
            if time.monotonic() > probe_at_s:
                self._is_healthy = self._probe(child, variables)
                probe_at_s = time.monotonic() + self._program.probe_interval_s
            self._tick(child)
            if not self._is_obsolete(variables):
                restart_at_s = None
            elif restart_at_s is None:
                restart_at_s = time.monotonic() + random.uniform(0, self._program.spread_s)

    def _is_obsolete(self, variables: Variables) -> bool:
        return variables != self._latest and not self._failure

    def _probe(self, child: subprocess.Popen[bytes], variables: Variables) -> bool:
        deadline_s = time.monotonic() + self._program.probe_timeout_s
        with self._start(["sh", "-c", self._program.probe], variables, 0, subprocess.DEVNULL) as probe:
            while probe.poll() is None and time.monotonic() < deadline_s:
                self._tick(child)
        self._tick(child)
        return probe.returncode == 0

    def _tick(self, child: subprocess.Popen[bytes]) -> None:
        """Pause, then handle pushes and signals. Raises ChildError if the child has exited."""
        time.sleep(POLL_INTERVAL_S)
        self._refresh()
        if (code := child.poll()) is not None:
            code = code if code >= 0 else 128 - code  # as a shell reports a signal
            raise ChildError(f"exited with code {code}", code)

    def _refresh(self) -> None:
        if self._must_stop:
            sys.exit(0)
        if (snapshot := self._live.current) is not self._snapshot:
            latest = to_variables(snapshot)
            if latest != self._latest:
                self._failure = ""
            self._snapshot, self._latest, self._is_canary = snapshot, latest, is_canary(snapshot)
        self._report()

    def _report(self) -> None:
        """Tell operators whether the child is ready with the latest values. Messages contain names, never values."""
        if self._failure:
            status, is_problem = self._failure, True
        elif self._running is None:
            status, is_problem = "starting", not self._is_canary  # Any new problem would abort the rollout.
        elif self._running != self._latest:
            status, is_problem = (
                f"restart pending for {changed_names(self._running, self._latest)}",
                not self._is_canary,
            )
        elif not self._is_healthy:
            status, is_problem = "fails its readiness probe", True
        else:
            status, is_problem = "ready", False
        if (status, is_problem) != self._reported:
            self._reported = status, is_problem
            log.info("child: %s", status)
            self._settings.child_status = status
            self._live.set_problem("child", status if is_problem else None)

    @staticmethod
    @contextmanager
    def _start(
        command: Sequence[str], variables: Variables, stop_timeout_s: float, output: int | None = None
    ) -> Iterator[subprocess.Popen[bytes]]:
        """Run a command in its own process group, and stop the whole group on exit. Raises ChildError."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("TARS_SETTINGS_")}
        try:
            process = subprocess.Popen(
                command, env=inherited | variables, stdout=output, stderr=output, start_new_session=True
            )
        except OSError as error:
            raise ChildError(f"could not be started: {error}", 127) from error
        try:
            yield process
        finally:
            stop_group(process, stop_timeout_s)


def stop_group(process: subprocess.Popen[bytes], timeout_s: float) -> None:
    """Send SIGTERM to a process group, and SIGKILL if any member remains after *timeout_s*."""
    deadline_s = time.monotonic() + timeout_s
    with suppress(ProcessLookupError, PermissionError):  # The group is empty. macOS raises the latter for zombies.
        os.killpg(process.pid, signal.SIGTERM)
        while time.monotonic() < deadline_s:
            time.sleep(POLL_INTERVAL_S)
            process.poll()  # Until it is reaped, the leader counts as a member.
            os.killpg(process.pid, 0)
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def is_canary(settings: Settings) -> bool:
    """Return whether a stage of a canary rollout applies to this worker."""
    origins = (origin for name in type(settings).model_fields for origin in explain(settings, name).origins)
    return any(origin.reason.startswith(CANARY_MARKER) for origin in origins)


def changed_names(old: Variables, new: Variables) -> str:
    return ", ".join(sorted(name for name in old | new if old.get(name) != new.get(name)))


def load_variables(path: Path) -> Variables | None:
    """Return the saved variables, or None if the file is missing or corrupt."""
    try:
        return {name: str(value) for name, value in json.loads(path.read_bytes()).items()}
    except FileNotFoundError:
        return None
    except (OSError, ValueError, AttributeError) as error:
        log.warning("ignoring the last working values in '%s': %s", path, error)
        return None


def save_variables(path: Path, variables: Variables) -> None:
    """Replace the file atomically, readable only by its owner. A full disk must not stop a working child."""
    temporary = path.with_name(f"{path.name}.new")
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(temporary, "w", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            json.dump(variables, file)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    except OSError as error:
        log.warning("cannot save the last working values in '%s': %s", path, error)

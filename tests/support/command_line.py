"""People who type commands, and workers that follow them."""

import contextlib
import json
import os
import pty
import re
import subprocess
import sys
import termios
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from datetime import date, timedelta
from io import BytesIO, TextIOWrapper
from pathlib import Path
from typing import Any, Literal, NamedTuple, Self, TypeVar
from unittest.mock import patch

from pydantic import BaseModel, Field, SecretStr

from tars_settings import Settings, join
from tars_settings.cli.app import run
from tars_settings.live.live import Live
from tars_settings.protocol.crypto import Cipher, FleetKey
from tars_settings.protocol.names import Topics
from tars_settings.protocol.status import Status, encode_status, hash_schema, parse_status
from tars_settings.testing.broker import InMemoryBroker
from tests.support.brokers import Mosquitto
from tests.support.clocks import clock_on
from tests.support.waiting import wait_until

S = TypeVar("S", bound=Settings)
TOPICS = Topics("system/config")
TODAY = date.today()


class Audio(BaseModel):
    gain: float = Field(default=1.0, description="Amplification of the microphone")
    device: str = "default"


class SttSettings(Settings, service="stt-worker", env_prefix="STT_", env_nested_delimiter="__"):
    vad_threshold: float = Field(default=0.5, ge=0, le=1, description="Speech probability that opens the gate")
    silence_s: float = Field(default=1.0, gt=0, le=10, description="Silence that ends a sentence")
    log_level: Literal["DEBUG", "INFO", "WARNING"] = "INFO"
    api_key: SecretStr | None = Field(default=None, description="Key of the remote backend")
    audio: Audio = Audio()
    chunk_bytes: int = Field(default=4096, json_schema_extra={"advanced": True})


class OldSttSettings(SttSettings, service="stt-worker"):
    vad_threshold: float = Field(default=0.5, ge=0, le=0.8, description="Speech probability that opens the gate")


class TtsSettings(Settings, service="tts-worker", env_prefix="TTS_"):
    voice: str = Field(default="amy", description="Voice model")
    log_level: Literal["DEBUG", "INFO", "WARNING"] = "INFO"


class Result(NamedTuple):
    """What a command has returned and printed."""

    exit_code: int
    output: str
    """Everything, in the order in which a person sees it."""
    stdout: str
    stderr: str


class Copy(BytesIO):
    """A file that also writes everything to another one."""

    def __init__(self, other: BytesIO) -> None:
        super().__init__()
        self._other = other

    def write(self, data: Any) -> int:
        self._other.write(data)
        return super().write(data)


class Person:
    """Types commands on a computer of their own."""

    def __init__(self, name: str, directory: Path, variables: Mapping[str, str] | None = None) -> None:
        self.fleet: dict[str, str] = dict(variables or {})
        """The variables that all members of this person's fleet have."""
        self.name = name
        self.state_dir = directory / name
        self.environment = {"TARS_SETTINGS_STATE_DIR": str(self.state_dir), "LOGNAME": name, **self.fleet}

    def type(self, *arguments: object, exit_code: int = 0, stdin: str = "") -> str:
        """Run a command, and return everything that it prints."""
        return self._run(arguments, exit_code, stdin).output

    def read(self, *arguments: object, exit_code: int = 0, stdin: str = "") -> Any:
        """Run a command with `--json`, and return its last result."""
        return json.loads(self._run([*arguments, "--json"], exit_code, stdin).stdout.splitlines()[-1])

    def start(self, *arguments: str, **options: Any) -> subprocess.Popen[str]:
        """Start a command as a process of its own."""
        command = [sys.executable, "-m", "tars_settings", *arguments]
        return subprocess.Popen(command, env={**os.environ, **self.environment}, text=True, **options)

    def type_on_terminal(self, *arguments: str, answers: Mapping[str, str]) -> str:
        """Run a command on a terminal, answer these questions, and return everything that it shows."""
        terminal, end = pty.openpty()
        termios.tcsetwinsize(end, (40, 120))
        process = self.start(*arguments, stdin=end, stdout=end, stderr=end)
        os.close(end)
        shown, open_questions = b"", dict(answers)
        with contextlib.suppress(OSError):  # raised when the process has ended
            while data := os.read(terminal, 65536):
                shown += data
                for question in [question for question in open_questions if question.encode() in shown]:
                    os.write(terminal, open_questions.pop(question).encode() + b"\n")
        os.close(terminal)
        process.wait(60)
        slow_steps = r"(\r[^\r\n]+ \(\w+s\) +\r)+\r +\r"  # They appear only on a busy machine.
        return re.sub(rf"{slow_steps}|\x1b\[[0-9;?]*[a-zA-Z]|\r", "", shown.decode())

    def run(self, *arguments: object, stdin: str = "") -> Result:
        """Run a command, and return its output and its exit code, whatever that is."""
        output, typed = BytesIO(), stdin if isinstance(stdin, bytes) else stdin.encode()
        stdout, stderr = (TextIOWrapper(Copy(output), "utf-8", write_through=True) for _ in range(2))
        with (
            patch.dict(os.environ, self.environment),
            patch.multiple(sys, stdout=stdout, stderr=stderr, stdin=TextIOWrapper(BytesIO(typed), "utf-8")),
        ):
            exit_code = run([str(argument) for argument in arguments])
        return Result(exit_code, *(file.getvalue().decode() for file in (output, stdout.buffer, stderr.buffer)))

    def _run(self, arguments: Iterable[object], exit_code: int, stdin: str) -> Result:
        result = self.run(*arguments, stdin=stdin)
        assert result.exit_code == exit_code, result.output
        return result


def finish_rotation_anyway(person: Person) -> dict[str, str]:
    """Finish a rotation as a person who agrees to cut off the workers without the new key. Return the variables."""
    with patch.multiple("tars_settings.cli.commands.keys", is_interactive=lambda: True, confirm=lambda _: True):
        return dict(person.read("keys", "rotate", "read", "--finish")["environment"])


def read_before_today(person: Person) -> None:
    """Let a host receive all values yesterday, so that `keys revoke --since` with `TODAY` keeps them."""
    with clock_on(TODAY - timedelta(days=1)):
        person.type("history")


class Workers:
    """Workers of a fleet in this process. Each behaves as if it ran on a computer of its own."""

    def __init__(self, fleet: Mapping[str, str], broker: Mosquitto | InMemoryBroker, directory: Path) -> None:
        self._fleet = fleet
        self._broker = broker
        self._directory = directory
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop all workers."""
        self._stack.close()

    def environment(self, name: str) -> dict[str, str]:
        """Return the variables of a worker."""
        own = {"TARS_SETTINGS_INSTANCE": name, "TARS_SETTINGS_STATE_DIR": str(self._directory / f"worker-{name}")}
        return {**self._fleet, **own}

    def start(self, name: str, model: type[S] = SttSettings, **variables: str) -> Live[S]:  # type: ignore[assignment]
        """Start a worker."""
        with patch.dict(os.environ, {**self.environment(name), **variables}):
            return self._stack.enter_context(join(model))

    def join(self, name: str, model: type[S] = SttSettings, **variables: str) -> Live[S]:  # type: ignore[assignment]
        """Start a worker, and wait until operators can see it with its settings."""
        live = self.start(name, model, **variables)
        self.wait_for(name, str(model.model_config["service"]), **variables)
        return live

    def wait_for(self, name: str, service: str = "stt-worker", **variables: str) -> None:
        """Wait until operators can see a worker with its settings."""
        fleet = {**self._fleet, **variables}

        def is_visible() -> bool:
            status = read_status(fleet, self._broker, service, name)
            return status.state != "offline" and bool(status.schemas)

        wait_until(is_visible)


def read_status(fleet: Mapping[str, str], broker: Mosquitto | InMemoryBroker, service: str, process: str) -> Status:
    """Return what a worker has reported to the broker."""
    topic = TOPICS.status(service, process)
    retained = broker.retained if isinstance(broker, InMemoryBroker) else broker.retained(topic)
    content = _cipher(fleet).decrypt(topic, retained.get(topic, b""))
    return parse_status(content or b"") or Status("offline")


def invent_worker(fleet: Mapping[str, str], broker: Mosquitto, process: str, status: Status) -> None:
    """Publish the status of a worker that does not exist. Any member of the fleet could do this."""
    topic = TOPICS.status("stt-worker", process)
    broker.publish(topic, _cipher(fleet).encrypt(topic, encode_status(status)))


def invent_schema(fleet: Mapping[str, str], broker: Mosquitto, schema: object) -> Status:
    """Publish a schema, and return the status of a worker that uses it."""
    content = json.dumps(schema).encode()
    topic = TOPICS.schema("stt-worker", hash_schema(content))
    broker.publish(topic, _cipher(fleet).encrypt(topic, content))
    return Status("ready", schemas=(hash_schema(content),))


def _cipher(fleet: Mapping[str, str]) -> Cipher:
    return Cipher(FleetKey.parse(fleet["TARS_SETTINGS_FLEET_KEY"]), TOPICS)

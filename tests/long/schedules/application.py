"""An application that records what it holds and loads. Its records are the truth that the library must report."""

import asyncio
from pathlib import Path
from typing import NamedTuple

from pydantic import Field, SecretStr, field_validator

from tars_settings import Change, Live, Settings
from tars_settings.config import FleetConfig
from tests.long.schedules.schedule import Schedule

SERVICE = "app"
BAD = "bad"
"""The beginning of a value that is valid, but does not load."""
SECRET = "sesame"
"""The beginning of every secret."""
LOADED_KEYS = ("model", "voice", "device")


def define_settings(schedule: Schedule, env_file: Path) -> type[Settings]:
    class AppSettings(Settings, service=SERVICE, env_file=env_file):
        model: str = "first"
        voice: str = "first"
        device: str = "first"
        code: SecretStr = SecretStr("")
        port: int = Field(0, ge=0, json_schema_extra={"restart": True})

        @field_validator("model")
        @classmethod
        def check_model(cls, model: str) -> str:
            schedule.work()
            return model

    return AppSettings


class Call(NamedTuple):
    """A call of the callback that has ended."""

    values: frozenset[str]
    has_failed: bool


class Application:
    """A class or an object that has joined the fleet, but has not started. No value is ever pushed twice."""

    def __init__(self, schedule: Schedule, config: FleetConfig, env_file: Path, *, joins_object: bool) -> None:
        self._schedule = schedule
        self.env_file = env_file
        self.name = f"{SERVICE}@{config.instance}"
        model = define_settings(schedule, env_file)
        self.live = Live(model() if joins_object else model, config=config)
        self.calls: list[Call] = []
        self.begun = frozenset[str]()
        """The values of the latest call that has begun."""
        self.first_values = frozenset[str]()
        """What the application has read for itself, and so needs no call for."""

    def start(self) -> None:
        self.live.start()
        self.read_first_values()

    def read_first_values(self) -> None:
        self.first_values = self.values

    @property
    def values(self) -> frozenset[str]:
        """What the application holds at this moment. Empty before its start."""
        current = self.live.current
        return loaded_values(current) if isinstance(current, Settings) else frozenset()

    def has_tried(self, value: str) -> bool:
        """Return whether a call with this value has ended."""
        return any(value in call.values for call in self.calls)

    def load(self, change: Change[Settings]) -> None:
        """The plain callback."""
        self.begun = loaded_values(change.new)
        self._schedule.work()
        self._finish_load(change)

    async def load_async(self, change: Change[Settings]) -> None:
        """The async callback."""
        self.begun = loaded_values(change.new)
        await asyncio.to_thread(self._schedule.work)
        self._finish_load(change)

    def _finish_load(self, change: Change[Settings]) -> None:
        values = loaded_values(change.new)
        has_failed = any(value.startswith(BAD) for value in values)
        self.calls.append(Call(values, has_failed))
        if has_failed:
            # The current secret can be newer than this call's.
            codes = [settings.code.get_secret_value() for settings in (change.new, self.live.current)]
            raise ValueError(f"cannot load with {codes}")


def loaded_values(settings: Settings) -> frozenset[str]:
    return frozenset(getattr(settings, key) for key in LOADED_KEYS)

"""Settings classes for the tests of queries and of pre-flight validation."""

from pydantic import field_validator

from tars_settings import SettingsConfigDict
from tests.support.command_line import SttSettings


class ModelSettings(SttSettings, service="stt-worker"):
    model: str = "base"
    database: str = "redis://me:pa55@127.0.0.1/1"
    door_password: str = "none"

    @field_validator("model")
    @classmethod
    def _is_on_this_disk(cls, model: str) -> str:
        cls.load(model)
        if model not in ("base", "large"):
            raise ValueError(f"there is no model {model}")
        return model

    @staticmethod
    def load(model: str) -> None:
        """Take some time, as some libraries do."""


class SilentSettings(SttSettings, service="stt-worker"):
    model_config = SettingsConfigDict(answers=False)

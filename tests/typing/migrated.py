"""Classes whose only change is the base class. This file is checked by mypy and never run."""

from typing import Any, ClassVar, assert_type

from pydantic_settings import BaseSettings, SettingsConfigDict

import tars_settings
from tars_settings import Settings


class Api(Settings, service="api"):
    model_config = SettingsConfigDict(env_file=".env", extra="ignore")
    rate: int = 1


class Child(Api):
    model_config = SettingsConfigDict(env_prefix="CHILD_")


class Annotated(Settings, service="api"):
    model_config: ClassVar[SettingsConfigDict] = SettingsConfigDict(env_file=".env")


class Keywords(Settings, service="api", env_file=".env", case_sensitive=True, extra="ignore"):
    def __init__(self, **values: Any) -> None:
        super().__init__(_env_file=".env", **values)


class Common(BaseSettings):
    model_config = SettingsConfigDict(env_file=".env")


class Mixed(Settings, Common, service="api"):
    pass


class OwnKeys(Settings):
    model_config = tars_settings.SettingsConfigDict(service="api", answers=False, env_file=".env")


class DictLiteral(Settings):
    model_config = {"service": "api", "env_file": ".env"}


assert_type(Api().rate, int)
print(Api.model_config.get("env_prefix"), OwnKeys.model_config.get("service"))

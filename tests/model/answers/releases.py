"""Two releases of one application's settings class. No two defaults are equal, so a value shows where it is from."""

from enum import Enum
from functools import cache
from typing import Annotated

from pydantic import AfterValidator, AliasChoices, BaseModel, Field, SecretStr

from tars_settings import Settings

OLD_NAME, NEW_NAME = "threshold", "gate"
"""One setting before and after its rename. The model files its value under the new name."""
RESTART_ONLY = "port"
SECRET = "token"
DICT = "limits"
OPTIONAL_MODEL = "tls"
CHANGED_DEFAULT = "threads"
VALIDATED = ("rate", NEW_NAME)
TOO_HIGH = 9000
"""A strict host rejects this number and higher ones for the settings in `VALIDATED`."""
SHARED_KEYS = ("rate", "threads", RESTART_ONLY, DICT, "db.size", "db.pool", "tls.depth", "tls.days", SECRET)


class Release(Enum):
    OLD = (*SHARED_KEYS, OLD_NAME, "legacy")
    NEW = (*SHARED_KEYS, NEW_NAME, "retries")

    @property
    def keys(self):
        return self.value


DEFAULT_THREADS = {Release.OLD: 40, Release.NEW: 41}


class Db(BaseModel):
    size: int = 60
    pool: int = 61


class Tls(BaseModel):
    depth: int = 70
    days: int = 71


class Shared(Settings, service="app", env_prefix="MODEL_", env_nested_delimiter="__"):
    port: int = Field(default=30, json_schema_extra={"restart": True})
    limits: dict[str, int] = Field(default={"read": 50, "write": 51})
    db: Db = Db(pool=62)
    tls: Tls | None = None
    token: SecretStr | None = None


@cache
def define(release, *, is_strict):
    """Return the settings class. Its schema does not show whether the host is strict."""

    def fits_this_host(number):
        if is_strict and number >= TOO_HIGH:
            raise ValueError("too high for this host")
        return number

    class Old(Shared):
        rate: Annotated[int, AfterValidator(fits_this_host)] = 10
        threshold: Annotated[int, AfterValidator(fits_this_host)] = 20
        threads: int = DEFAULT_THREADS[Release.OLD]
        legacy: int = 80

    class New(Shared):
        rate: Annotated[int, AfterValidator(fits_this_host)] = 10
        gate: Annotated[int, AfterValidator(fits_this_host)] = Field(
            default=20, validation_alias=AliasChoices(NEW_NAME, OLD_NAME)
        )
        threads: int = DEFAULT_THREADS[Release.NEW]
        retries: int = 90

    return Old if release is Release.OLD else New

"""A class whose schema has `startsEmpty` and `listsAllNames` only in newer releases. Old workers run this file."""

from typing import Self

from pydantic import BaseModel, Field, SecretStr, model_validator

from tars_settings import Settings


class Backend(BaseModel):
    weight: int = 1


class Gateway(Settings, service="gateway", env_prefix="GATEWAY_"):
    token: SecretStr
    retries: int = 1
    clients: list[str] = Field(default_factory=list)
    backends: dict[str, Backend] = Field(default_factory=dict)

    @model_validator(mode="after")
    def _require_token(self) -> Self:
        """`check` cannot run this without the worker's token, so it must see that the other fields are unchanged."""
        if (self.clients or self.backends) and not self.token:
            raise ValueError("the token is empty")
        return self

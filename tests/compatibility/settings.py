"""The settings of the workers in these tests. Old releases read this file, too: it imports public names only."""

from pydantic import BaseModel, SecretStr, field_serializer

from tars_settings import Settings, SettingsConfigDict


class Audio(BaseModel):
    gain: float = 1.0
    device: str = "default"


class ShopSettings(Settings):
    model_config = SettingsConfigDict(service="shop", env_prefix="SHOP_")
    quotas: dict[str, int] = {}
    limits: dict[str, int] = {"staff": 20}


class SttSettings(Settings):
    model_config = SettingsConfigDict(service="stt-worker", env_prefix="STT_")
    vad_threshold: float = 0.5
    language: str = "auto"
    words: list[str] = []
    api_key: SecretStr | None = None
    audio: Audio = Audio()
    log_level: str = "INFO"

    @field_serializer("api_key", when_used="unless-none")
    def reveal(self, secret: SecretStr) -> str:
        return secret.get_secret_value()


class SttSettingsWithQuotas(SttSettings):
    quotas: dict[str, int] = {"staff": 20}

"""The settings of a voice robot, for the web UI tests."""

from datetime import timedelta
from typing import Any, Literal

from pydantic import BaseModel, Field, SecretStr, field_validator

from tars_settings import Settings


def setting(default: Any, description: str, unit: str = "", advanced: bool = False, **limits: float) -> Any:
    extra = {"unit": unit, "advanced": advanced}
    return Field(default=default, description=description, json_schema_extra=extra, **limits)


class Microphone(BaseModel):
    device: str = setting("default", "ALSA name of the microphone")
    gain: float = setting(1.0, "Amplification before the recognition", ge=0, le=4)


class Cloud(BaseModel):
    key: SecretStr | None = setting(None, "Key of the service that helps with long sentences")
    region: str = setting("eu", "Where the service runs", advanced=True)
    proxy: str | None = setting(None, "Address of a proxy, if the network needs one", advanced=True)


class SttSettings(Settings, service="stt-worker", env_prefix="STT_"):
    language: Literal["auto", "de", "en", "fr"] = setting("auto", "Language that people speak")
    vad_threshold: float = setting(0.5, "Speech probability that opens the gate. Raise it in a noisy room", ge=0, le=1)
    silence: timedelta = setting(timedelta(seconds=2), "Pause after which a sentence counts as finished")
    wake_words: list[str] = setting(["hey tars"], "Phrases that make the robot listen, one on each line")
    keep_recordings: bool = setting(False, "Store what was heard, to improve the recognition")
    cloud: Cloud = Cloud()
    model: Literal["tiny", "base", "small", "medium"] = setting(
        "small", "Larger models understand more, but are slower"
    )
    microphone: Microphone = Microphone()
    beam_size: int = setting(5, "Number of candidates that the decoder follows", ge=1, le=10, advanced=True)
    sample_rate: int = setting(16000, "Sample rate of the microphone", "Hz", ge=8000, le=48000, advanced=True)

    @field_validator("wake_words")
    @classmethod
    def _check_wake_words(cls, words: list[str]) -> list[str]:
        for word in words:
            if len(word) < 5:
                raise ValueError(f"{word!r} is so short that the robot would wake up all the time")
        return words


class TtsSettings(Settings, service="tts-worker", env_prefix="TTS_"):
    voice: Literal["amber", "cedar", "slate"] = setting("cedar", "Voice of the robot")
    volume: int = setting(70, "Loudness of the speaker", "%", ge=0, le=100)


class RouterSettings(Settings, service="router", env_prefix="ROUTER_"):
    humor: int = setting(75, "Share of the answers that contain a joke", "%", ge=0, le=100)

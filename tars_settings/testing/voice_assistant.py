"""An example application: the settings of a voice assistant's six services.

The wake word detector activates speech-to-text. The router passes each transcript to the LLM, which retrieves context
from memory, and forwards the reply to text-to-speech. `tars-settings demo` runs these classes.

They are meant to be read and copied. They are not part of the public API and may change in any version.
"""

from datetime import timedelta
from typing import Literal, Self

from pydantic import BaseModel, Field, HttpUrl, SecretStr, field_validator, model_validator

from tars_settings.settings.model import Settings

MIN_WAKE_PHRASE_LENGTH = 5
MIN_USABLE_VAD_THRESHOLD = 0.2


class ServiceSettings(Settings):
    """The settings that all services share. A push to the scope `_all` changes them everywhere."""

    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = Field(
        default="INFO", description="Lowest severity that is logged", json_schema_extra={"advanced": True}
    )


class Microphone(BaseModel):
    """A nested model. Its fields have dotted keys, such as `microphone.gain`."""

    gain: float = Field(default=1.0, ge=0, le=4, description="Input gain, applied before speech detection")
    sample_rate: int = Field(
        default=16_000,
        ge=8_000,
        le=48_000,
        description="Capture sample rate",
        json_schema_extra={"unit": "Hz", "advanced": True, "restart": True},
    )


class SttSettings(ServiceSettings, service="stt-worker", env_prefix="STT_"):
    """Speech-to-text."""

    language: Literal["auto", "de", "en", "fr"] = Field(default="auto", description="Spoken language")
    vad_threshold: float = Field(
        default=0.5,
        ge=0,
        le=1,
        description=f"Voice activity detection threshold. Below {MIN_USABLE_VAD_THRESHOLD}, noise counts as speech",
    )
    silence: timedelta = Field(
        default=timedelta(seconds=1), gt=timedelta(0), description="Length of the pause that ends an utterance"
    )
    partial_results: bool = Field(default=True, description="Publish transcripts while the user is still speaking")
    model: Literal["tiny", "base", "small", "medium"] = Field(
        default="small",
        description="Whisper model. Larger models are more accurate but slower",
        json_schema_extra={"restart": True},
    )
    api_key: SecretStr | None = Field(default=None, description="API key for cloud transcription")
    microphone: Microphone = Field(default=Microphone(), description="Audio capture")
    beam_size: int = Field(
        default=5, ge=1, le=10, description="Beam width of the decoder", json_schema_extra={"advanced": True}
    )


class TtsSettings(ServiceSettings, service="tts-worker", env_prefix="TTS_"):
    """Text-to-speech."""

    provider: Literal["piper", "elevenlabs"] = Field(
        default="piper", description="Speech engine. Piper runs locally, and ElevenLabs needs an API key"
    )
    api_key: SecretStr | None = Field(default=None, description="ElevenLabs API key")
    voice: str = Field(default="en_US-amy-medium", min_length=1, description="Name or ID of the provider's voice")
    volume: int = Field(default=70, ge=0, le=100, description="Playback volume", json_schema_extra={"unit": "%"})
    concurrency: int = Field(
        default=1,
        ge=1,
        le=8,
        description="Number of sentences synthesised in parallel",
        json_schema_extra={"advanced": True, "restart": True},
    )

    @model_validator(mode="after")
    def _require_api_key(self) -> Self:
        if self.provider == "elevenlabs" and not self.api_key:
            raise ValueError("provider 'elevenlabs' requires api_key")
        return self


class RouterSettings(ServiceSettings, service="router", env_prefix="ROUTER_"):
    """The router, which passes messages between the other services."""

    listen_window: timedelta = Field(
        default=timedelta(seconds=8), gt=timedelta(0), description="How long to listen after the wake word"
    )
    acknowledgements: list[str] = Field(
        default=["Yes?", "I'm listening."], min_length=1, description="Replies to the wake word, chosen at random"
    )
    stream_replies: bool = Field(default=True, description="Start speaking before the LLM has finished its reply")
    min_chunk_chars: int = Field(
        default=60, ge=1, description="Shortest chunk sent to text-to-speech", json_schema_extra={"advanced": True}
    )
    max_chunk_chars: int = Field(
        default=240, ge=1, description="Longest chunk sent to text-to-speech", json_schema_extra={"advanced": True}
    )

    @model_validator(mode="after")
    def _check_chunk_range(self) -> Self:
        if self.min_chunk_chars > self.max_chunk_chars:
            raise ValueError("min_chunk_chars must not exceed max_chunk_chars")
        return self


class LlmSettings(ServiceSettings, service="llm-worker", env_prefix="LLM_"):
    """The client of the language model."""

    base_url: HttpUrl = Field(default=HttpUrl("http://localhost:8080/v1"), description="OpenAI-compatible endpoint")
    api_key: SecretStr | None = Field(default=None, description="API key, if the endpoint requires one")
    model: str = Field(default="llama-3.2-3b-instruct", min_length=1, description="Model name sent with each request")
    system_prompt: str = Field(
        default="You are a voice assistant. Reply in one or two sentences.",
        max_length=4_000,
        description="Instructions that precede each conversation",
    )
    temperature: float = Field(default=0.7, ge=0, le=2, description="Sampling temperature")
    max_tokens: int = Field(
        default=256, ge=16, le=4_096, description="Maximum length of a reply", json_schema_extra={"advanced": True}
    )


class MemorySettings(ServiceSettings, service="memory-worker", env_prefix="MEMORY_"):
    """Long-term memory, which retrieves earlier conversations for the LLM."""

    strategy: Literal["vector", "keyword", "hybrid"] = Field(default="hybrid", description="Retrieval method")
    top_k: int = Field(default=5, ge=1, le=20, description="Number of passages added to the prompt")
    retention: timedelta = Field(
        default=timedelta(days=90), ge=timedelta(days=1), description="How long conversations are stored"
    )
    embedding_model: str = Field(
        default="all-MiniLM-L6-v2",
        min_length=1,
        description="Model that embeds passages for vector search",
        json_schema_extra={"advanced": True, "restart": True},
    )


class WakeWordSettings(ServiceSettings, service="wake-word", env_prefix="WAKE_"):
    """Wake word detection."""

    phrases: list[str] = Field(default=["hey tars"], min_length=1, description="Phrases that activate the assistant")
    threshold: float = Field(
        default=0.55, ge=0, le=1, description="Minimum detection score. Raise it to reduce false activations"
    )
    cooldown: timedelta = Field(
        default=timedelta(seconds=1),
        ge=timedelta(0),
        description="Minimum time between two activations",
        json_schema_extra={"advanced": True},
    )

    @field_validator("phrases")
    @classmethod
    def _reject_short_phrases(cls, phrases: list[str]) -> list[str]:
        for phrase in phrases:
            if len(phrase) < MIN_WAKE_PHRASE_LENGTH:
                raise ValueError(f"{phrase!r} is too short and would cause false activations")
        return phrases


SERVICES = (SttSettings, TtsSettings, RouterSettings, LlmSettings, MemorySettings, WakeWordSettings)

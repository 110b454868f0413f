"""The example settings classes of the voice assistant."""

from collections.abc import Iterator
from typing import Any

import pytest

from tars_settings import PushError, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.testing.voice_assistant import (
    SERVICES,
    LlmSettings,
    MemorySettings,
    RouterSettings,
    SttSettings,
    TtsSettings,
    WakeWordSettings,
)


@pytest.fixture
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


def test_all_six_services_share_the_log_level_and_describe_their_settings(fleet: InMemoryFleet) -> None:
    workers = [fleet.join(model) for model in SERVICES]
    fleet.push("_all", {"log_level": "DEBUG"})
    assert [worker.current.log_level for worker in workers] == ["DEBUG"] * 6
    for service in fleet.services():
        assert all(setting.description for _, setting in fleet.schema(service).settings())


@pytest.mark.parametrize(
    ("model", "service", "key", "valid", "invalid"),
    [
        (SttSettings, "stt-worker", "vad_threshold", 0.7, 1.5),
        (TtsSettings, "tts-worker", "volume", 40, 101),
        (RouterSettings, "router", "min_chunk_chars", 240, 241),
        (LlmSettings, "llm-worker", "temperature", 0.2, 3),
        (MemorySettings, "memory-worker", "strategy", "vector", "random"),
        (WakeWordSettings, "wake-word", "phrases", ["computer"], ["hi"]),
    ],
)
def test_a_valid_value_is_applied_and_an_invalid_one_is_rejected(
    fleet: InMemoryFleet, model: type[Settings], service: str, key: str, valid: Any, invalid: Any
) -> None:
    live = fleet.join(model)
    fleet.push(service, {key: valid})
    with pytest.raises(PushError):
        fleet.push(service, {key: invalid})
    assert getattr(live.current, key) == valid


def test_the_cloud_voice_requires_an_api_key(fleet: InMemoryFleet) -> None:
    live = fleet.join(TtsSettings)
    with pytest.raises(PushError, match="requires api_key"):
        fleet.push("tts-worker", {"provider": "elevenlabs"})
    fleet.push("tts-worker", {"provider": "elevenlabs", "api_key": "open-sesame"})
    assert live.current.api_key
    assert live.current.api_key.get_secret_value() == "open-sesame"
    assert [push.secret for push in fleet.history("tts-worker")] == [("api_key",)]


def test_a_new_speech_model_needs_a_restart(fleet: InMemoryFleet) -> None:
    fleet.join(SttSettings)
    fleet.push("stt-worker", {"model": "medium"})
    assert [worker.status.restart for worker in fleet.workers()] == [("model",)]
    fleet.join(SttSettings)
    assert [worker.status.restart for worker in fleet.workers()] == [()]


def test_a_wake_phrase_needs_five_characters() -> None:
    assert WakeWordSettings(phrases=["robot"]).phrases == ["robot"]
    with pytest.raises(ValueError, match="'tars' is too short"):
        WakeWordSettings(phrases=["robot", "tars"])

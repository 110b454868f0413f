"""A small fleet in which operators see a bit of everything.

Its service `stt-worker` runs in six rooms:

=======  ======================================================================
kitchen  has no problem
office   has a value of its own
garage   belongs to the group `upstairs`, which has a value
hall     has a variable that hides a pushed value
attic    refuses a value of `stt-worker`, and the one of `_all` that is below it
cellar   is offline
=======  ======================================================================

`tts-worker` has one worker, which is offline. Ann has created the fleet. Bob may change `stt-worker`.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any, Literal, NamedTuple
from unittest.mock import patch

from pydantic import BaseModel, Field, SecretStr, field_validator

from tars_settings import Fleet, Settings
from tests.support.brokers import Mosquitto
from tests.support.clocks import fixed_clock
from tests.support.command_line import Person, Workers


class Audio(BaseModel):
    gain: float = Field(default=1.0, ge=0, le=4, description="Amplification of the microphone")
    device: str = "default"


class SttSettings(Settings, service="stt-worker", env_prefix="STT_"):
    vad_threshold: float = Field(default=0.5, ge=0, le=1, description="Speech probability that opens the gate")
    silence: timedelta = Field(default=timedelta(seconds=1), description="Pause that ends a sentence")
    language: Literal["auto", "de", "en"] = Field(default="auto", description="Language that people speak")
    keep_recordings: bool = False
    prompt: str | None = Field(default=None, description="Words that the recognition should expect")
    api_key: SecretStr | None = Field(default=None, description="Key of the remote backend")
    audio: Audio = Audio()
    spellings: dict[str, str] = Field(default={"tarz": "TARS"}, description="Words that the recognition gets wrong")
    sample_rate: int = Field(default=16000, json_schema_extra={"unit": "Hz", "restart": True})
    beam_size: int = Field(
        default=5, ge=1, le=10, description="Candidates that the decoder follows", json_schema_extra={"advanced": True}
    )


class AtticSettings(SttSettings, service="stt-worker"):
    @field_validator("vad_threshold")
    @classmethod
    def fits_the_microphone(cls, value: float) -> float:
        if value > 0.8:
            raise ValueError("the microphone in the attic needs 0.8 or less")
        return value


class TtsSettings(Settings, service="tts-worker", env_prefix="TTS_"):
    voice: str = Field(default="amy", description="Voice model")
    language: Literal["auto", "de", "en"] = "auto"


PUSHES: list[tuple[str, dict[str, Any], dict[str, Any]]] = [
    ("_all", {"vad_threshold": 0.95, "language": "de"}, {"reason": "quiet rooms"}),
    ("stt-worker", {"silence": "PT2S"}, {"reason": "slow speakers"}),
    ("stt-worker", {"vad_threshold": 0.9}, {}),
    ("stt-worker", {"sample_rate": 48000, "spellings": {"hey tarz": "hey TARS"}}, {}),
    ("stt-worker", {"api_key": "open-sesame"}, {"reason": "new backend"}),
    ("stt-worker", {"colour": "red"}, {}),
    ("stt-worker", {"beam_size": 7}, {"for_s": 12_000}),
    ("stt-worker@upstairs", {"audio": {"gain": 2, "device": "usb"}}, {}),
    ("stt-worker@office", {"vad_threshold": 0.6}, {}),
    ("tts-worker", {"voice": "joe"}, {}),
]
"""What Ann has pushed: the scope, the values, and options."""


class SmallFleet(NamedTuple):
    """The operators of the fleet."""

    ann: Person
    bob: Person

    @contextmanager
    def open(self) -> Iterator[Fleet]:
        """Open the fleet as Ann."""
        with patch.dict(os.environ, self.ann.environment), Fleet() as fleet:
            yield fleet


@contextmanager
def start_small_fleet(directory: Path) -> Iterator[SmallFleet]:
    """Start the broker and the workers, and push the values. The clock is fixed, so revisions are reproducible."""
    with fixed_clock(), Mosquitto() as broker:
        ann = Person("ann", directory)
        variables = ann.read("init", broker.url)["environment"]
        bob = Person("bob", directory, variables)
        for person in ann, bob:  # `doctor` prints the host's name.
            person.environment["TARS_SETTINGS_INSTANCE"] = "laptop"
        ann.type("keys", "add", "bob", bob.read("keys", "new")["public_key"], "stt-worker")
        with Workers(variables, broker, directory) as workers:
            for room in ("kitchen", "office"):
                workers.join(room, SttSettings)
            workers.join("garage", SttSettings, TARS_SETTINGS_GROUPS="upstairs")
            workers.join("hall", SttSettings, STT_SILENCE="PT0.5S")
            workers.join("attic", AtticSettings)
            workers.join("cellar", SttSettings).close()
            workers.join("porch", TtsSettings).close()
            operators = SmallFleet(ann, bob)
            with operators.open() as fleet:
                for scope, values, options in PUSHES:
                    fleet.push(scope, values, by="ann", force=True, **options)
            bob.type("push", "stt-worker", "keep_recordings=true", "--reason", "to improve the recognition")
            yield operators

"""A worker whose callback loads a model, and takes as long as the test wants."""

import threading
from typing import Any

from pydantic import AliasChoices, BaseModel, Field

from tars_settings import Change, Live, Settings

TIMEOUT_S = 120


class Decoder(BaseModel):
    size: int = 1
    language: str = "en"


class Speech(Settings, service="stt"):
    model: str = Field(default="tiny", validation_alias=AliasChoices("model", "checkpoint"))
    beam: int = 1
    decoder: Decoder = Decoder()
    voices: dict[str, str] = {}


class Loader:
    """Loads the model of one worker. Each load lasts until the test calls `succeed` or `fail`."""

    def __init__(self, live: Live[Any]) -> None:
        self.live = live
        self.model = live.current.model
        """The model that the application really uses."""
        self._may_end = threading.Semaphore(0)
        self._must_fail = False
        live.on_change(self.swap_model, "model", "decoder", "voices")

    def swap_model(self, change: Change[Any]) -> None:
        assert self._may_end.acquire(timeout=TIMEOUT_S)
        if self._must_fail:
            raise OSError("the file is truncated")
        self.model = change.new.model

    def succeed(self) -> None:
        """Let one load return."""
        self._must_fail = False
        self._may_end.release()

    def fail(self) -> None:
        """Let one load raise."""
        self._must_fail = True
        self._may_end.release()

    def stop_holding(self) -> None:
        """Let all further loads return, so that the worker can close."""
        self._must_fail = False
        self._may_end.release(100)

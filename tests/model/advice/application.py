"""Workers that load a model as the guide shows. A bad model fails every load, also after a restart."""

import os
from unittest.mock import patch

from pydantic import field_validator

from tars_settings import Settings, fetch
from tests.model.callbacks.application import awaits_change
from tests.support.waiting import wait_until

DEFAULT = "tiny"


class PushedSettings(Settings, service="stt"):
    """Accepts every value, so that it also shows those that a worker rejects."""

    model: str = DEFAULT
    language: str = "en"
    prompt: str = "none"


class SttSettings(PushedSettings, service="stt"):
    @field_validator("model")
    @classmethod
    def require_valid_model(cls, model):
        if is_invalid(model):
            raise ValueError("unknown model")
        return model


def is_invalid(value):
    """Return whether workers reject a value."""
    return value.startswith("invalid")


def is_bad(value):
    """Return whether workers reject a value, or fail to load it."""
    return value.startswith("broken") or is_invalid(value)


class Worker:
    def __init__(self, fleet, instance, groups, *, has_fallback):
        self.instance = instance
        self.name = f"stt@{instance}"
        self.model = None
        """The model that answers requests. None if the worker is down."""
        self.last_tried = None
        """The model of the last load. If the worker rejects its pushed model, this is an earlier one."""
        self._fleet = fleet
        self._groups = groups
        self._has_fallback = has_fallback
        self._live = None

    def load_model(self, change):
        self.last_tried = change.new.model
        if is_bad(change.new.model):
            if self.model is None and self._has_fallback:
                self.model = DEFAULT
            raise OSError(change.new.model)
        self.model = change.new.model

    def restart(self):
        """Start or restart the worker. Without a fallback, it crashes if its first load fails."""
        self.stop()
        self._live = self._fleet.join(SttSettings, instance=self.instance, groups=self._groups)
        try:
            self._live.on_change(self.load_model, "model", immediate=True)
        except OSError:
            if self.model is None:
                # A handle that closes while an exception is being handled reports a crash.
                self.stop()

    def stop(self):
        if self._live:
            self._live.close()
        self._live = self.model = None

    def wait_for_load(self):
        """Block until the worker has tried its current model, and the library has seen the outcome."""
        if self._live:
            wait_until(lambda: self.last_tried == self._live.current.model)
            wait_until(lambda: awaits_change(self.load_model))

    def fetch_values(self):
        """Return the values that the pushes give this worker, even if it is down or rejects them."""
        variables = self._fleet.environment(self.instance, self._groups)
        # The worker's own cache must stay as the worker has left it.
        variables["TARS_SETTINGS_STATE_DIR"] += "-reader"
        with patch.dict(os.environ, variables):
            return fetch(PushedSettings).model_dump()

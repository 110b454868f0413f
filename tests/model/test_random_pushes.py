"""What operators are told equals what workers use, after random pushes to all kinds of scopes."""

import os
import random
from typing import Any, Literal
from unittest.mock import patch

import pytest
from pydantic import AliasChoices, BaseModel, Field, model_validator

from tars_settings import Live, Settings, join
from tars_settings.errors import PushError
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.fleet.worker_values import ask_worker
from tars_settings.testing import InMemoryFleet
from tests.support.sampling import sample
from tests.support.waiting import wait_until


class Audio(BaseModel):
    gain: int = Field(default=1, le=10)
    device: str = "usb"


class AppSettings(Settings, service="app"):
    low: int = 2
    high: int = 5
    mode: Literal["day", "night"] = "day"
    quotas: dict[str, int] = {"guests": 5, "staff": 9}
    audio: Audio = Audio()
    room: str = Field(default="hall", validation_alias=AliasChoices("room", "title"))

    @model_validator(mode="after")
    def _check_order(self) -> AppSettings:
        if self.low > self.high:
            raise ValueError("low must not be larger than high")
        return self


WORKERS = {
    "attic": {"TARS_SETTINGS_GROUPS": "berlin,rev-b"},
    "hall": {"TARS_SETTINGS_GROUPS": "rev-b,berlin", "LOW": "3"},
    "kitchen": {"AUDIO__GAIN": "7"},
}
SCOPES = ["_all", "app", "app", "app@berlin", "app@rev-b", "app@attic"]
VALUES: dict[str, list[Any]] = {
    "low": [1, 4, 6],
    "high": [3, 5, 8],
    "mode": ["day", "night", "noon"],
    "quotas": [{"guests": 1}, {"night": 2}],
    "quotas.guests": [3, 4],
    "audio.gain": [2, 3, 11],
    "audio": [{"device": "hdmi"}, {"gain": 4, "device": "usb"}],
    "room": ["attic", "hall"],
}


def look_up(values: Any, key: str) -> Any:
    for name in key.split("."):
        values = values.get(name)
    return values


def is_in_force(value: Any, part: Any) -> bool:
    if isinstance(part, dict):
        return all(value.get(name) == inner for name, inner in part.items())
    return bool(value == part)


@pytest.mark.parametrize("seed", sample(range(3), every=3))
def test_answers_are_true_after_random_pushes(seed: int) -> None:
    choose = random.Random(seed)
    with InMemoryFleet() as fleet:
        lives: dict[str, Live[AppSettings]] = {}
        for name, variables in WORKERS.items():
            with patch.dict(os.environ, variables | {"TARS_SETTINGS_INSTANCE": name}):
                lives[name] = join(AppSettings).start()
        wait_until(lambda: sum(worker.status.answers for worker in fleet.workers("app")) == len(WORKERS))
        for _ in range(40):
            scope = choose.choice(SCOPES)
            keys = choose.sample(sorted(VALUES), choose.choice([1, 1, 2]))
            if len({key.partition(".")[0] for key in keys}) < len(keys):
                continue
            values = {key: choose.choice(VALUES[key]) for key in keys if choose.random() < 0.8}
            unset = [key for key in keys if key not in values]
            try:
                result = fleet.push(scope, values, unset=unset, force=choose.random() < 0.5)
            except PushError:
                continue
            case = f"seed {seed}: push {result.epoch} to {scope}, {values}, without {unset}"
            members = {worker.name for worker in fleet.workers(scope)}
            exceptions = {note.worker for note in result.notes if note.kind != "restart"}
            for name, live in lives.items():
                used = live.current.model_dump(mode="json")
                settings = masked_settings(fleet.snapshot(), f"app@{name}", in_use=ask_worker(fleet, f"app@{name}"))
                shown = {setting.info.key: setting.value for setting in settings}
                assert {key: look_up(used, key) for key in shown} == shown, f"{case}: {name}"
                if f"app@{name}" in members:  # It uses the push, or there is a reason.
                    assert (f"app@{name}" in result.applied) != (f"app@{name}" in exceptions), f"{case}: {name}"
                if f"app@{name}" in result.applied:
                    assert all(is_in_force(look_up(used, key), value) for key, value in values.items()), (
                        f"{case}: {name}"
                    )
        assert all(map(fleet.last_epoch, SCOPES)), "a scope has refused every push"

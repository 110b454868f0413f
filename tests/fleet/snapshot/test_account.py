"""The account of a setting agrees with what workers hold."""

from pydantic import BaseModel

from tars_settings import Fleet, Settings, join
from tars_settings.fleet.snapshot import find_setting_overrides
from tars_settings.testing import InMemoryFleet
from tests.support.waiting import wait_for_worker


class Filter(BaseModel):
    hertz: int = 100


class Audio(BaseModel):
    gain: int = 1
    filter: Filter | None = Filter()


class App(Settings, service="app"):
    audio: Audio = Audio()


def test_a_null_inside_a_pushed_model_overrides_the_fields_below_it(tars_fleet: InMemoryFleet) -> None:
    with join(App) as live, Fleet() as fleet:
        wait_for_worker(fleet, "app")
        (worker,) = fleet.snapshot().workers("app")
        fleet.push(worker.scopes[-1], {"audio": {"filter": None}})
        assert live.current.audio == Audio(gain=1, filter=None)
        overrides = find_setting_overrides(fleet.snapshot(), "app", ["audio.gain", "audio.filter.hertz"])
    assert [(it.key, it.value) for it in overrides] == [("audio.filter.hertz", None)]

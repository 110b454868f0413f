"""After a failed call, a callback that compares `old` with `new` skips nothing."""

from dataclasses import dataclass
from operator import attrgetter

import pytest
from pydantic import BaseModel

from tars_settings import Settings
from tars_settings.live.change import combine_old
from tests.support.waiting import wait_until


class Engine(BaseModel):
    model: str = "tiny"
    beam: int = 1


@dataclass(frozen=True)
class Voice:
    model: str = "tiny"
    beam: int = 1


class Stt(Settings, service="stt"):
    engine: Engine = Engine()
    voice: Voice = Voice()
    options: dict[str, str | int] = {"model": "tiny", "beam": 1}
    level: int = 1


READERS = {
    "engine": attrgetter("engine.model"),
    "voice": attrgetter("voice.model"),
    "options": lambda settings: settings.options["model"],
}


class Loader:
    """Drops its model before it loads the next, so a failure leaves it with none."""

    def __init__(self, read):
        self.read, self.model, self.loads = read, "tiny", 0

    def __call__(self, change):
        name = self.read(change.new)
        if change.old is change.new or name != self.read(change.old):
            self.model = None
            self.loads += 1
            if name == "bad":
                raise OSError
            self.model = name


@pytest.fixture
def live(tars_fleet, set_runtime):
    set_runtime(tars_fleet.config.broker, callback_wait_s=30)
    return tars_fleet.join(Stt)


@pytest.mark.parametrize("section", READERS)
def test_other_pushes_repeat_a_failed_load_until_its_value_is_taken_back(tars_fleet, live, section):
    live.on_change(loader := Loader(READERS[section]))
    for values in ({f"{section}.model": "bad", f"{section}.beam": 2}, {"level": 2}, {f"{section}.beam": 3}):
        assert tars_fleet.push("stt", values).failed
        assert live.status.problems
    assert tars_fleet.push("stt", {f"{section}.model": "tiny"}).is_ok
    assert tars_fleet.push("stt", {"level": 3}).is_ok
    assert (loader.model, loader.loads, live.status.problems) == ("tiny", 4, ())


def test_another_push_repeats_a_failed_first_load(tars_fleet, live):
    tars_fleet.push("stt", {"engine.model": "bad"})
    loader = Loader(READERS["engine"])
    with pytest.raises(OSError):  # noqa: PT011
        live.on_change(loader, immediate=True)
    tars_fleet.push("stt", {"level": 2})
    wait_until(lambda: loader.loads == 2)
    assert live.status.problems
    tars_fleet.push("stt", {"engine.model": "large"})
    wait_until(lambda: not live.status.problems)
    tars_fleet.push("stt", {"level": 3})
    assert (loader.model, loader.loads) == ("large", 3)


@pytest.mark.parametrize(
    ("before", "failed", "new", "old"),
    [
        (["a"], ["a", "bad"], ["a", "bad", "c"], ["a"]),
        ({"a": 1}, {"a": 1, "bad": 1}, {"a": 1, "bad": 1, "c": 1}, {"a": 1}),
        ({"a": 1}, {"a": 1, "bad": 1}, {"a": 2}, {"a": 1, "bad": 1}),
        ({"a": 1, "b": 1}, {"a": 1}, {"a": 2, "b": 1}, {"a": 1}),
        (None, {"a": 1}, {"a": 1, "b": 1}, None),
    ],
)
def test_old_lacks_the_items_that_a_failed_call_may_lack_and_has_those_that_it_may_have(before, failed, new, old):
    assert combine_old(before, failed, new) == old

"""Which of the fleet's values a worker uses, and what it reports about the others."""

from collections.abc import Iterable
from functools import reduce
from pathlib import Path
from typing import Annotated, Any
from uuid import uuid4
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import (
    AfterValidator,
    AliasChoices,
    BaseModel,
    Field,
    FilePath,
    SecretStr,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)
from pydantic_settings import BaseSettings, PydanticBaseSettingsSource

from tars_settings import ConfigurationError, Settings, SettingsConfigDict
from tars_settings.errors import FrozenSettingsError
from tars_settings.protocol.merge import Assignment
from tars_settings.settings.fields import variables
from tars_settings.settings.model import read_local_values
from tars_settings.settings.stored_values import decode_assignments
from tars_settings.settings.validation.resolution import Resolution, resolve
from tests.support.assignments import push


class Audio(BaseModel):
    gain: float = 1.0
    rate: int = 16_000

    @model_validator(mode="after")
    def _check(self) -> "Audio":
        if self.gain * self.rate > 100_000:
            raise ValueError("too loud")
        return self


class SttSettings(Settings, service="stt-worker"):
    model_config = SettingsConfigDict(env_nested_delimiter="__")
    vad_threshold: float = Field(default=0.5, ge=0, le=1)
    model: str = "small"
    low: int = 1
    high: int = 9
    time_zone: str = "UTC"
    audio: Audio = Audio()

    @field_validator("time_zone")
    @classmethod
    def _check_time_zone(cls, name: str) -> str:
        ZoneInfo(name)  # It raises KeyError or ValueError.
        return name

    @model_validator(mode="after")
    def _check_order(self) -> "SttSettings":
        if self.low > self.high:
            raise ValueError("low must not be above high")
        return self


def build(
    assignments: Iterable[Assignment], previous: Resolution[SttSettings] | None = None
) -> Resolution[SttSettings]:
    return resolve(SttSettings, read_local_values(SttSettings), list(assignments), previous)


def refused(resolution: Resolution[Any]) -> list[tuple[int, str]]:
    return [(refusal.epoch, refusal.key) for refusal in resolution.refused]


def test_only_the_invalid_key_of_a_push_is_left_out_and_its_older_value_applies() -> None:
    resolution = build([*push(1, {"vad_threshold": 0.2}), *push(2, {"vad_threshold": 7, "model": "large"})])
    assert (resolution.settings.vad_threshold, resolution.settings.model) == (0.2, "large")
    assert refused(resolution) == [(2, "vad_threshold")]
    assert resolution.refused[0].message == "Input should be less than or equal to 1"


def test_the_value_of_the_strongest_scope_is_left_out() -> None:
    service = push(5, {"vad_threshold": 0.2})
    resolution = build([*service, *push(1, {"vad_threshold": 7}, scope="stt-worker@pi-3")])
    assert resolution.settings.vad_threshold == 0.2
    assert [refusal.scope for refusal in resolution.refused] == ["stt-worker@pi-3"]


def test_an_error_that_names_no_key_leaves_out_the_newest_push_as_a_whole() -> None:
    resolution = build([*push(1, {"model": "large"}), *push(2, {"low": 20, "vad_threshold": 0.1})])
    assert (resolution.settings.model, resolution.settings.low, resolution.settings.vad_threshold) == ("large", 1, 0.5)
    assert refused(resolution) == [(2, "")]
    assert resolution.refused[0].message == "low must not be above high"


@pytest.mark.parametrize(
    ("pushes", "expected"),
    [
        ([{"low": 20, "high": 30}, {"high": 5}], {"low": 20, "high": 30}),
        ([{"high": 30}, {"low": 20, "model": "large"}, {"high": 5}], {"low": 20, "high": 30, "model": "large"}),
        ([{"low": 20}, {"high": 30}], {"low": 20, "high": 30}),
        ([{"high": 30}, {"low": 20}, {"high": 5}, {"high": 40}], {"low": 20, "high": 40}),
        ([{"high": 30}, {"low": 20}, {"high": 5}, {"low": 50}, {"low": 21}], {"low": 21, "high": 30}),
        ([{"low": 20}, {"time_zone": "Nowhere/Land"}, {"high": 30}, {"high": 5}], {"low": 20, "high": 30}),
    ],
)
def test_a_wrong_push_takes_no_older_value_away(pushes: list[dict[str, Any]], expected: dict[str, Any]) -> None:
    resolution = build(assignment for epoch, values in enumerate(pushes, 1) for assignment in push(epoch, values))
    assert resolution.settings.model_dump(include=set(expected)) == expected


NAMES = ("a", "b", "c")
rules: set[tuple[str, str]] = set()


class RuledSettings(Settings, service="ruled"):
    """Of each pair of names in `rules`, the first setting must not be above the second one."""

    a: int = 0
    b: int = 0
    c: int = 0

    @model_validator(mode="after")
    def _check_rules(self) -> "RuledSettings":
        if broken := [pair for pair in rules if getattr(self, pair[0]) > getattr(self, pair[1])]:
            raise ValueError(f"{broken} are in the wrong order")
        return self


VALUES = st.dictionaries(st.sampled_from(NAMES), st.integers(-3, 3), min_size=1)


@given(
    st.sets(st.permutations(NAMES).map(lambda names: tuple(names[:2])), max_size=3),
    st.lists(VALUES, max_size=6),
    VALUES,
)
def test_whatever_the_rules_are_a_push_that_is_valid_with_the_present_values_applies(
    pairs: set[tuple[str, str]], pushes: list[dict[str, int]], newest: dict[str, int]
) -> None:
    rules.clear()
    rules.update(pairs)
    local = read_local_values(RuledSettings)
    assignments = [assignment for epoch, values in enumerate(pushes, 1) for assignment in push(epoch, values)]
    before = resolve(RuledSettings, local, assignments)
    after = resolve(RuledSettings, local, [*assignments, *push(99, newest)], before)
    expected = before.settings.model_dump() | newest
    if all(expected[first] <= expected[second] for first, second in rules):
        assert after.settings.model_dump(include=set(newest)) == newest


class PortSettings(SttSettings, service="stt-worker"):
    """Its settings depend on each other in all ways: an error can name one, another one, or none."""

    tls: bool = False
    port: int = 1883
    volume: int = Field(default=1, le=2)
    top: int = 9

    @field_validator("top")
    @classmethod
    def _check_top(cls, top: int, info: ValidationInfo) -> int:
        if top < info.data.get("low", 0):
            raise ValueError("top must not be below low")
        return top

    @model_validator(mode="after")
    def _check_port(self) -> "PortSettings":
        if self.tls != (self.port == 8883):
            raise ValueError("port 8883 is the one for TLS")
        return self


NUMBERS = st.tuples(st.sampled_from(["low", "high", "top", "volume"]), st.integers(0, 12))
OTHERS = st.sampled_from([("tls", True), ("tls", False), ("port", 1883), ("port", 8883), ("time_zone", "Mars")])


@given(st.lists(st.lists(NUMBERS | OTHERS, min_size=1, max_size=2).map(dict), min_size=2, max_size=12))
def test_no_push_resets_a_value_that_it_does_not_name(pushes: list[dict[str, Any]]) -> None:
    local = read_local_values(PortSettings)
    assignments, resolution = list[Assignment](), resolve(PortSettings, local, [])
    for epoch, values in enumerate(pushes, 1):
        assignments += push(epoch, values)
        before, resolution = resolution, resolve(PortSettings, local, assignments.copy(), resolution)
        for key in PortSettings.model_fields:
            old, new = _read(before, key), _read(resolution, key)
            assert new == old or new[0] > old[0], f"{key} after {values}"
    started = resolve(PortSettings, local, assignments)
    assert (resolution.settings, resolution.refused) == (started.settings, started.refused)


world: set[str | None] = set()
"""What exists at the moment. A value that names something else is not valid."""


def _check_exists(name: str) -> str:
    if name not in world:
        raise ValueError(f"{name} does not exist")
    return name


def _open(name: str) -> str:
    return {other: other for other in world}[name]  # KeyError names no field.


class Certificate(BaseModel):
    file: Annotated[str, AfterValidator(_check_exists)] = "a"
    days: int = 1


class WorldSettings(Settings, service="world", env_nested_delimiter="__"):
    file: Annotated[str, AfterValidator(_check_exists)] = "a"
    device: Annotated[str, AfterValidator(_open)] = "a"
    tls: Certificate = Certificate.model_construct()
    volume: int = Field(default=1, le=2)


NAMES_OF_FILES = st.sampled_from("abc")
CHANGES = st.fixed_dictionaries(
    {},
    optional={"file": NAMES_OF_FILES, "device": NAMES_OF_FILES, "tls.file": NAMES_OF_FILES}
    | {key: st.integers(0, 4) for key in ("tls.days", "volume")},
).filter(bool)


def _read(resolution: Resolution[Any], key: str) -> tuple[int, Any]:
    """Return the number of the push whose value is in use, and the value."""
    epochs = [assignment.epoch for assignment in resolution.assignments if assignment.key == key]
    return max(epochs, default=0), reduce(getattr, key.split("."), resolution.settings)


@given(
    st.dictionaries(st.sampled_from(["FILE", "TLS__FILE", "DEVICE"]), NAMES_OF_FILES, max_size=1),
    st.lists(st.tuples(CHANGES, st.sets(NAMES_OF_FILES)), min_size=2, max_size=7),
)
def test_no_accepted_value_changes_because_of_another_key(
    environment: dict[str, str], steps: list[tuple[dict[str, Any], set[str]]]
) -> None:
    """Files can vanish, and dates can pass, after a value that needs them was accepted."""
    world.update("abc")
    with pytest.MonkeyPatch.context() as patch:
        for name, value in environment.items():
            patch.setenv(name, value)
        local = read_local_values(WorldSettings)
    resolution = resolve(WorldSettings, local, [])
    assignments: list[Assignment] = []
    for epoch, (changes, existing) in enumerate(steps, 1):
        world.clear()
        world.update(existing)
        assignments += push(epoch, changes, "world")
        before, resolution = resolution, resolve(WorldSettings, local, assignments, resolution)
        for key in ("file", "device", "tls.file", "tls.days", "volume"):
            old, new = _read(before, key), _read(resolution, key)
            assert new == old or new[0] > old[0], f"{key} after {changes}"
    world.update("abc")
    running, started = (resolve(WorldSettings, local, assignments, former) for former in (resolution, None))
    assert (running.settings, running.refused) == (started.settings, started.refused)


@pytest.mark.parametrize("place", range(3))
def test_an_unrelated_refusal_keeps_no_worker_on_old_values(place: int) -> None:
    pushes: list[dict[str, Any]] = [{"low": 20}, {"high": 30}]
    pushes.insert(place, {"time_zone": "Nowhere/Land"})
    resolution = build(assignment for epoch, values in enumerate(pushes, 1) for assignment in push(epoch, values))
    assert (resolution.settings.low, resolution.settings.high) == (20, 30)
    assert refused(resolution) == [(place + 1, "")]


def test_a_refused_value_that_was_replaced_is_not_reported() -> None:
    bad = push(1, {"vad_threshold": 7})
    resolution = build([*bad, *push(2, {"low": 20}), *push(3, {"low": 5})])
    assert (resolution.settings.low, refused(resolution)) == (5, [(1, "vad_threshold")])


def test_a_refusal_before_a_required_value_holds_nothing_back() -> None:
    class Required(Settings, service="stt-worker"):
        host: str
        port: int = 1

    pushes = [*push(1, {"port": "bad"}), *push(2, {"host": "a"}), *push(3, {"host": "b"})]
    resolution = resolve(Required, read_local_values(Required), pushes)
    assert (resolution.settings.model_dump(), refused(resolution)) == ({"host": "b", "port": 1}, [(1, "port")])


def test_pushes_after_a_bad_one_apply() -> None:
    bad = [*push(1, {"model": "large"}), *push(2, {"low": 20}), *push(3, {"time_zone": "Nowhere/Land"})]
    good = [
        change for epoch in range(4, 20) for change in push(epoch, {f"audio.{'gain' if epoch % 2 else 'rate'}": epoch})
    ]
    resolution = build([*bad, *good])
    assert refused(resolution) == [(2, ""), (3, "")]
    assert (resolution.settings.model, resolution.settings.audio.gain) == ("large", 19)


def test_a_push_that_the_class_does_not_use_is_not_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MODEL", "environment")
    resolution = build([*push(1, {"low": 20}), *push(2, {"model": "hidden"}), *push(3, {"unknown": 1})])
    assert refused(resolution) == [(1, "")]


def test_a_push_to_an_instance_can_be_the_newest_one() -> None:
    service = push(100, {"low": 5}, at=10)
    resolution = build([*service, *push(1, {"high": 2}, scope="stt-worker@pi-3", at=20)])
    assert (resolution.settings.low, resolution.settings.high) == (5, 9)


def test_an_error_of_a_nested_model_leaves_out_its_newest_value() -> None:
    pushes = [*push(1, {"audio.gain": 2}), *push(2, {"audio.rate": 90_000}), *push(3, {"model": "large"})]
    resolution = build(pushes)
    assert (resolution.settings.audio.gain, resolution.settings.audio.rate) == (2, 16_000)
    assert refused(resolution) == [(2, "audio.rate")]


def test_a_validator_can_raise_any_exception() -> None:
    first = push(1, {"time_zone": "Europe/Berlin"})
    pushes = [*first, *push(2, {"time_zone": "Nowhere/Land"}), *push(3, {"model": "large"})]
    for resolution in (build(pushes), build(pushes, build(first))):
        assert resolution.settings.time_zone == "Europe/Berlin"
        assert "ZoneInfoNotFoundError" in resolution.refused[0].message


def test_a_refused_value_is_tried_again_with_every_change() -> None:
    pushes = push(1, {"low": 20})
    first = build(pushes)
    assert refused(first) == [(1, "")]
    second = build([*pushes, *push(2, {"high": 30})], first)
    assert (second.settings.low, second.settings.high, second.refused) == (20, 30, ())


def test_a_required_value_that_was_unset_applies_until_it_is_set_again() -> None:
    class Required(Settings, service="stt-worker"):
        host: str
        port: int = 1

    local = read_local_values(Required)
    first = resolve(Required, local, push(1, {"host": "a"}))
    pushes = [*push(1, {"host": "a"}), *push(2, {}, unset=("host",)), *push(3, {"port": 2})]
    for resolution in (resolve(Required, local, pushes), resolve(Required, local, pushes, first)):
        assert resolution.settings.model_dump() == {"host": "a", "port": 2}
        assert refused(resolution) == [(2, "host")]


def test_hidden_and_unknown_keys_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AUDIO__RATE", "5")
    monkeypatch.setenv("MODEL", "environment")
    resolution = build(push(1, {"audio": {"rate": 7, "gain": 2}, "model": "fleet", "newer": 1}))
    assert (resolution.settings.audio, resolution.settings.model) == (Audio(gain=2, rate=5), "environment")
    assert (resolution.hidden, resolution.unknown) == (("audio.rate", "model"), ("newer",))


# Values of this process


class Cache(BaseSettings, env_prefix="CACHE_"):
    host: str = "localhost"
    port: int = 1


class WithCache(Settings, service="stt-worker", env_nested_delimiter="__"):
    cache: Cache = Field(default_factory=Cache)


def test_a_settings_class_in_another_one_keeps_its_own_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CACHE_HOST", "kitchen")
    monkeypatch.setenv("CACHE__PORT", "2")
    resolution = resolve(WithCache, read_local_values(WithCache), push(1, {"cache": {"host": "a", "port": 3}}))
    assert resolution.settings.cache == Cache(host="kitchen", port=2)
    assert resolution.hidden == ("cache.host", "cache.port")
    assert variables(WithCache, "cache.host") == ["CACHE__HOST", "CACHE_HOST"]


class WithFile(Settings, service="stt-worker"):
    certificate: FilePath
    model: str = "small"

    @model_validator(mode="after")
    def _check(self) -> "WithFile":
        if self.model == "forbidden":
            raise ValueError("forbidden")
        return self


def test_a_local_value_that_becomes_invalid_stays_and_stops_no_push(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "certificate"
    file.touch()
    monkeypatch.setenv("CERTIFICATE", str(file))
    local = read_local_values(WithFile)
    first = resolve(WithFile, local, [])
    file.unlink()
    second = resolve(WithFile, local, push(1, {"model": "large"}), first)
    assert second.settings == WithFile.model_construct(certificate=file, model="large")
    for invalid in (["not text"], "forbidden"):
        third = resolve(WithFile, local, [*push(1, {"model": "large"}), *push(2, {"model": invalid})], second)
        assert (third.settings.model, third.refused[0].epoch) == ("large", 2)


class OptionalFile(Settings, service="optional"):
    file: Annotated[str | None, AfterValidator(_check_exists)] = "a"
    volume: int = 1


def test_none_stays_in_use_until_it_is_set_again_also_if_it_is_not_valid_any_more() -> None:
    world.update("ab", [None])
    local, pushes = read_local_values(OptionalFile), push(1, {"file": None}, "optional")
    first = resolve(OptionalFile, local, pushes)
    world.remove(None)
    pushes += push(2, {"volume": 2}, "optional")
    second = resolve(OptionalFile, local, pushes, first)
    assert (second.settings.model_dump(), second.refused) == ({"file": None, "volume": 2}, ())
    third = resolve(OptionalFile, local, [*pushes, *push(3, {"file": "b"}, "optional")], second)
    assert third.settings.model_dump() == {"file": "b", "volume": 2}


def test_new_local_values_take_no_pushed_one_away(monkeypatch: pytest.MonkeyPatch) -> None:
    world.update("abc")
    pushes = push(1, {"file": "b", "tls.file": "b"}, "world")
    first = resolve(WorldSettings, read_local_values(WorldSettings), pushes)
    world.remove("b")
    monkeypatch.setenv("VOLUME", "2")
    second = resolve(WorldSettings, read_local_values(WorldSettings), pushes, first).settings
    assert (second.volume, second.file, second.tls.file) == (2, "b", "b")
    monkeypatch.setenv("VOLUME", "9")
    with pytest.raises(ValidationError, match="volume"):
        resolve(WorldSettings, read_local_values(WorldSettings), pushes, first)


def test_new_local_values_lead_to_the_same_settings_as_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    pushes = [*push(1, {"low": 12}), *push(2, {"top": 13}), *push(3, {"top": 4})]
    running = resolve(PortSettings, read_local_values(PortSettings), pushes)
    monkeypatch.setenv("HIGH", "20")
    local = read_local_values(PortSettings)
    running, started = (resolve(PortSettings, local, pushes, former) for former in (running, None))
    assert (running.settings, running.refused) == (started.settings, started.refused)


def test_a_push_does_not_cover_up_that_a_process_cannot_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAD_THRESHOLD", "loud")
    pushes = [assignment for epoch in range(1, 400) for assignment in push(epoch, {"model": str(epoch)})]
    with pytest.raises(ValidationError, match="vad_threshold"):
        build(pushes)


def test_a_class_without_a_place_for_the_fleet_cannot_join() -> None:
    class Closed(SttSettings):
        @classmethod
        def settings_customise_sources(  # type: ignore[override]
            cls, settings_cls: type[BaseSettings], **sources: PydanticBaseSettingsSource
        ) -> tuple[PydanticBaseSettingsSource, ...]:
            return (sources["env_settings"],)

    with pytest.raises(ConfigurationError, match="settings_customise_sources must also return FleetSettingsSource"):
        read_local_values(Closed)


# When nothing validates


class Counting(Settings, service="stt-worker"):
    validations: int = 0
    values: dict[str, int] = {}

    @model_validator(mode="after")
    def _check(self) -> "Counting":
        global count
        count += 1
        if any(value > 100 for value in self.values.values()):
            raise ValueError("too much")
        return self


count = 0


@pytest.mark.parametrize("is_start", [True, False])
def test_a_change_costs_a_limited_number_of_validations(is_start: bool) -> None:
    global count
    local = read_local_values(Counting)
    good = push(1, {"values.a": 5})
    previous = None if is_start else resolve(Counting, local, good)
    pushes = [assignment for epoch in range(2, 2500) for assignment in push(epoch, {f"values.k{epoch}": 101 + epoch})]
    count = 0
    resolution = resolve(Counting, local, [*good, *pushes], previous, lambda: good)
    assert resolution.settings.values == {"a": 5}
    assert len(resolution.refused) == 2498
    assert count <= 80


def test_many_pushes_after_a_bad_one_cost_few_validations() -> None:
    global count
    good = [assignment for epoch in range(2, 2500) for assignment in push(epoch, {"validations": epoch})]
    count = 0
    resolution = resolve(Counting, read_local_values(Counting), [*push(1, {"values.a": 101}), *good])
    assert (resolution.settings.validations, refused(resolution)) == (2499, [(1, "")])
    assert count <= 80


def test_many_invalid_values_of_one_field_do_not_hold_back_the_others() -> None:
    """A writer who may set only this field could otherwise stop all other writers."""
    wrong = [assignment for epoch in range(2, 30) for assignment in push(epoch, {"time_zone": f"Nowhere/{epoch}"})]
    pushes = [*push(1, {"time_zone": "Europe/Berlin"}), *wrong, *push(40, {"model": "large"})]
    for previous in (None, build(push(1, {"time_zone": "Europe/Berlin"}))):
        assert build(pushes, previous).settings.model == "large"


def test_a_wrong_clock_of_a_writer_does_not_decide_which_push_is_left_out() -> None:
    resolution = build([*push(1, {"low": 5}, at=1000), *push(2, {"high": 3}, at=0)])
    assert (resolution.settings.low, resolution.settings.high) == (5, 9)
    assert refused(resolution) == [(2, "")]


class Database(BaseModel):
    password: SecretStr
    pool: int = 5


class Server(BaseModel):
    host: str = Field("localhost", alias="hostName")


class AppSettings(Settings, service="app", env_nested_delimiter="__"):
    database: Database = Field(default_factory=Database)  # type: ignore[arg-type]
    servers: list[Server] = []
    headers: dict[str, str] = Field(default_factory=dict)
    host: str = "old"

    @model_validator(mode="after")
    def _derive(self) -> "AppSettings":
        self.__dict__["headers"] = self.headers or {"Host": self.host}
        return self


def build_app(values: dict[str, Any], previous: Resolution[AppSettings] | None = None) -> Resolution[AppSettings]:
    return resolve(AppSettings, read_local_values(AppSettings), push(1, values), previous)


def test_a_default_can_need_values_of_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DATABASE__PASSWORD", "sesame")
    assert build_app({"database.pool": 9}).settings.database.pool == 9


def test_objects_in_a_list_are_pushed_by_field_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DATABASE__PASSWORD", "sesame")
    assert build_app({"servers": [{"host": "a.example"}]}).settings.servers[0].host == "a.example"


def test_a_value_that_a_validator_derives_follows_a_push(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DATABASE__PASSWORD", "sesame")
    assert build_app({"host": "new"}, build_app({})).settings.headers == {"Host": "new"}


def test_damaged_last_known_good_values_are_ignored() -> None:
    assert decode_assignments(b"damaged") == decode_assignments(b"[1]") == decode_assignments(None) == ()


# The object


def test_fields_of_a_resolution_cannot_be_assigned() -> None:
    class WithState(SttSettings):
        _calls: int = 0

        @model_validator(mode="after")
        def _normalise(self) -> "WithState":
            self.model = self.model.lower()
            return self

    settings = resolve(WithState, read_local_values(WithState), push(1, {"model": "LARGE"})).settings
    assert type(settings) is WithState
    assert settings.model == "large"
    with pytest.raises(FrozenSettingsError, match="model cannot be assigned: only a push changes live settings"):
        settings.model = "x"
    with pytest.raises(FrozenSettingsError):
        del settings.model
    settings._calls += 1
    copy = settings.model_copy()
    copy.model = "mine"
    assert (settings.model, copy.model) == ("large", "mine")


def test_a_resolution_shows_no_secret() -> None:
    class Secretive(Settings, service="stt-worker"):
        key: SecretStr = SecretStr("")

    local = read_local_values(Secretive)
    assert "canary" not in repr(resolve(Secretive, local, push(1, {"key": "canary"})))


def test_a_generated_default_stays_the_same_with_every_push() -> None:
    class RunSettings(Settings, service="stt-worker"):
        run_id: str = Field(default_factory=lambda: uuid4().hex)
        retries: int = 1
        attempts: int = Field(default_factory=lambda values: values["retries"] + 1)

    local = read_local_values(RunSettings)
    first = resolve(RunSettings, local, [])
    second = resolve(RunSettings, local, push(1, {"retries": 5}), first)
    assert second.settings.run_id == first.settings.run_id
    assert second.settings.attempts == 6


class Renamed(Settings, service="stt-worker"):
    loudness: int = Field(default=1, le=9, validation_alias=AliasChoices("loudness", "volume"))


@pytest.mark.parametrize(
    ("pushes", "loudness", "refusals"),
    [
        (push(1, {"volume": 5}), 5, []),
        ([*push(1, {"volume": 5}), *push(2, {"loudness": 7})], 7, []),
        ([*push(1, {"loudness": 7}), *push(2, {"volume": 5})], 5, []),
        ([*push(1, {"volume": 5}), *push(2, {}, unset=("loudness",))], 1, []),
        ([*push(1, {"loudness": 7}), *push(2, {"volume": 99})], 7, [(2, "volume")]),
    ],
)
def test_the_old_and_the_new_name_of_a_setting_are_one_key(
    pushes: list[Assignment], loudness: int, refusals: list[tuple[int, str]]
) -> None:
    resolution = resolve(Renamed, read_local_values(Renamed), pushes)
    assert (resolution.settings.loudness, refused(resolution), resolution.unknown) == (loudness, refusals, ())


def test_an_overridden_value_is_reported_with_the_name_that_was_pushed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LOUDNESS", "3")
    resolution = resolve(Renamed, read_local_values(Renamed), push(1, {"volume": 5}))
    assert (resolution.settings.loudness, resolution.hidden) == (3, ("loudness", "volume"))

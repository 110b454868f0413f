"""Which setting an environment variable sets, and which one `explain` names."""

from operator import attrgetter
from pathlib import Path
from typing import Any

import pytest
from pydantic import AliasChoices, BaseModel, Field
from pydantic_settings import BaseSettings

from tars_settings import Settings, SettingsConfigDict, explain
from tars_settings.mask import MASK
from tars_settings.settings.fields import key_of_variable, variable_keys, variables
from tests.support.stored_fleets import StoredFleet


class Audio(BaseModel):
    gain: float = 1.0
    rate: int = 16_000
    fallback: "Audio | None" = None


class Redis(BaseSettings):
    model_config = SettingsConfigDict(env_prefix="REDIS_")
    host: str = ""


class Stt(Settings, service="stt-worker"):
    model_config = SettingsConfigDict(env_prefix="STT_", env_nested_delimiter="__")
    label: str = ""
    password: str = ""
    level: int = Field(default=0, validation_alias=AliasChoices("level", "old_level"))
    audio: Audio = Audio(rate=8000)
    spare: Audio | None = None
    limits: dict[str, dict[str, int]] = {}
    cache: Redis = Redis()


class Exact(Stt, case_sensitive=True):
    pass


class Flat(Stt, env_nested_delimiter=None):
    pass


@pytest.mark.parametrize(
    ("model", "variable", "key"),
    [
        (Stt, "STT_LABEL", "label"),
        (Stt, "stt_label", "label"),
        (Stt, "LABEL", ""),
        (Stt, "OLD_LEVEL", "level"),
        (Stt, "STT_AUDIO__GAIN", "audio.gain"),
        (Stt, "STT_AUDIO__FALLBACK__GAIN", "audio.fallback.gain"),
        (Stt, "STT_AUDIO__OTHER", ""),
        (Stt, "OTHER__GAIN", ""),
        (Stt, "STT_LIMITS__HALL__Day", "limits.hall.day"),
        (Stt, "REDIS_HOST", "cache.host"),
        (Exact, "STT_label", "label"),
        (Exact, "STT_LABEL", ""),
        (Exact, "STT_limits__Hall", "limits.Hall"),
        (Flat, "STT_AUDIO__GAIN", ""),
        (Flat, "REDIS_HOST", "cache.host"),
    ],
)
def test_a_variable_sets_the_key_that_pydantic_settings_reads_it_for(model: Any, variable: str, key: str) -> None:
    assert key_of_variable(model, variable_keys(model), variable) == key


def test_a_part_of_a_json_value_is_explained_by_the_variable_of_the_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STT_AUDIO", '{"gain": 2}')
    settings = Stt()
    assert str(explain(settings, "audio.gain").winner) == "environment: STT_AUDIO"
    assert [(it.source, it.value) for it in explain(settings, "audio.rate").origins] == [("default", 16_000)]
    assert explain(settings, "spare.gain").value is None


def test_the_last_dotenv_file_that_has_a_variable_is_named() -> None:
    Path("a.env").write_text("STT_LABEL=a\nLEVEL=1")
    Path("b.env").write_text("stt_label=b")
    settings = Stt(_env_file=["a.env", "b.env", "missing.env"])
    places = [explain(settings, key).winner.place for key in ("label", "level")]
    assert places == ["stt_label in b.env", "LEVEL in a.env"]


def test_a_secret_is_masked_in_other_local_values_but_not_in_pushed_ones(fleet: StoredFleet) -> None:
    fleet.push("stt-worker", {"label": "pushed sesame"})
    explanation = explain(Stt(password="sesame", label="local sesame"), "label")
    assert [it.value for it in (explanation, *explanation.origins)] == [*[f"local {MASK}"] * 2, "pushed sesame", ""]


def test_an_object_is_masked_if_a_secrets_directory_supplies_a_part_of_it() -> None:
    Path("secrets").mkdir()
    Path("secrets/stt_audio").write_text('{"rate": 4711}')
    Path("secrets/stt_label").write_text("sesame")
    settings = Stt(_secrets_dir="secrets", audio={"gain": 2}, label="public")
    assert (explain(settings, "audio").value, explain(settings, "label").value) == (MASK, "public")


def test_the_newest_push_to_a_part_explains_an_object(fleet: StoredFleet) -> None:
    fleet.push("stt-worker", {"audio.rate": 1})
    epoch = fleet.push("stt-worker", {"audio.gain": 2})
    fleet.push("stt-worker", {"label": "a"})
    winner = explain(Stt(), "audio").winner
    assert (winner.epoch, winner.value) == (epoch, {"rate": 1, "gain": 2})


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"populate_by_name": True},
        {"validate_by_name": True},
        {"env_prefix_target": "alias"},
        {"env_prefix_target": "all", "validate_by_name": True},
    ],
)
def test_a_field_has_the_variables_of_plain_settings_in_their_order(
    options: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    class Plain(BaseSettings, env_prefix="STT_", **options):
        label: str = ""
        level: str = Field(default="", validation_alias=AliasChoices("level", "old_level"))

    for name in ("LABEL", "STT_LABEL", "LEVEL", "STT_LEVEL", "OLD_LEVEL", "STT_OLD_LEVEL"):
        monkeypatch.setenv(name, name)
    for key in Plain.model_fields:
        read = []
        while name := getattr(Plain(), key):
            read.append(name)
            monkeypatch.delenv(name)
        assert variables(Plain, key) == read


@pytest.mark.parametrize("max_split", [None, 1, 2])
@pytest.mark.parametrize("key", ["db.size", "db.pool_size", "db.read.size", "db.read.pool_size"])
def test_a_nested_variable_is_listed_only_if_pydantic_settings_reads_it(monkeypatch, key, max_split) -> None:
    class Pool(BaseModel):
        size: int = 0
        pool_size: int = 0

    class Db(Pool):
        read: Pool = Pool()

    class Plain(BaseSettings, env_nested_delimiter="_", env_nested_max_split=max_split):
        db: Db = Db()

    variable = key.replace(".", "_").upper()
    monkeypatch.setenv(variable, "5")
    is_read = attrgetter(key)(Plain()) == 5
    assert variables(Plain, key) == ([variable] if is_read else [])

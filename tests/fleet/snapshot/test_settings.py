"""Which settings a listing contains, and how it describes them."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from pydantic import Field

import tars_settings
from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person, TtsSettings
from tests.support.waiting import wait_for_worker

pytestmark = pytest.mark.in_memory

Join = Callable[..., Any]


def test_the_list_has_what_the_author_of_the_class_wrote(ann: Person, join: Join) -> None:
    class CloudSettings(Settings, service="cloud"):
        region: str = Field(
            default="eu",
            pattern="[a-z]{2}",
            description="Where it runs.",
            examples=["eu", "us"],
            json_schema_extra={"help": "Far regions are slow."},
        )

    join("kitchen", CloudSettings), join("kitchen", TtsSettings)
    (setting,) = ann.read("list", "cloud")
    assert (setting["help"], setting["examples"], setting["pattern"]) == (
        "Far regions are slow.",
        ["eu", "us"],
        "[a-z]{2}",
    )
    assert "string matching [a-z]{2}  default  Where it runs. Far regions are slow. Examples: eu, us" in ann.type(
        "list", "cloud", "slow"
    )
    services = {setting["key"]: setting["services"] for setting in ann.read("list", "_all")}
    assert services == {"region": ["cloud"], "voice": ["tts-worker"], "log_level": ["tts-worker"]}


def test_words_filter_the_list(ann: Person, join: Join) -> None:
    join("kitchen")
    assert [setting["key"] for setting in ann.read("list", "stt-worker", "Silence", "sentence")] == ["silence_s"]


def test_a_list_without_a_match_says_so(ann: Person, join: Join) -> None:
    join("kitchen")
    assert "No setting of stt-worker matches smpt." in ann.type("list", "stt-worker", "smpt")
    assert ann.read("list", "stt-worker", "smpt") == []


def test_advanced_settings_appear_on_request_or_when_they_are_set(ann: Person, join: Join) -> None:
    join("kitchen")

    def is_listed(*options: str) -> bool:
        return "chunk_bytes" in [setting["key"] for setting in ann.read("list", "stt-worker", *options)]

    assert not is_listed()
    assert is_listed("--all")
    assert is_listed("chunk")
    ann.type("push", "stt-worker", "chunk_bytes=1024")
    assert is_listed()


def test_settings_have_types_while_all_workers_are_offline(ann: Person, join: Join) -> None:
    join("kitchen").close()
    ann.type("push", "stt-worker", "api_key=sesame", "log_level=DEBUG")
    assert ann.read("list", "stt-worker", "backend")[0]["value"] == "**********"
    assert ann.read("get", "stt-worker", "log_level") == "DEBUG"


def test_a_limit_is_written_as_it_is_checked(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    class PoolSettings(Settings, service="pool"):
        size: int = Field(default=1, gt=0, lt=9)
        retries: int = Field(default=1, ge=0, le=9)

    with tars_settings.join(PoolSettings):
        wait_for_worker(tars_fleet, "pool")
        text = Person("ann", tmp_path).type("list", "pool")
    assert "integer above 0 below 9" in text
    assert "integer from 0 to 9" in text

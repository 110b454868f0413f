"""The recipe for Docker Compose changes no value. tests/live/test_real_input.py runs it on a real robot's settings."""

import os
from itertools import product
from unittest.mock import patch

from pydantic import Field, create_model
from pydantic_settings import BaseSettings

from tars_settings import Settings
from tests.support.command_line import Person
from tests.support.compose_recipe import export_container

PARTS = ["", " ", "$", "$LANG", "${LANG}", "${NONE:-x}", "{", "'", '"', " #", "\n", "\r", "\\", "n", "\x1b", "é"]


def assert_survives(fleet, directory, plain_class, container):
    """The values that plain pydantic-settings reads in a container are those of a worker without its variables."""

    class Migrated(Settings, plain_class, service="stt"):
        model_config = plain_class.model_config

    with patch.dict(os.environ, container):
        before = plain_class().model_dump()
    options = export_container(container, directory)
    live = fleet.join(Migrated)
    Person("ann", directory).type("push", "stt", *options)
    assert live.current.model_dump() == before


def test_a_value_keeps_its_special_characters(tars_fleet, tmp_path):
    texts = {f"text_{number}": "".join(parts) for number, parts in enumerate(product(PARTS, repeat=2))}
    plain_class = create_model("Stt", __base__=BaseSettings, **dict.fromkeys(texts, (str, "default")))
    container = {name.upper(): text for name, text in texts.items()}
    assert_survives(tars_fleet, tmp_path, plain_class, {"LANG": "C.UTF-8"} | container)


def test_a_setting_gets_no_variable_that_its_class_ignores(tars_fleet, tmp_path):
    class Stt(BaseSettings, env_prefix="STT_", env_ignore_empty=True):
        rate: int = 100
        lang: str = "en"
        PATH: str = "/models"
        ftp_proxy: str = "none"
        base_url: str = "https://speech.example/v1"
        words: list[str] = ["tars"]
        TOPIC: str = Field(default="none", validation_alias="SPEECH_TOPIC")

    own = {"STT_RATE": "7", "STT_BASE_URL": "", "STT_WORDS": "", "SPEECH_TOPIC": "stt"}
    assert_survives(tars_fleet, tmp_path, Stt, own | {"LANG": "C.UTF-8", "ftp_proxy": "squid", "TOPIC": "llm"})


def test_a_key_that_is_skipped_in_a_shared_file_gets_a_hint(tars_fleet, tmp_path):
    class Stt(Settings, service="stt", env_prefix="STT_"):
        rate: int = 100
        lang: str = "en"

    live = tars_fleet.join(Stt)
    (tmp_path / ".env").write_text("rate=3\nSTT_LANG=de\nOTHER=1\n")
    output = Person("ann", tmp_path).type("push", "stt", "--file", tmp_path / ".env")
    assert "write STT_RATE" in output
    assert (live.current.rate, live.current.lang) == (100, "de")

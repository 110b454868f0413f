"""Where a value comes from, and what it hides."""

from pathlib import Path

import pytest
from pydantic import BaseModel, SecretStr

from tars_settings import Settings, SettingsConfigDict, explain
from tars_settings.mask import MASK
from tests.support.stored_fleets import StoredFleet


class Login(BaseModel):
    user: str = "root"
    password: SecretStr = SecretStr("canary")


class SttSettings(Settings, service="stt-worker"):
    model_config = SettingsConfigDict(env_prefix="STT_", env_nested_delimiter="__")
    vad_threshold: float = 0.5
    login: Login = Login(user="ann")


class WithFiles(SttSettings):
    model_config = SettingsConfigDict(env_file=".env", secrets_dir="secrets")


def test_a_dotenv_file_can_have_another_encoding(tmp_path: Path) -> None:
    class LatinSettings(SttSettings):
        model_config = SettingsConfigDict(env_file=".env", env_file_encoding="latin-1")

    (tmp_path / ".env").write_text("STT_LOGIN__USER=Zoë", "latin-1")
    assert str(explain(LatinSettings(), "login.user").winner) == "dotenv file: STT_LOGIN__USER in .env"


def test_all_sources_are_named_the_strongest_first(
    fleet: StoredFleet, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets" / "stt_vad_threshold").write_text("0.7")
    (tmp_path / ".env").write_text("STT_VAD_THRESHOLD=0.8")
    monkeypatch.setenv("stt_VAD_threshold", "0.9")
    fleet.push("_all", {"vad_threshold": 0.2})
    fleet.push("stt-worker", {"vad_threshold": 0.3}, reason="noisy\nkitchen")
    explanation = explain(WithFiles(vad_threshold=1), "vad_threshold")
    assert str(explanation).splitlines() == [
        "vad_threshold = 1.0",
        "  from argument",
        "  overrides '0.9' from environment: stt_VAD_threshold",
        "  overrides '0.8' from dotenv file: STT_VAD_THRESHOLD in .env",
        "  overrides '**********' from secrets directory: secrets/stt_vad_threshold",
        "  overrides 0.3 from fleet, revision 1 of stt-worker by ann (ops-1), 2026-01-02 03:04 UTC: noisy kitchen",
        "  overrides 0.2 from fleet, revision 1 of _all by ann (ops-1), 2026-01-02 03:04 UTC",
        "  overrides 0.5 from default",
    ]
    push = explanation.hidden[3]
    assert (push.source, push.place, push.epoch, push.writer, push.by) == ("fleet", "stt-worker", 1, "ops-1", "ann")


def test_a_nested_value_has_a_source_of_its_own(fleet: StoredFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STT_LOGIN__USER", "environment")
    fleet.push("stt-worker", {"login": {"password": "canary"}})
    settings = SttSettings()
    assert str(explain(settings, "login.user").winner) == "environment: STT_LOGIN__USER"
    assert str(explain(settings, "login.user").hidden[0]) == "default"
    assert str(explain(settings, "login.password").winner).startswith("fleet, revision 1 of stt-worker")


def test_secrets_are_masked(fleet: StoredFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STT_LOGIN__PASSWORD", "canary")
    fleet.push("stt-worker", {"login.password": "canary"})
    settings = SttSettings()
    for key in ("login", "login.password"):
        assert "canary" not in f"{explain(settings, key)} {explain(settings, key)!r}"
    assert explain(settings, "login.user").value == "root"


def test_the_sources_of_a_copy_are_not_known() -> None:
    explanation = explain(SttSettings().model_copy(), "vad_threshold")
    assert (explanation.value, explanation.winner, explanation.hidden) == (0.5, None, ())
    assert "this object is a copy" in str(explanation)


def test_a_key_that_the_class_does_not_have_is_an_error() -> None:
    with pytest.raises(KeyError, match="SttSettings has no setting 'threshold'"):
        explain(SttSettings(), "threshold")


def test_a_query_of_all_values_masks_a_dict_with_an_entry_from_an_overridden_secret_file(tars_fleet, tmp_path) -> None:
    class Shop(Settings, service="shop", secrets_dir=tmp_path):
        partners: dict[str, str] = {}

    (tmp_path / "partners").write_text('{"bank": "hunter-two"}')
    live = tars_fleet.join(Shop(partners={"post": "open"}))
    assert live.current.partners == {"bank": "hunter-two", "post": "open"}
    (setting,) = tars_fleet.ask(tars_fleet.workers())["shop@test"].settings
    assert (setting.value, setting.source, setting.hides) == (MASK, "argument", ())

"""A worker acknowledges a push only if the application has it."""

import secrets
from functools import cached_property

import pytest
from pydantic import BaseModel, Field, PrivateAttr, model_validator

from tars_settings import Settings, join
from tars_settings.live.binding import in_place
from tars_settings.testing import override


class CachedSettings(Settings, service="app"):
    host: str = "a"
    rate: int = 1

    @cached_property
    def url(self):
        return f"http://{self.host}"


def test_every_push_applies_although_the_application_reads_a_cached_property(tars_fleet):
    with join(CachedSettings) as live:
        for host in "bcd":
            assert live.current.url != f"http://{host}"
            assert tars_fleet.push("app", {"host": host}).applied == ("app@test",)
            assert (live.current.host, live.current.url) == (host, f"http://{host}")


@pytest.mark.provokes_defects
@pytest.mark.parametrize("step", [(in_place, "resolve"), (in_place, "_apply_changes")], ids=["build", "apply"])
@pytest.mark.parametrize("change", [{"values": {"rate": 3}}, {"unset": ["rate"]}])
def test_a_failure_before_the_swap_is_reported_as_a_rejection(tars_fleet, monkeypatch, step, change):
    settings = CachedSettings()
    with join(settings) as live:
        tars_fleet.push("app", {"rate": 2})
        with monkeypatch.context() as patch:
            patch.setattr(*step, lambda *args, **kwargs: 1 / 0)
            result = tars_fleet.push("app", **change, force=True)
        assert (settings.rate, live.current.rate) == (2, 2)
        assert (result.applied, result.is_ok) == ((), False)
        assert "ZeroDivisionError" in result.refused[0].message
        assert tars_fleet.push("app", {"host": "b"}).is_ok
        assert (settings.host, settings.rate) == ("b", 3 if "values" in change else 1)


class Auth(BaseModel):
    key: str = Field(default_factory=secrets.token_hex)
    lifetime: int = 60


class SigningSettings(Settings, service="app"):
    rate: int = 1
    from_factory: str = Field(default_factory=secrets.token_hex)
    from_validator: str = ""
    auth: Auth = Field(default_factory=Auth)
    _salt: str = PrivateAttr(default_factory=secrets.token_hex)

    @model_validator(mode="after")
    def _generate(self):
        if self.rate < 0:
            raise ValueError("negative rate")
        if not self.from_validator:
            self.from_validator = secrets.token_hex()
        return self

    def keys(self):
        return self.from_factory, self.from_validator, self.auth.key, self._salt


@pytest.mark.parametrize("make", [SigningSettings, lambda: SigningSettings().model_copy()])
def test_generated_secrets_survive_join_and_pushes_of_other_settings(tars_fleet, make):
    settings = make()
    keys = settings.keys()
    with join(settings) as live:
        assert settings.keys() == live.current.keys() == keys
        tars_fleet.push("app", {"rate": 2, "auth.lifetime": 9})
        assert (settings.rate, settings.auth.lifetime) == (2, 9)
        assert settings.keys() == live.current.keys() == keys


def test_a_generated_secret_returns_after_a_rollback_and_after_an_override(tars_fleet):
    settings = SigningSettings()
    keys = settings.keys()
    with join(settings):
        tars_fleet.push("app", {"from_factory": "a", "from_validator": "b", "auth.key": "c"})
        assert settings.keys()[:3] == ("a", "b", "c")
        tars_fleet.roll_back("app")
        assert settings.keys() == keys
        with override(SigningSettings, from_factory="test"):
            assert settings.from_factory == "test"
        assert settings.keys() == keys

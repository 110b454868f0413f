"""An optional secret is shown as null only if that is its default."""

from operator import attrgetter

import pytest
from pydantic import BaseModel, Field, SecretStr

from tars_settings import Settings
from tars_settings.mask import MASK
from tests.support.command_line import Person


class Db(BaseModel):
    login: SecretStr | None = None


class Login(BaseModel):
    user: str = "ann"
    pin: SecretStr = SecretStr("")


class App(Settings, service="app"):
    absent: SecretStr | None = None
    password: str | None = None
    literal: SecretStr | None = SecretStr("sesame")
    computed: SecretStr | None = Field(default_factory=lambda: SecretStr("sesame"))
    flagged: int | None = Field(1234, json_schema_extra={"secret": True})
    api_key: str | None = Field(default_factory=lambda: "sesame")
    open: Db = Db()
    locked: Db = Db(login="sesame")
    login: bool | Login = False


@pytest.mark.parametrize(
    "key", ["absent", "password", "literal", "computed", "flagged", "api_key", "open.login", "locked.login"]
)
def test_get_succeeds_only_if_the_worker_holds_none(tars_fleet, tmp_path, key):
    is_none = attrgetter(key)(tars_fleet.join(App).current) is None
    ann = Person("ann", tmp_path)
    assert ann.read("get", "app", key, exit_code=0 if is_none else 5) is None
    assert (MASK not in ann.type("list", "app", key)) == is_none


def test_a_plain_default_that_is_withheld_gives_the_model_no_fields(tars_fleet, tmp_path):
    assert tars_fleet.join(App).current.login is False
    assert Person("ann", tmp_path).read("get", "app", "login.user", exit_code=5) is None

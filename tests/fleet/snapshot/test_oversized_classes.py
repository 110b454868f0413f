"""A secret stays masked if its class exceeds a limit on schemas, although another class declares it as plain text."""

from random import Random

import pytest
from pydantic import BaseModel, SecretStr, create_model

from tars_settings import Settings
from tars_settings.limits import MAX_SETTINGS


class Login(BaseModel):
    phrase: SecretStr = SecretStr("")


class PlainLogin(BaseModel):
    phrase: str = ""


class Plain(Settings, service="api"):
    dsn: str = ""
    login: PlainLogin = PlainLogin()
    greeting: str = ""


def too_many_bytes():
    return {f"k{Random(number).getrandbits(480):x}": (int, 1) for number in range(1500)}


def too_many_settings():
    part = create_model("Part", **{f"k{number}": (int, 1) for number in range(100)})
    return {f"p{number}": (part, part()) for number in range(MAX_SETTINGS // 100)}


@pytest.mark.parametrize("padding", [too_many_bytes, too_many_settings])
def test_commands_learn_the_secrets_of_an_oversized_class(tars_fleet, padding):
    secrets = {"dsn": (SecretStr, SecretStr("")), "login": (Login, Login())}
    live = tars_fleet.join(
        create_model("Huge", __base__=Settings, __cls_kwargs__={"service": "api"}, **padding(), **secrets)
    )
    tars_fleet.join(Plain)
    values = {"dsn": "sesame", "login.phrase": "abracadabra", "greeting": "hello"}
    assert tars_fleet.snapshot().mask("api", values) == dict.fromkeys(values, "**********") | {"greeting": "hello"}

    tars_fleet.push("api", {"dsn": "sesame"}, force=True)
    assert live.current.dsn.get_secret_value() == "sesame"
    assert tars_fleet.snapshot().pushes.secret_keys("api") == {"dsn"}

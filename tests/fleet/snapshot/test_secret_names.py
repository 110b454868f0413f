"""Which settings the CLI and the web UI treat as secret."""

from typing import Annotated, Literal
from uuid import UUID

import pytest
from pydantic import Field, HttpUrl, Secret, create_model

from tars_settings import Settings, join
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.mask import MASK
from tests.support.waiting import wait_until


class AppSettings(Settings, service="app"):
    banner: str = "hello"
    url: str = "mqtt://host"
    dsn: str = "postgres://ann:sesame@db"
    token: str | None = None
    api_keys: list[str] = []
    token_limit: int = 5
    pgpassword: str = ""
    forgotpassword_url: str = ""
    onepassword_vault: str = ""


@pytest.mark.parametrize(
    ("pushed", "key", "is_secret"),
    [
        ({}, "url", False),
        ({}, "dsn", True),
        ({}, "token", True),
        ({}, "api_keys", True),
        ({}, "token_limit", False),
        ({"pgpassword": "sesame"}, "pgpassword", True),
        ({"forgotpassword_url": "/help"}, "forgotpassword_url", False),
        ({"onepassword_vault": "prod"}, "onepassword_vault", False),
        ({"url": "mqtt://ann:sesame@host"}, "url", True),
        ({"dsn": "postgres://db"}, "dsn", False),
        ({"banner": f"{MASK} SALE {MASK}"}, "banner", False),
    ],
)
def test_a_setting_is_secret_if_its_name_or_a_password_masks_it(tars_fleet, pushed, key, is_secret):
    with join(AppSettings):
        wait_until(lambda: tars_fleet.settings("app"))
        if pushed:
            tars_fleet.push("app", pushed)
        (setting,) = masked_settings(tars_fleet.snapshot("app"), "app", key)
    assert setting.info.secret is is_secret
    assert "sesame" not in str(setting.value)


PublicText = Annotated[str, Field(json_schema_extra={"secret": False})]


@pytest.mark.parametrize(
    ("types", "value", "is_shown"),
    [
        ([int], 4321, True),
        ([int, float | None], 4321, True),
        ([bool], True, True),
        ([Literal["few", "many"]], "many", True),
        ([PublicText], "end", True),
        ([str], "sesame", False),
        ([Secret[int]], 4321, False),
        ([UUID], str(UUID(int=7)), False),
        ([HttpUrl], "https://example.com/sesame", False),
        ([PublicText, str], "sesame", False),
        ([int, str], "4321", False),
    ],
)
def test_an_alias_masks_only_what_any_class_may_use_as_a_credential(tars_fleet, types, value, is_shown):
    for number, type_ in enumerate(types):
        field = Field(None, alias="LLM_MAX_TOKENS", validate_default=False)
        tars_fleet.join(create_model("App", __base__=AppSettings, limit=(type_, field)), instance=f"pi-{number}")
    tars_fleet.push("app", {"limit": value})
    (setting,) = masked_settings(tars_fleet.snapshot("app"), "app", "limit")
    assert setting.value == (value if is_shown else MASK)

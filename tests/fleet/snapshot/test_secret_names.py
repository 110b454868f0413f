"""Which settings the CLI and the web UI treat as secret."""

import pytest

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


@pytest.mark.parametrize(
    ("pushed", "key", "is_secret"),
    [
        ({}, "url", False),
        ({}, "dsn", True),
        ({}, "token", True),
        ({}, "api_keys", True),
        ({}, "token_limit", False),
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

"""`get` exits with 5 unless a script can use what it prints."""

import pytest
from pydantic import BaseModel, Field, SecretStr

from tars_settings import Settings, SettingsConfigDict
from tars_settings.mask import MASK
from tests.support.command_line import Person


class Db(BaseModel):
    host: str = "db"
    password: str = ""


class App(Settings, service="app"):
    api_key: SecretStr = SecretStr("")
    url: str = "redis://ann:sesame@db"
    banner: str = ""
    rate: int = 1
    db: Db = Db()
    quotas: dict[str, int] = Field(default_factory=lambda: {"a": 1})


@pytest.fixture
def ann(tars_fleet, tmp_path):
    tars_fleet.join(App, instance="kitchen")
    return Person("ann", tmp_path)


@pytest.mark.parametrize("options", [[], ["--json"]])
@pytest.mark.parametrize("key", ["api_key", "url", "db"])
def test_a_script_that_would_get_a_mask_is_told_of_reveal(tars_fleet, ann, key, options):
    tars_fleet.push("app", {"api_key": "hush", "url": "redis://ann:hush@db", "db.password": "hush"})
    output = ann.type("get", "app", key, *options, exit_code=5)
    assert "--reveal" in output
    assert "hush" not in output
    assert "hush" in ann.type("get", "app", key, "--reveal", *options)


def test_reveal_fails_for_a_default_that_workers_have_masked(ann):
    assert "workers never reveal a default" in ann.type("get", "app", "url", "--reveal", exit_code=5)


def test_pushed_asterisks_are_no_mask(tars_fleet, ann):
    tars_fleet.push("app", {"banner": f"{MASK} Welcome"})
    assert ann.read("get", "app", "banner") == f"{MASK} Welcome"


def test_only_the_pushed_entries_of_a_computed_dict_are_known(tars_fleet, ann):
    tars_fleet.push("app", {"quotas.b": 2})
    assert ann.read("get", "app", "quotas", exit_code=5) == {"b": 2}
    assert ann.read("get", "app", "quotas.b") == 2
    assert ann.read("get", "app@kitchen", "quotas") == {"a": 1, "b": 2}


def test_the_local_value_of_a_worker_that_answers_no_queries_is_unknown(tars_fleet, tmp_path, monkeypatch):
    class Quiet(App, service="app"):
        model_config = SettingsConfigDict(answers=False)

    monkeypatch.setenv("RATE", "9")
    assert tars_fleet.join(Quiet, instance="hall").current.rate == 9
    ann = Person("ann", tmp_path)
    assert "rate is set locally" in ann.type("get", "app@hall", "rate", exit_code=5)
    assert ann.read("get", "app@hall", "db.host") == "db"

"""A worker masks the secrets of all joined classes in its log and status, also if a text has only a part of one."""

from contextlib import nullcontext
from urllib.parse import quote, quote_plus, urlsplit

import pytest
from pydantic import BaseModel, PostgresDsn, SecretStr, field_validator

from tars_settings import PushError, Settings
from tars_settings.mask import MASK
from tests.support.waiting import wait_until

TOKEN = "Invented0Token1For2This3Test"
WEBHOOK = f"https://hooks.chat.invalid/services/{TOKEN}"


class Replica(BaseModel):
    url: str


class Mail(Settings, service="mail"):
    password: SecretStr = SecretStr("open sesame/+")
    longer: SecretStr = SecretStr("pepper-and-salt")
    database: PostgresDsn = PostgresDsn("postgresql://ann:db%2Fword@db/mail")
    replicas: list[Replica] = [Replica(url="redis://:replica-word@one")]
    alerts: str = WEBHOOK
    headers: str = "Authorization=Bearer header-word"


class App(Settings, service="app"):
    pin: SecretStr = SecretStr("pepper")
    url: str = "redis://ann:first-word@db"
    greeting: str = ""

    @field_validator("greeting")
    @classmethod
    def log_in(cls, greeting):
        if greeting.startswith("bad"):
            raise ValueError(f"{greeting} failed with open sesame/+")
        return greeting


@pytest.fixture
def live(tars_fleet):
    tars_fleet.join(Mail)
    return tars_fleet.join(App)


@pytest.mark.parametrize(
    "secret",
    [
        "open sesame/+",
        quote("open sesame/+"),
        quote("open sesame/+", safe=""),
        quote_plus("open sesame/+"),
        "pepper-and-salt",
        "db/word",
        "replica-word",
        "header-word",
        TOKEN,
    ],
)
def test_a_problem_shows_no_secret_of_another_class(live, secret):
    live.set_problem("login", f"refused {secret} twice")
    wait_until(lambda: live.status.problems)
    assert live.status.problems == (f"login: refused {MASK} twice",)


def test_a_callbacks_error_shows_no_replaced_password_of_a_url(tars_fleet, live, caplog):
    def reconnect(change):
        raise OSError("refused " + change.old.url.split(":")[2].removesuffix("@db"))

    live.on_change(reconnect)
    tars_fleet.push("app", {"url": "redis://ann:second-word@db"})
    wait_until(lambda: live.status.problems and "OSError" in caplog.text)
    assert "first-word" not in caplog.text + str(live.status.problems)


def test_a_rejection_shows_no_secret_of_another_class(tars_fleet, live, caplog):
    tars_fleet.push("app", {"greeting": "bad"}, force=True)
    assert [refusal.message for refusal in live.status.refused] == [f"bad failed with {MASK}"]
    assert "sesame" not in caplog.text


def test_a_pushed_guess_at_another_classs_secret_is_not_masked(tars_fleet, live):
    tars_fleet.push("app", {"greeting": "bad replica-word"}, force=True)
    assert live.status.refused[0].message.startswith("bad replica-word failed")


def test_a_subject_shows_no_token_of_a_webhook(live):
    live.set_problem(WEBHOOK, "is down")
    wait_until(lambda: live.status.problems)
    assert live.status.problems == (f"https://hooks.chat.invalid/services/{MASK}: is down",)


def test_a_rejection_shows_no_password_of_the_rejected_url(tars_fleet, caplog):
    class Shop(Settings, service="shop"):
        url: str = ""

        @field_validator("url")
        @classmethod
        def log_in(cls, url):
            if url:
                raise ValueError(f"cannot log in with {urlsplit(url).password}")
            return url

    live = tars_fleet.join(Shop)
    tars_fleet.push("shop", {"url": "redis://ann:wrong-word@db"}, force=True)
    assert [refusal.message for refusal in live.status.refused] == [f"cannot log in with {MASK}"]
    assert "wrong-word" not in caplog.text


@pytest.mark.parametrize(
    "values",
    [{"pin": "bad-word"}, {"api_key": "bad-word"}, {"pins": {"ann": "bad-word"}}, {"url": "redis://ann:bad-word@db"}],
    ids=["declared", "named", "entry", "URL"],
)
@pytest.mark.parametrize("is_forced", [True, False])
def test_a_problem_shows_no_rejected_secret(tars_fleet, values, is_forced):
    class Shop(Settings, service="shop"):
        pin: SecretStr = SecretStr("")
        api_key: str = ""
        pins: dict[str, SecretStr] = {}
        url: str = ""

        @field_validator("*")
        @classmethod
        def log_in(cls, value):
            if value:
                raise ValueError("cannot log in")
            return value

    live = tars_fleet.join(Shop)
    with nullcontext() if is_forced else pytest.raises(PushError, match="cannot log in"):
        tars_fleet.push("shop", values, force=is_forced)
    assert not any(vars(live.current)[key] for key in values)
    live.set_problem("login", "refused bad-word")
    wait_until(lambda: live.status.problems)
    assert live.status.problems == (f"login: refused {MASK}",)


def test_a_subject_shows_no_secret_and_still_clears_its_problem(live):
    subject = f"account {live.current.pin.get_secret_value()}"
    live.set_problem(subject, "is locked")
    live.set_problem("queue:high@host", "is full")
    assert live.status.problems == (f"account {MASK}: is locked", "queue:high@host: is full")
    live.set_problem(subject, None)
    assert live.status.problems == ("queue:high@host: is full",)

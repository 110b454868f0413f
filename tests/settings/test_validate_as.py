"""A secret is masked if the setting's type names it only inside pydantic's `ValidateAs`."""

from dataclasses import dataclass
from typing import Annotated

import pytest
from pydantic import BaseModel, SecretStr, ValidateAs, ValidationError, create_model, model_validator

from tars_settings import Settings, explain
from tars_settings.mask import MASK
from tests.support.command_line import Person
from tests.support.waiting import wait_until


class Account(BaseModel):
    host: str = "db"
    login: SecretStr

    @model_validator(mode="after")
    def log_in(self):
        if self.host == "nowhere":
            raise ValueError(f"{self.host} refused {self.login.get_secret_value()}")
        return self


@dataclass
class Connection:
    host: str
    login: str


class Client:
    def __init__(self, host, login):
        self.host, self.login = host, login


def built_as(class_):
    return Annotated[class_, ValidateAs(Account, lambda it: class_(it.host, it.login.get_secret_value()))]


def declare(annotation, default):
    class Base(Settings, service="app"):
        pass

    return create_model("App", __base__=Base, value=(annotation, default))


@pytest.fixture(params=[Client, Connection])
def annotation(request):
    return built_as(request.param)


@pytest.fixture(params=["field", "optional", "list", "dict"])
def shape(request, annotation):
    """A settings class, and a function that wraps an account as its value."""
    return {
        "field": (declare(annotation, {"login": "first"}), lambda account: account),
        "optional": (declare(annotation | None, None), lambda account: account),
        "list": (declare(list[annotation], []), lambda account: [account]),
        "dict": (declare(dict[str, annotation], {}), lambda account: {"main": account}),
    }[request.param]


def test_a_rejection_masks_only_the_secret_field(tars_fleet, shape, caplog):
    model, wrap = shape
    live = tars_fleet.join(model)
    tars_fleet.push("app", {"value": wrap({"host": "nowhere", "login": "sesame"})}, force=True)
    assert f"nowhere refused {MASK}" in live.status.refused[0].message
    assert "sesame" not in caplog.text


def test_an_error_at_startup_masks_a_local_secret(shape):
    model, wrap = shape
    with pytest.raises(ValidationError) as raised:
        model(value=wrap({"host": "nowhere", "login": "sesame"}))
    assert "sesame" not in str(raised.value.errors())


@pytest.mark.parametrize("is_pushed", [True, False])
def test_a_problem_masks_a_secret_in_use(tars_fleet, annotation, monkeypatch, is_pushed):
    if not is_pushed:
        monkeypatch.setenv("VALUE", '[{"login": "sesame"}]')
    live = tars_fleet.join(declare(list[annotation], []))
    if is_pushed:
        tars_fleet.push("app", {"value": [{"login": "sesame"}]})
    [client] = live.current.value
    live.set_problem("login", f"{client.host} refused {client.login}")
    wait_until(lambda: live.status.problems)
    assert live.status.problems == (f"login: db refused {MASK}",)


def test_a_worker_reveals_no_field_that_is_built_from_a_secret(tars_fleet, tmp_path):
    live = tars_fleet.join(declare(built_as(Connection) | None, None), instance="hall")
    tars_fleet.push("app", {"value": {"login": "sesame"}})
    assert live.current.value.login == "sesame"
    assert "sesame" not in str(explain(live.current, "value.login")) + str(explain(live.current, "value"))
    ann = Person("ann", tmp_path)
    assert "sesame" not in ann.type("list", "app@hall")
    assert ann.read("get", "app@hall", "value.host") == "db"


def test_a_string_that_is_built_from_a_secret_is_masked(tars_fleet):
    annotation = Annotated[str, ValidateAs(Account, lambda it: it.login.get_secret_value())]
    live = tars_fleet.join(declare(annotation | None, None))
    tars_fleet.push("app", {"value": {"login": "sesame"}})
    assert live.current.value == "sesame"
    assert "sesame" not in str(explain(live.current, "value"))


def test_a_secret_of_the_built_object_stays_masked(tars_fleet):
    @dataclass
    class Session:
        password: str

    live = tars_fleet.join(declare(Annotated[Session, ValidateAs(int, lambda it: Session(f"sesame-{it}"))], 1))
    live.set_problem("login", f"refused {live.current.value.password}")
    assert live.status.problems == (f"login: refused {MASK}",)

"""One table of mistaken pushes. The CLI, `Fleet` and the HTTP API must reach the same verdict on each."""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr, field_validator
from starlette.testclient import TestClient

from tars_settings import PushError, Settings, SettingsConfigDict
from tars_settings.ui import create_app
from tests.connection.sites import open_fleet

pytestmark = pytest.mark.in_memory


class Route(BaseModel):
    port: int = 80


class Old(Settings, service="app"):
    threshold: int = 20


class App(Settings, service="app"):
    gate: int = Field(20, validation_alias=AliasChoices("gate", "threshold"))
    model: str = "tiny"
    voice: str = "amy"
    password: SecretStr = SecretStr("")
    routes: list[Route] = []

    @field_validator("model", "voice")
    @classmethod
    def _require_installed(cls, name):
        if name == "missing":
            raise ValueError("not installed")
        return name


class Job(Settings, service="job"):
    bucket: str
    retries: int = 1


class Request(NamedTuple):
    scope: str = "app"
    values: Mapping[str, Any] = {}
    unset: Sequence[str] = ()
    expect_epoch: int | None = None


class Verdict(NamedTuple):
    is_ok: bool
    text: str
    """The error, or else the warnings."""


def through_the_cli(ann, request, *, strict):
    arguments = [f"{key}:={json.dumps(value)}" for key, value in request.values.items()]
    if request.expect_epoch is not None:
        arguments += ["--expect-revision", request.expect_epoch]
    if not strict:
        arguments.append("--no-strict")
    result = ann.run("unset" if request.unset else "push", request.scope, *request.unset, *arguments, "--json")
    assert result.exit_code in (0, 1), result.output
    return Verdict(result.exit_code == 0, result.stderr)


def through_python(ann, request, *, strict):
    options = {} if strict else {"strict": False}
    with open_fleet(ann) as fleet:
        try:
            result = fleet.push(**request._asdict(), **options)
        except PushError as error:
            return Verdict(False, str(error))
    return Verdict(result.is_ok, " ".join(result.warnings))


def through_http(ann, request, *, strict):
    options = {} if strict else {"strict": False}
    with open_fleet(ann) as fleet, TestClient(create_app(fleet, lambda _: "ann")) as client:
        response = client.post("/api/push", json=request._asdict() | options)
    answer = response.json()
    if response.is_error:
        return Verdict(False, answer["error"])
    return Verdict(answer["is_ok"], " ".join(answer["warnings"]))


WAYS_OUT = {
    through_the_cli: "add --no-strict",
    through_python: "set `strict` to false",
    through_http: "set `strict` to false",
}


@pytest.fixture(params=WAYS_OUT)
def send(request):
    return request.param


@pytest.fixture
def live(join):
    return join("kitchen", App, TARS_SETTINGS_GROUPS="edge")


def erase_a_secret(ann, join):
    ann.type("push", "app", "password=sesame")
    return Request(values={"password": ""})


def misspell_a_field(ann, join):
    return Request(values={"routes": [{"prot": 1}]})


def set_two_names(ann, join):
    join("hall", Old)
    return Request(values={"threshold": 30, "gate": 40})


def unset_an_old_name(ann, join):
    old = join("hall", Old)
    ann.type("push", "app", "threshold=30")
    old.close()
    ann.type("status", "app", "--forget")
    ann.type("push", "app", "gate=40")
    return Request(unset=["threshold"])


def unset_a_required_value(ann, join):
    ann.type("push", "job", "bucket=logs", "--force")
    join("cron", Job).close()
    return Request("job", unset=["bucket"])


def unset_a_value_that_only_an_offline_worker_needs(ann, join):
    request = unset_a_required_value(ann, join)
    join("desk", Job, BUCKET="local")
    return request


def end_an_override(ann, join):
    epoch = ann.read("push", "app", "model=base", "--for", "1h")["epoch"]
    return Request(values={"model": "small"}, expect_epoch=epoch)


def push_an_overridden_invalid_value(ann, join):
    ann.type("push", "app@edge", "model=base")
    return Request(values={"model": "missing"})


def push_to_all_with_a_per_service_key(ann, join):
    with open_fleet(ann) as fleet:
        ann.environment["TARS_SETTINGS_FLEET_KEY"] = fleet.worker_environment("app")["TARS_SETTINGS_FLEET_KEY"]
    return Request("_all", {"model": "base"})


LOSSES: dict[Callable[..., Request], str] = {
    erase_a_secret: "password of app holds a secret, and this push erases it.",
    misspell_a_field: "routes[0] of app has no field 'prot'",
    set_two_names: "are two names of one setting.",
    unset_an_old_name: "would lose the value of gate too.",
    unset_a_required_value: "bucket has no default",
    unset_a_value_that_only_an_offline_worker_needs: "that job@cron can start without it.",
    end_an_override: "model of app has a temporary value, and this push ends it.",
    push_an_overridden_invalid_value: "without its override, app@kitchen would reject model",
    push_to_all_with_a_per_service_key: "workers of other services are not checked.",
}


def last_epoch(ann, scope):
    with open_fleet(ann) as fleet:
        return fleet.last_epoch(scope)


@pytest.mark.parametrize("mistake", LOSSES)
def test_a_loss_is_refused_and_its_way_out_turns_it_into_a_warning(ann, join, live, send, mistake):
    request = mistake(ann, join)
    settings, epoch = live.current, last_epoch(ann, request.scope)

    refusal = send(ann, request, strict=True)
    assert not refusal.is_ok
    assert LOSSES[mistake] in refusal.text
    assert WAYS_OUT[send] in refusal.text
    assert (live.current, last_epoch(ann, request.scope)) == (settings, epoch)

    accepted = send(ann, request, strict=False)
    assert accepted.is_ok, accepted.text
    assert accepted.text.count(LOSSES[mistake]) == 1
    assert last_epoch(ann, request.scope) > epoch
    assert "sesame" not in refusal.text + accepted.text


@pytest.mark.parametrize(
    ("values", "error"),
    [({"voice": "missing"}, "not installed"), ({"gate": "wide"}, "gate"), ({"vioce": "bob"}, "vioce")],
    ids=["a validator", "a type", "a key"],
)
def test_the_way_out_still_validates(ann, live, send, values, error):
    ann.type("push", "app", "password=sesame")
    verdict = send(ann, Request(values={"password": "", **values}), strict=False)
    assert not verdict.is_ok
    assert error in verdict.text
    assert live.current.password.get_secret_value() == "sesame"


def test_the_way_out_does_not_remove_a_value_that_a_running_worker_requires(ann, join, send):
    ann.type("push", "job", "bucket=logs", "--force")
    join("cron", Job)
    verdict = send(ann, Request("job", unset=["bucket"]), strict=False)
    assert not verdict.is_ok
    assert "job@cron would reject" in verdict.text
    assert join("new", Job).current.bucket == "logs"


def push_a_new_name_beside_an_old_release(ann, join):
    join("hall", Old)
    return Request(values={"gate": 40})


ADVICE: dict[Callable[..., Request], str] = {
    push_a_new_name_beside_an_old_release: "gate is pushed as threshold",
}


@pytest.mark.parametrize("push", ADVICE)
@pytest.mark.usefixtures("live")
def test_advice_is_given_once_and_refuses_nothing(ann, join, send, push):
    verdict = send(ann, push(ann, join), strict=True)
    assert verdict.is_ok, verdict.text
    assert verdict.text.count(ADVICE[push]) == 1


def push_a_first_empty_secret(ann, join):
    return Request(values={"password": ""})


def give_two_names_one_value(ann, join):
    join("hall", Old)
    return Request(values={"threshold": 30, "gate": 30})


def make_an_override_permanent(ann, join):
    return end_an_override(ann, join)._replace(values={"model": "base"})


def end_an_override_by_hand(ann, join):
    return end_an_override(ann, join)._replace(expect_epoch=None)


def unset_a_required_value_that_another_scope_has(ann, join):
    ann.type("push", "_all", "bucket=shared", "--force")
    return unset_a_required_value(ann, join)


def unset_a_required_value_that_the_environment_has(ann, join):
    ann.type("push", "job", "bucket=logs", "--force")
    join("cron", Job, BUCKET="local")
    return Request("job", unset=["bucket"])


@pytest.mark.parametrize(
    "push",
    [
        push_a_first_empty_secret,
        give_two_names_one_value,
        make_an_override_permanent,
        end_an_override_by_hand,
        unset_a_required_value_that_another_scope_has,
        unset_a_required_value_that_the_environment_has,
    ],
)
@pytest.mark.usefixtures("live")
def test_a_similar_push_that_loses_nothing_passes(ann, join, send, push):
    verdict = send(ann, push(ann, join), strict=True)
    assert verdict.is_ok, verdict.text


def test_a_required_value_stays_if_its_worker_takes_no_queries(ann, join):
    class Deaf(Job, service="job"):
        model_config = SettingsConfigDict(answers=False)

    ann.type("push", "job", "bucket=logs", "--force")
    join("cron", Deaf)
    assert "bucket has no default" in ann.type("unset", "job", "bucket", exit_code=1)
    assert join("new", Job).current.bucket == "logs"


def test_a_required_value_stays_if_its_worker_does_not_respond(ann, join, monkeypatch):
    ann.type("push", "job", "bucket=logs", "--force")
    join("cron", Job)
    monkeypatch.setattr("tars_settings.fleet.push.preflight.exchange", lambda *_: {})
    assert "bucket has no default" in ann.type("unset", "job", "bucket", exit_code=1)
    assert join("new", Job).current.bucket == "logs"


def test_unset_all_deletes_a_stopped_service_with_its_required_values(ann, join):
    unset_a_required_value(ann, join)
    ann.type("unset", "job", "--all")
    with open_fleet(ann) as fleet:
        assert fleet.values("job") == {}


def test_unset_all_accepts_no_other_loss(ann, join, live):
    ann.type("push", "_all", "model=base")
    push_to_all_with_a_per_service_key(ann, join)
    assert "--no-strict" in ann.type("unset", "_all", "--all", exit_code=1)
    assert live.current.model == "base"

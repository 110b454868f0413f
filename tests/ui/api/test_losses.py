"""The HTTP API refuses a loss unless `strict` is false, and its preview has the cautions of the push."""

import pytest
from pydantic import SecretStr
from starlette.testclient import TestClient

from tars_settings import Settings
from tars_settings.ui import create_app


class App(Settings, service="app"):
    limit: int = 1
    token: SecretStr = SecretStr("")
    weights: dict[str, int] = {}


@pytest.fixture
def live(tars_fleet):
    live = tars_fleet.join(App, instance="kitchen")
    tars_fleet.push("app", {"token": "sesame", "weights": {"a": 1, "b": 2}})
    return live


@pytest.fixture(params=[True, False], ids=["reveals secrets", "hides secrets"])
def post(request, tars_fleet, live):
    app = create_app(tars_fleet, lambda _: "ann", reveal_secrets=request.param)
    yield lambda route, **body: TestClient(app).post(f"/api/{route}", json={"scope": "app", **body}).json()
    app.state.rollouts.close()


def warnings_of(preview):
    return [caveat["text"].removeprefix(": ") for caveat in preview["caveats"] if caveat["subject"] == "Warning"]


@pytest.mark.parametrize(
    ("route", "body"),
    [
        ("push", {"texts": {"token": ""}}),
        ("push", {"values": {"limit": 3}, "expect_epoch": None}),
        ("rollout", {"values": {"weights": {"a": 1}}, "canary": ["kitchen"]}),
    ],
    ids=["erased secret", "ended override", "entry that no canary removes"],
)
def test_a_loss_is_previewed_and_refused_until_it_is_accepted(tars_fleet, post, route, body):
    epoch = tars_fleet.push("app", {"limit": 2}, for_s=600).epoch
    if "expect_epoch" in body:
        body = body | {"expect_epoch": epoch}
    (warning,) = warnings_of(post("preview", **body))
    refusal = post(route, **body)
    assert refusal["is_loss"]
    assert warning in refusal["message"]
    assert ("strict" in refusal["error"], "strict" in refusal["message"]) == (True, False)
    assert (tars_fleet.last_epoch("app"), tars_fleet.last_epoch("app@kitchen")) == (epoch, 0)
    assert post("preview", **body, strict=False)["command"]["text"].endswith(" --no-strict")
    assert "error" not in post(route, **body, strict=False)


def test_an_accepted_loss_is_still_validated(live, post):
    assert post("push", values={"token": "", "limit": "many"}, strict=False)["can_force"]
    assert live.current.token.get_secret_value() == "sesame"


def test_the_preview_warns_of_a_running_rollout(post):
    post("rollout", values={"limit": 2}, canary=["kitchen"])
    (warning,) = warnings_of(post("preview", values={"limit": 3}))
    assert "rollout" in warning


def test_a_caution_does_not_confirm_a_guess_of_a_temporary_secret(tars_fleet, live):
    epoch = tars_fleet.push("app", {"token": "barley"}, for_s=600).epoch
    client = TestClient(create_app(tars_fleet, lambda _: "ann", reveal_secrets=False))
    bodies = [{"scope": "app", "values": {"token": guess}, "expect_epoch": epoch} for guess in ("barley", "millet")]
    right, wrong = (client.post("/api/preview", json=body).json() for body in bodies)
    assert right == wrong
    assert warnings_of(right)

"""Reading scopes, earlier pushes and the values that workers use."""

import pytest

from tars_settings import Fleet, PushError, Settings
from tars_settings.fleet.observer.observer import describe_clock_skew
from tars_settings.fleet.worker_values import ask_for_release
from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import ApiSettings, new_signer, other_host


class WebSettings(Settings, service="web", env_prefix="WEB_"):
    routes: dict[str, list[str | int]] = {}
    title: str = "default"


def test_scopes_are_read_in_their_order_of_precedence(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(ApiSettings, instance="attic", groups=["porto"])
    scopes = ["_all", "api", "api@porto", "api@attic"]
    for rate, scope in enumerate(scopes):
        tars_fleet.push(scope, {"rate": rate})
    tars_fleet.push("web", {"port": 1})
    tars_fleet.push("gone", unset=["port"])
    assert tars_fleet.services() == ["api", "web"]
    assert tars_fleet.scopes("api") == tars_fleet.sort_scopes(scopes[::-1], "api") == scopes
    assert [it.scope for it in tars_fleet.overrides("api")] == scopes[2:]
    assert [tars_fleet.inherited(scope) for scope in scopes] == [{}, {"rate": 0}, {"rate": 1}, {"rate": 2}]
    assert (tars_fleet.has_values("web"), tars_fleet.has_values("gone")) == (True, False)
    assert tars_fleet.find_keys("api", ["RATE", "other"]) == {"RATE": "rate", "other": "other"}
    with pytest.raises(PushError, match="'Api' is not a valid service"):
        tars_fleet.values("Api")


def test_a_push_can_be_followed_from_another_connection_with_the_same_key(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(ApiSettings, instance="attic")
    epochs = [tars_fleet.push("api", {key: 2}).epoch for key in ("rate", "burst")]
    with Fleet(tars_fleet.config) as again, other_host(tars_fleet, "bob", writer_key=new_signer()) as bob:
        for fleet in (tars_fleet, again):
            result = fleet.follow_push("api", epochs[1])
            assert result
            assert (result.epoch, result.applied, result.is_ok) == (epochs[1], ("api@attic",), True)
            assert fleet.follow_push("api", epochs[1] + 1) is None
        assert bob.follow_push("api", epochs[1]) is None


def test_readers_see_no_string_from_the_environment_of_a_worker(
    tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("WEB_ROUTES", '{"home": ["sesame", 80]}')
    tars_fleet.join(WebSettings, instance="attic")
    for fleet, text in [(tars_fleet.for_readers(), MASK), (tars_fleet, "sesame")]:
        values = {it.key: it.value for it in fleet.ask(fleet.workers())["web@attic"].settings}
        assert values == {"routes": {"home": [text, 80]}, "title": "default"}


def test_only_a_writer_can_ask_online_workers_for_their_local_values(
    tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("API_RATE", "7")
    tars_fleet.join(ApiSettings, instance="cellar").close()
    tars_fleet.join(ApiSettings, instance="attic")
    answers = ask_for_release(tars_fleet, tars_fleet.workers(), ["API_RATE"])
    assert {name: [it.key for it in answer.local or ()] for name, answer in answers.items()} == {"api@attic": ["rate"]}
    with other_host(tars_fleet, "reader", writer_key=None) as reader:
        assert ask_for_release(reader, reader.workers(), ["API_RATE"]) == {}


@pytest.mark.parametrize(
    ("hours", "message"),
    [
        ({"a": 0.01}, ""),
        ({"a": -1}, "the clocks of this host and of a differ by 60 minutes: correct them"),
        ({"a": 1, "b": 2}, "this host's clock differs by 60 minutes from those of most workers: correct it"),
        ({"a": 0, "b": -2}, "the clock of b is off by 120 minutes or more: correct it"),
        ({"c": 1, "b": 2, "a": 0}, "the clock of b, c is off by 60 minutes or more: correct it"),
        ({"c": -1, "b": -2, "a": 0}, "the clock of b, c is off by 60 minutes or more: correct it"),
    ],
)
def test_clock_skew_is_blamed_on_the_minority(hours: dict[str, float], message: str) -> None:
    assert describe_clock_skew({name: 3600 * skew for name, skew in hours.items()}) == message

"""What `override` changes besides the values that it names, and what it leaves to the test."""

from functools import cache
from types import MappingProxyType
from typing import Any
from unittest.mock import Mock
from uuid import uuid4

import pytest
from pydantic import BaseModel, Field, PrivateAttr

from tars_settings import Settings, fetch, join
from tars_settings.testing import InMemoryFleet, override


class Relay(BaseModel):
    address: str = Field(default="relay.internal", json_schema_extra={"local": True})
    port: int = 25
    login: str = Field(default="mailer", alias="userName")


class MailSettings(Settings, service="mailer"):
    domain: str = "example.org"
    spool: str = Field(default="spool", json_schema_extra={"local": True})
    relay: Relay = Relay(userName="shop")
    fallbacks: dict[str, Relay] = {}
    quotas: dict[str, int] = {"news": 10, "bills": 20}
    routes: dict[str, Any] = {"eu": {"weight": 1, "zones": ["west"]}}
    delays: dict[int, int] = {421: 60}
    _sender: str = PrivateAttr("")
    _client: object = PrivateAttr(None)
    _known_domains: set[str] = PrivateAttr(default_factory=set)
    _session: str = PrivateAttr(default_factory=lambda: uuid4().hex)

    def model_post_init(self, context: Any) -> None:
        self._sender = f"noreply@{self.domain}"
        self._client = Mock(domain=self.domain)
        self._known_domains = {self.domain}


def test_a_local_setting_is_overridden_in_every_object(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SPOOL", "real")
    settings = MailSettings()
    with join(MailSettings) as live:
        with override(MailSettings, spool="fake", relay__address="relay.test"):
            for each in (settings, live.current, MailSettings()):
                assert (each.spool, each.relay.address) == ("fake", "relay.test")
        for each in (settings, live.current, MailSettings()):
            assert (each.spool, each.relay.address) == ("real", "relay.internal")


def test_a_push_cannot_set_a_local_setting_during_an_override(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(MailSettings)
    with override(MailSettings, relay__address="relay.test"):
        tars_fleet.push("mailer", {"spool": "pushed", "domain": "pushed.test"}, force=True)
        assert (live.current.spool, live.current.domain) == ("spool", "pushed.test")


def test_a_derived_private_value_follows_nested_blocks() -> None:
    settings = fetch(MailSettings)
    with override(MailSettings, domain="outer.test"):
        with override(MailSettings, domain="inner.test"):
            assert settings._sender == "noreply@inner.test"
        assert settings._sender == "noreply@outer.test"
    assert settings._sender == "noreply@example.org"


def test_an_object_created_in_a_block_forgets_its_derived_value() -> None:
    get_settings = cache(lambda: fetch(MailSettings))
    with override(MailSettings, domain="mail.test"):
        assert get_settings()._sender == "noreply@mail.test"
    assert get_settings()._sender == "noreply@example.org"


@pytest.mark.parametrize(("name", "value"), [("_client", Mock()), ("_client", None), ("_sender", "ann@mail.test")])
def test_an_assigned_private_value_stays(name: str, value: object) -> None:
    settings = fetch(MailSettings)
    setattr(settings, name, value)
    with override(MailSettings, domain="mail.test"):
        assert getattr(settings, name) is value
    assert getattr(settings, name) is value


def test_private_objects_and_random_values_stay() -> None:
    settings = fetch(MailSettings)
    client, known_domains, session = settings._client, settings._known_domains, settings._session
    with override(MailSettings, domain="mail.test"):
        assert settings._client is client
        assert settings._known_domains is known_domains
        assert settings._session == session


class CacheSettings(Settings):
    is_enabled: bool = False
    _entries: dict[str, str] | None = PrivateAttr(None)

    def model_post_init(self, context: Any) -> None:
        self._entries = {} if self.is_enabled else None


@pytest.mark.parametrize("is_enabled", [False, True])
def test_a_private_object_is_neither_added_nor_removed(is_enabled: bool) -> None:
    settings = CacheSettings(is_enabled=is_enabled)
    entries = settings._entries
    with override(CacheSettings, is_enabled=not is_enabled):
        assert settings._entries is entries


def test_assignments_survive_a_handle_that_starts_in_the_block() -> None:
    settings, client = fetch(MailSettings), Mock()
    relay = settings.relay
    settings.domain, settings._client = "assigned.test", client
    with override(MailSettings, domain="mail.test"), join(settings):
        assert settings.domain == "mail.test"
    assert settings.domain == "assigned.test"
    assert settings._client is client
    assert settings.relay is relay


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"quotas": {"news": 1}}, {"news": 1, "bills": 20}),
        ({"quotas": {}}, {"news": 10, "bills": 20}),
        ({"quotas": {"news": 1}, "quotas.ads": 2}, {"news": 1, "bills": 20, "ads": 2}),
    ],
)
def test_a_dict_is_merged_into_the_default(values: dict[str, Any], expected: dict[str, int]) -> None:
    with override(MailSettings, values):
        assert MailSettings().quotas == expected


def test_a_dict_is_merged_into_the_environment_and_outer_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUOTAS", '{"alerts": 3}')
    with override(MailSettings, quotas={"news": 1}), override(MailSettings, quotas={"ads": 2}):
        assert MailSettings().quotas == {"alerts": 3, "news": 1, "ads": 2}


def test_a_dict_is_merged_at_every_depth() -> None:
    with override(MailSettings, routes={"eu": {"weight": 5}}, relay={"port": 587}, fallbacks={"eu": {"login": "ann"}}):
        settings = MailSettings()
        assert settings.routes == {"eu": {"weight": 5, "zones": ["west"]}}
        assert (settings.relay.port, settings.relay.login) == (587, "shop")
        assert settings.fallbacks["eu"].login == "ann"


def test_a_mapping_proxy_replaces_a_dict(tars_fleet: InMemoryFleet) -> None:
    settings, joined = fetch(MailSettings), fetch(MailSettings)
    proxies = {"quotas": MappingProxyType({}), "delays": MappingProxyType({450: 5})}
    with join(joined) as live, override(MailSettings, proxies):
        assert tars_fleet.push("mailer", {"domain": "pushed.test"}).is_ok
        for each in (settings, joined, live.current, MailSettings(), joined.model_copy(deep=True)):
            assert (each.quotas, each.delays) == ({}, {450: 5})
    assert settings.delays == {421: 60}


def test_a_nested_model_that_others_share_is_not_modified() -> None:
    relay = Relay(port=465)
    settings = MailSettings(relay=relay)
    copy = settings.model_copy()
    with override(MailSettings, relay__port=587):
        assert (settings.relay.port, relay.port, copy.relay.port) == (587, 465, 465)


def test_a_model_that_the_test_passes_is_used_itself() -> None:
    settings, relay = fetch(MailSettings), Relay(port=465)
    with override(MailSettings, relay=relay):
        assert settings.relay is relay

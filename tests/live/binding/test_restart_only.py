"""Classes whose settings need a restart unless they are marked as live."""

import json
import re
import threading
from dataclasses import dataclass
from decimal import Decimal

import pytest
from pydantic import BaseModel, Field, RootModel

from tars_settings import Settings, SettingsConfigDict, fetch, join
from tars_settings.schema.model import describe, parse_schema
from tars_settings.settings.schema_builder import encode_schema
from tests.support.command_line import Person

LIVE, RESTART = {"restart": False}, {"restart": True}


class Db(BaseModel):
    port: int = 5
    timeout: int = Field(default=1, json_schema_extra=LIVE)


class Limits(BaseModel):
    rate: int = 1
    pool: int = Field(default=2, json_schema_extra=RESTART)


@dataclass
class Point:
    x: int = 0


class Shop(Settings, service="shop", restart=True, extra="allow"):
    port: int = 80
    price: Decimal = Decimal(1)
    rate: int = Field(default=1, json_schema_extra=LIVE)
    db: Db = Db()
    spare: Db | None = None
    limits: Limits | None = Field(default=Limits(), json_schema_extra=LIVE)
    point: Point = Point()
    quotas: dict[str, int] = {"staff": 1}
    flags: dict[str, int] = Field(default={}, json_schema_extra=LIVE)
    shards: dict[str, Db] = {"a": Db()}
    tiers: dict[str, Limits] = Field(default={"a": Limits()}, json_schema_extra=LIVE)


def restart_only(model):
    return {info.key for info in describe(parse_schema(encode_schema(model))) if info.restart}


def test_a_push_reports_a_restart_unless_the_nearest_flag_says_live(tars_fleet):
    expected = {
        "port": ["port"],
        "rate": [],
        "db.port": ["db.port"],
        "db.timeout": [],
        "spare.timeout": ["spare"],
        "limits.rate": [],
        "limits.pool": ["limits.pool"],
        "point.x": ["point.x"],
        "quotas.night": ["quotas"],
        "flags.new": [],
        "shards.a.timeout": [],
        "shards.a.port": ["shards"],
        "tiers.a.rate": [],
        "tiers.a.pool": ["tiers"],
        "undeclared": ["undeclared"],
    }
    live = tars_fleet.join(fetch(Shop))
    reported = {key: [it.key for it in tars_fleet.push("shop", {key: 77}, force=True).restart] for key in expected}
    assert reported == expected
    assert set(live.status.restart) == {key for keys in expected.values() for key in keys}
    assert tars_fleet.join(fetch(Shop)).status.restart == ()


def test_the_schema_flags_each_setting_because_old_operators_know_no_other_flag():
    keys = {"port", "price", "db.port", "spare.port", "limits.pool", "point.x", "quotas", "shards"}
    assert restart_only(Shop) == keys
    assert json.loads(encode_schema(Shop))["properties"]["db"]["properties"]["port"]["restart"] is True
    assert len(parse_schema(encode_schema(Shop)).properties["price"].options) == 1


def test_the_option_is_inherited_and_can_be_changed():
    class Base(Settings):
        model_config = SettingsConfigDict(restart=True)
        port: int = 1

    class Child(Base, service="shop"):
        host: str = ""

    class Reviewed(Child, restart=False):
        pool: int = Field(default=1, json_schema_extra=RESTART)

    class Outer(Settings, service="shop"):
        inner: Base = Base()
        optional: Base | None = None
        marked: Base = Field(default=Base(), json_schema_extra=LIVE)
        rate: int = 1

    assert [restart_only(model) for model in (Base, Child, Reviewed)] == [{"port"}, {"port", "host"}, {"pool"}]
    assert restart_only(Outer) == {"inner.port", "optional.port"}


def test_the_option_must_be_a_bool():
    with pytest.raises(TypeError, match=r"invalid restart=\['port'\] for Wrong: expected True or False"):

        class Wrong(Settings, restart=["port"]):
            port: int = 1


def test_a_value_that_the_application_assigns_needs_no_restart(tars_fleet):
    live = tars_fleet.join(settings := fetch(Shop))
    settings.port = 81
    tars_fleet.push("shop", {"rate": 2})
    assert (live.current.port, live.status.restart) == (81, ())


def test_joining_the_same_object_again_is_not_a_restart(tars_fleet):
    tars_fleet.join(settings := fetch(Shop))
    tars_fleet.push("shop", {"port": 81})
    assert tars_fleet.join(settings).status.restart == ("port",)


def test_a_field_that_two_classes_share_is_reported_under_both_names(tars_fleet):
    class Cache(Settings, service="bot", env_prefix="CACHE_", restart=True):
        port: int = 1

    class Web(Settings, service="bot", env_prefix="WEB_"):
        port: int = 1

    with join(Cache), join(Web):
        assert not tars_fleet.push("bot", {"WEB_PORT": 2}).restart
        assert tars_fleet.push("bot", {"CACHE_PORT": 2}).restart
        assert tars_fleet.push("bot", {"port": 3}).restart


def test_a_class_that_joins_while_a_schema_is_being_built_still_shares_its_field(tars_fleet, monkeypatch):
    class Cache(Settings, service="bot", env_prefix="CACHE_"):
        port: int = 1

    class Web(Settings, service="bot", env_prefix="WEB_"):
        port: int = 1

    is_building, has_joined = threading.Event(), threading.Event()

    def encode_slowly(model, shared_fields):
        is_building.set()
        assert has_joined.wait(60)
        return encode_schema(model, shared_fields)

    monkeypatch.setattr("tars_settings.live.binding.binding.encode_schema", encode_slowly)
    with join(Cache) as cache:
        assert is_building.wait(60)
        with join(Web) as web:
            has_joined.set()
            tars_fleet.push("bot", {"CACHE_PORT": 2}, force=False)
            assert (cache.current.port, web.current.port) == (2, 1)


@pytest.mark.parametrize(("value", "needs_restart"), [("port=81", True), ("rate=2", False)])
def test_a_ttl_says_if_the_way_back_needs_a_restart_too(tars_fleet, tmp_path, value, needs_restart):
    tars_fleet.join(fetch(Shop))
    output = Person("ann", tmp_path).type("push", "shop", value, "--for", "2m")
    assert ("another restart to revert" in output) == needs_restart


def test_the_commands_show_what_needs_a_restart(tars_fleet, tmp_path):
    live, ann = tars_fleet.join(fetch(Shop), instance="hall", groups=["canary"]), Person("ann", tmp_path)
    rows = {line.split()[0]: line for line in ann.type("list", "shop").splitlines() if line}
    assert {key for key, line in rows.items() if "Needs a restart" in line} == restart_only(Shop)

    output = ann.type("push", "shop", "port=82", "--canary", "canary", exit_code=1)
    assert "can fully apply port without a restart, so a canary would not test it" in output
    tars_fleet.settle()
    assert (live.current.port, live.status.restart) == (80, ())

    assert "1 pending a restart" in ann.type("push", "shop", "port=81")
    assert re.search("shop@hall .*needs a restart to use port fully", ann.run("status", "shop").output)


def test_a_root_model_is_reported_like_the_value_that_it_wraps(tars_fleet):
    class Wrapped(Settings, service="wrapped", restart=True):
        shards: RootModel[dict[str, Db]] = RootModel[dict[str, Db]]({"a": Db()})

    live = tars_fleet.join(Wrapped)
    tars_fleet.push("wrapped", {"shards": {"a": {"timeout": 9}}})
    assert (live.current.shards.root["a"].timeout, live.status.restart) == (9, ())
    tars_fleet.push("wrapped", {"shards": {"a": {"port": 9}}})
    assert live.status.restart == ("shards",)

"""The default that operators derive from a schema is the value that the worker's own object holds."""

import dataclasses
from typing import Any, Literal

import pytest
from pydantic import BaseModel, Field, RootModel, SecretStr, create_model

from tars_settings import Settings
from tars_settings.protocol.merge import look_up, put
from tars_settings.schema.defaults import UNKNOWN_DEFAULT, Default, find_default
from tars_settings.schema.model import Schema, describe, parse_schema
from tars_settings.settings.schema_builder import encode_schema
from tars_settings.testing import InMemoryFleet


class Db(BaseModel):
    host: str = "localhost"
    port: int = 1


class Replica(Db):
    host: str = "replica"


class Login(Db):
    password: SecretStr = SecretStr("hush")


class Excluding(BaseModel):
    host: str = Field("localhost", exclude=True)
    port: int = 1


@dataclasses.dataclass
class Plain:
    host: str = "localhost"
    port: int = 1


class Tcp(BaseModel):
    kind: Literal["tcp"] = "tcp"
    host: str = "tcp.example"
    port: int = 1


class Tls(BaseModel):
    kind: Literal["tls"] = "tls"
    host: str = "tls.example"
    port: int = 2
    depth: int = 3


class Site(BaseModel):
    port: int = 1
    optional: Db | None = None
    built: Db = Field(default_factory=Db)
    computed: Db = Field(default_factory=lambda: Db(host="computed"))
    given: Db = Db(host="given")


def application(annotation: Any, default: Any) -> type[Settings]:
    return create_model("App", __base__=Settings, __cls_kwargs__={"service": "app"}, db=(annotation, default))


def schema_of(model: type[Settings]) -> Schema:
    return parse_schema(encode_schema(model))


SITE_COMPUTED = {"db.computed.host", "db.computed.port"}
ALL_OF_DB = {"db.host", "db.port"}
ALL_OF_UNION = {"db.kind", "db.host", "db.port", "db.depth"}
PORT = {"db.port": 5}


@pytest.mark.parametrize(
    ("annotation", "default", "push", "unknown_before", "unknown_after"),
    [
        (Db | None, None, PORT, set(), set()),
        (Db | None, Db(host="given"), {"db": None}, set(), set()),
        (Db | None, Field(default_factory=Db), PORT, set(), set()),
        (Db | str, "off", PORT, set(), set()),
        (Db, Field(default_factory=Db), PORT, set(), set()),
        (Db, Field(default_factory=Replica), PORT, ALL_OF_DB, ALL_OF_DB),
        (Db, Field(default_factory=lambda: Db(host="computed")), PORT, ALL_OF_DB, ALL_OF_DB),
        (Db, Db(host="given"), {"db": {"port": 5}}, set(), set()),
        (Excluding, Excluding(host="given"), PORT, {"db.host"}, {"db.host"}),
        (Login | None, None, PORT, set(), {"db.password"}),
        (Login, Login(host="given"), PORT, {"db.password"}, {"db.password"}),
        (Plain, Field(default_factory=Plain), PORT, set(), set()),
        (Plain, Field(default_factory=lambda: Plain(host="computed")), PORT, ALL_OF_DB, ALL_OF_DB),
        (Plain, Plain(host="given"), PORT, set(), set()),
        (RootModel[Db], RootModel[Db](Db(host="given")), PORT, set(), set()),
        (Tcp | Tls, Tcp(host="given"), PORT, set(), set()),
        (Tcp | Tls, Tcp(host="given"), {"db.kind": "tls"}, set(), ALL_OF_UNION),
        (Tcp | Tls, Field(default_factory=Tls), PORT, set(), set()),
        (Tcp | Tls, Field(default_factory=Tcp), {"db.kind": "tls"}, set(), ALL_OF_UNION),
        (Tcp | Tls | None, None, {"db.kind": "tls"}, set(), set()),
        (Tcp | Tls | None, None, PORT, set(), ALL_OF_UNION),
        (Site, Field(default_factory=Site), {"db.optional.port": 5}, SITE_COMPUTED, SITE_COMPUTED),
        (Site | None, None, PORT, set(), SITE_COMPUTED),
        (Site, Site(optional=Db(host="deep")), {"db.given.port": 5}, set(), set()),
    ],
)
def test_a_default_is_what_the_worker_holds_or_else_unknown(
    tars_fleet: InMemoryFleet,
    annotation: Any,
    default: Any,
    push: dict[str, Any],
    unknown_before: set[str],
    unknown_after: set[str],
) -> None:
    model = application(annotation, default)
    schema, live = schema_of(model), tars_fleet.join(model)
    keys = [info.key for info in describe(schema)]
    assert len(keys) > 1

    def find_unknown(pushed: dict[str, Any]) -> set[str]:
        unknown, held = set(), live.current.model_dump(mode="json")
        for key in keys:
            found, value = find_default([schema], key, pushed), look_up(held, key)
            if found.kind == "unknown":
                unknown.add(key)
            elif found.kind == "absent":
                assert not isinstance(value, str | int), key
            elif not isinstance(look_up(pushed, key), str | int):
                assert found.value == value, key
        return unknown

    assert find_unknown({}) == unknown_before
    tars_fleet.push("app", push)
    pushed: dict[str, Any] = {}
    for key, value in push.items():
        put(pushed, key, value)
    assert find_unknown(pushed) == unknown_after


def test_the_fields_of_a_required_model_have_the_defaults_of_their_class() -> None:
    assert find_default([schema_of(application(Db, ...))], "db.host", {}) == Default("known", Db().host)


def test_an_absent_setting_names_the_field_that_holds_no_model() -> None:
    schema = schema_of(application(Site, Site()))
    assert find_default([schema], "db.optional.host", {}) == Default("absent", model_key="db.optional")


def test_a_default_on_which_two_classes_disagree_is_unknown() -> None:
    schemas = [schema_of(application(Db, Db(host=host))) for host in ("a", "b")]
    assert find_default(schemas, "db.host", {}) == UNKNOWN_DEFAULT
    assert find_default(schemas, "db.port", {}) == Default("known", 1)


def test_an_older_worker_does_not_tell_whether_an_optional_model_with_a_secret_exists() -> None:
    content = encode_schema(application(Login | None, None)).replace(b'"default":null,', b"")
    assert find_default([parse_schema(content)], "db.host", {}) == UNKNOWN_DEFAULT


def test_building_a_schema_calls_no_factory() -> None:
    calls = []
    schema_of(application(Db, Field(default_factory=lambda: calls.append(1))))
    assert not calls


def test_the_tag_of_a_default_selects_its_member_of_a_union():
    def member(tag, port):
        return Schema("object", properties={"kind": Schema(const=tag), "port": Schema("integer", default=port)})

    union = Schema(any_of=(member("tcp", 1), member("tls", 2)), default={"kind": "tls", "port": 2})
    assert find_default([Schema("object", properties={"link": union})], "link.port", {}).value == 2

"""Faults that generated classes have revealed, reduced to explicit scenarios."""

from typing import Annotated, Literal

import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr, create_model
from pydantic.dataclasses import dataclass
from pydantic_settings import BaseSettings

from tars_settings import Settings, explain
from tests.support.command_line import Person


class Local(BaseModel):
    kind: Literal["local"] = "local"
    model: str = "tiny"
    threads: int = Field(default_factory=lambda: 4)


class Cloud(BaseModel):
    kind: Literal["cloud"] = "cloud"
    model: str = "large"
    threads: int = Field(default_factory=lambda: 1)
    api_key: SecretStr = SecretStr("")


class Console(BaseModel):
    colour: str = "auto"


class File(BaseModel):
    path: str


class Pool(BaseModel):
    size: int = 5
    timeout: int = 30


class OldDatabase(BaseModel):
    pool: Pool = Pool()


class NewDatabase(BaseModel):
    read_pool: Pool = Field(Pool(), validation_alias=AliasChoices("read_pool", "pool"))


@dataclass
class NewDataclass:
    read_pool: Pool = Field(default_factory=Pool, validation_alias=AliasChoices("read_pool", "pool"))


def application(annotation, default):
    return create_model("App", __base__=Settings, __cls_kwargs__={"service": "app"}, value=(annotation, default))


@pytest.fixture
def ann(tars_fleet, tmp_path):
    return Person("ann", tmp_path)


@pytest.fixture(params=[NewDatabase, NewDataclass])
def renamed(request, tars_fleet):
    """A worker that has renamed `pool`, after a push of the object around it."""
    old = tars_fleet.join(application(OldDatabase, OldDatabase()))
    tars_fleet.push("app", {"value": {"pool": {"size": 50}}})
    old.close()
    tars_fleet.settle()
    return tars_fleet.join(application(request.param, request.param()))


def test_a_dotted_push_keeps_what_was_pushed_under_an_old_name(renamed, ann):
    ann.type("push", "app", "value.read_pool.timeout=5")
    assert renamed.current.value.read_pool == Pool(size=50, timeout=5)
    assert ann.read("get", "app", "value.read_pool.size") == 50


def test_a_rollback_restores_a_part_that_was_pushed_under_an_old_name(renamed, ann):
    ann.type("push", "app", "value.read_pool.size=60")
    ann.type("rollback", "app")
    assert renamed.current.value.read_pool.size == 50


@pytest.mark.parametrize("joins_instance", [False, True])
def test_an_unset_restores_a_dict_that_was_pushed_empty(tars_fleet, joins_instance):
    model = application(dict[int, int], Field(default_factory=lambda: {429: 5}))
    live = tars_fleet.join(model() if joins_instance else model)
    tars_fleet.push("app", {"value": {}})
    assert live.current.value == {}
    tars_fleet.push("app", unset=["value"])
    assert live.current.value == {429: 5}


def test_a_whole_dict_keeps_no_argument_of_a_default_entry(tars_fleet):
    live = tars_fleet.join(application(dict[str, Local], {"main": Local(threads=8)}))
    tars_fleet.push("app", {"value": {"main": {"model": "base"}}})
    assert live.current.value == {"main": Local(model="base")}


def test_an_unset_does_not_restore_the_default_of_another_member(tars_fleet):
    live = tars_fleet.join(application(Local | Cloud, Local()))
    tars_fleet.push("app", {"value.threads": 9})
    tars_fleet.push("app", {"value.kind": "cloud"})
    tars_fleet.push("app", unset=["value.threads"])
    assert live.current.value == Cloud()


def test_an_object_that_loses_to_a_field_of_another_member_is_not_applied(tars_fleet):
    live = tars_fleet.join(application(Console | File, Console()), groups=["east"])
    tars_fleet.push("app", {"value.colour": "never"})
    result = tars_fleet.push("app@east", {"value": {"path": "app.log"}})
    assert live.current.value == Console(colour="never")
    assert (result.applied, [note.key for note in result.unknown]) == ((), ["value.path"])


def test_a_group_that_selects_another_member_is_an_ordinary_override(tars_fleet):
    live = tars_fleet.join(application(Local | Cloud, Local()), groups=["east"])
    tars_fleet.push("app@east", {"value": {"kind": "local"}})
    result = tars_fleet.push("app", {"value": {"kind": "cloud", "api_key": "hush"}})
    assert live.current.value == Local()
    assert ([note.kind for note in result.notes], live.status.unknown) == (["stronger"], ())


def test_a_field_of_another_member_is_not_applied_even_if_an_overridden_object_has_its_value(tars_fleet):
    tars_fleet.join(application(Local | Cloud, Local()), groups=["east"])
    tars_fleet.push("app@east", {"value": {"kind": "local"}})
    tars_fleet.push("app", {"value": {"kind": "cloud", "api_key": "hush"}})
    assert not tars_fleet.push("_all", {"value.api_key": "hush"}).applied


def test_reads_do_not_show_the_previous_member_inside_an_optional_union(tars_fleet, ann):
    class Logging(BaseModel):
        kind: Literal["logging"] = "logging"
        log: Console | File = Console()

    union = Annotated[Local | Logging, Field(discriminator="kind")]
    live = tars_fleet.join(application(union | None, Logging()))
    ann.type("push", "app", "value.log.path=app.log")
    assert ann.read("get", "app", "value") == live.current.value.model_dump()


def test_reads_do_not_show_the_previous_member_of_an_optional_union(tars_fleet, ann):
    class Remote(BaseModel):
        kind: Literal["remote"] = "remote"

    union = Annotated[Local | Remote, Field(discriminator="kind")]
    live = tars_fleet.join(application(union | None, Local()))
    ann.type("push", "app", "value.kind=remote")
    assert ann.read("get", "app", "value") == live.current.value.model_dump() == {"kind": "remote"}


def test_reads_do_not_show_the_default_of_the_previous_member(tars_fleet, ann):
    live = tars_fleet.join(application(Local | Cloud, Field(Local(), discriminator="kind")))
    assert ann.read("get", "app", "value.model") == "tiny"
    ann.type("push", "app", "value.kind=cloud")
    result = ann.run("get", "app", "value.model")
    assert live.current.value.model == "large"
    assert (result.stdout, "is not published" in result.stderr) == ("null\n", True)


def test_reads_do_not_show_the_previous_member_in_a_dict(tars_fleet, ann):
    live = tars_fleet.join(application(dict[str, Console | File], {"main": Console(colour="never")}))
    ann.type("push", "app", "value.main.path=app.log")
    assert ann.read("get", "app", "value") == live.current.model_dump()["value"] == {"main": {"path": "app.log"}}


def test_reads_say_that_pushed_entries_extend_an_unpublished_default(tars_fleet, ann):
    tars_fleet.join(application(dict[str, int], Field(default_factory=lambda: {"free": 10})), instance="one")
    ann.type("push", "app", "value.trial=1")
    for command in ("get", "explain"):
        assert "may hold more entries" in ann.run(command, "app", "value").stderr
    assert "may hold more entries" in ann.type("get", "app", "value.free", exit_code=1)
    assert "plus any default entries" in ann.type("list", "app")
    assert [row["is_partial"] for row in ann.read("list", "app")] == [True]
    (response,) = ann.read("list", "app@one")
    assert (response["value"], response["is_partial"]) == ({"free": 10, "trial": 1}, False)


@pytest.mark.parametrize(
    ("default", "pushes"),
    [
        (Field(default_factory=lambda: {"free": 10}), ['value:={"pro": 2}', "value.trial=1"]),
        ({"free": 10}, ["value.trial=1"]),
    ],
    ids=["replaced default", "published default"],
)
def test_reads_of_a_complete_dict_have_no_warning(tars_fleet, ann, default, pushes):
    live = tars_fleet.join(application(dict[str, int], default))
    for push in pushes:
        ann.type("push", "app", push)
    assert not ann.run("get", "app", "value").stderr
    (row,) = ann.read("list", "app")
    assert (row["value"], row["is_partial"]) == (live.current.value, False)


def test_a_required_dict_has_only_its_pushed_entries(tars_fleet, ann):
    tars_fleet.push("app", {"value.trial": 1}, force=True)
    live = tars_fleet.join(application(dict[str, int], ...))
    (row,) = ann.read("list", "app")
    assert (row["value"], row["is_partial"]) == (live.current.value, False)


def test_get_warns_of_a_computed_default_even_if_one_worker_has_a_local_value(tars_fleet, ann, monkeypatch):
    model = application(int, Field(default_factory=lambda: 4))
    tars_fleet.join(model, instance="one")
    monkeypatch.setenv("VALUE", "7")
    tars_fleet.join(model, instance="two")
    assert "is not published" in ann.run("get", "app", "value").stderr


def test_explain_names_the_variable_of_a_nested_settings_class(tars_fleet, monkeypatch):
    class Redis(BaseSettings, env_prefix="REDIS_"):
        host: str = "localhost"

    monkeypatch.setenv("REDIS_HOST", "local")
    live = tars_fleet.join(application(Redis, Field(default_factory=Redis)))
    tars_fleet.push("app", {"value.host": "pushed"}, force=True)
    explanation = explain(live.current, "value.host")
    assert explanation.value == live.current.value.host == "local"
    assert (explanation.winner.source, explanation.winner.place) == ("environment", "REDIS_HOST")
    assert explanation.hidden[0].value == "pushed"


def test_get_warns_of_an_unknown_default_if_a_member_was_selected_under_an_alias(tars_fleet, ann):
    class Speech(BaseModel):
        engine: Local | Cloud = Field(Local(), alias="backend")

    live = tars_fleet.join(application(Speech, Speech()))
    tars_fleet.push("app", {"value": {"backend": {"kind": "cloud"}}})
    assert live.current.value.engine.model == "large"
    assert "is not published" in ann.type("get", "app", "value.engine.model", exit_code=5)

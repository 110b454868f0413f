"""Two spellings that pydantic treats as one type give the same object after a partial push, and show no secret.

What cannot be resolved is masked, and accepted only whole.
"""

import json
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from types import ModuleType
from typing import Annotated, Final, Literal, NamedTuple, NotRequired, Self, TypeVar
from unittest.mock import patch

import pytest
from pydantic import BaseModel, Field, ImportString, RootModel, SecretStr, ValidateAs
from pydantic_core import to_jsonable_python
from pydantic_settings import BaseSettings
from typing_extensions import TypeAliasType, TypedDict

from tars_settings import PushError, Settings
from tars_settings.settings.annotations import Unresolved, annotations_of, unwrap
from tars_settings.testing import InMemoryFleet
from tests.settings.spellings import DEFAULT_SECRET, SUPPORTED, Variant, list_variants

SECRET = "sesame-in-a-push"
REMEDY = "Push the whole value"


class AppBase(Settings, service="app"):
    pass


@contextmanager
def imported(variant: Variant, base: type[BaseSettings]) -> Iterator[ModuleType]:
    module = ModuleType("spelled")
    module.SettingsBase = base
    with patch.dict(sys.modules, spelled=module), warnings.catch_warnings():
        warnings.simplefilter("error", UserWarning)  # pydantic says so if it ignores a part of an annotation.
        warnings.filterwarnings("ignore", "Item 'db' on TypedDict")  # pydantic does not enforce `ReadOnly`.
        exec(compile(variant.write_source(), "spelled.py", "exec", dont_inherit=True), vars(module))
        yield module


def is_accepted_by_pydantic(variant: Variant) -> bool:
    try:
        with imported(variant, BaseSettings) as module:
            module.App(item=module.make(module.Model()))
    except NameError, TypeError, RuntimeError, SyntaxError, UserWarning:  # A name is undefined, for example.
        return False
    return True


def describe(value: object) -> object:
    """Return the classes and contents of a value, so that it can be compared with one from another module."""
    if isinstance(value, SecretStr):
        return "SecretStr", value.get_secret_value()
    if isinstance(value, list | tuple):
        return type(value).__name__, list(map(describe, value))
    if isinstance(value, dict):
        return {name: describe(inner) for name, inner in value.items()}
    return (type(value).__name__, describe(vars(value))) if hasattr(value, "__dict__") else value


def as_json(value: object) -> object:
    """Return what an operator pushes for a value."""
    if isinstance(value, SecretStr):
        return value.get_secret_value()
    if isinstance(value, list | tuple):
        return list(map(as_json, value))
    if isinstance(value, dict):
        return {name: as_json(inner) for name, inner in value.items()}
    if not hasattr(value, "__dict__"):
        return to_jsonable_python(value)
    attributes = {"db" if name == "kept" else name: inner for name, inner in vars(value).items()}
    return as_json(attributes.get("root", attributes))


def build_plain(variant: Variant, **fields: object) -> object:
    """Return the value that plain pydantic-settings holds if the `Db` has these fields."""
    with imported(variant, BaseSettings) as module:
        db = module.Model(**{"host": "db.internal", "login": DEFAULT_SECRET} | fields)
        return module.App(item=module.make(db)).item


def list_shown(fleet: InMemoryFleet, caplog: pytest.LogCaptureFixture) -> str:
    """Return what operators and logs show."""
    snapshot = fleet.snapshot("app")
    pushes = [snapshot.mask("app", push.values) for push in snapshot.history("app")]
    return repr([pushes, snapshot.schema("app"), fleet.workers("app"), fleet.ask(fleet.workers("app")), caplog.text])


def check(variant: Variant, caplog: pytest.LogCaptureFixture) -> None:
    after_part, after_whole = build_plain(variant, port=1), build_plain(variant, port=2, login=SECRET)
    invalid = json.loads(json.dumps(as_json(after_whole)).replace(SECRET, f"invalid-{SECRET}"))
    with imported(variant, AppBase) as module, InMemoryFleet() as fleet:
        live = fleet.join(module.App)
        if variant.key:
            try:
                assert fleet.push("app", {f"{variant.key}.port": 1}).applied
                assert describe(live.current.item) == describe(after_part)
            except PushError as error:
                if not (variant.is_in_function and REMEDY in str(error)):
                    raise
        assert fleet.push("app", {"item": as_json(after_whole)}).applied
        assert describe(live.current.item) == describe(after_whole)
        assert fleet.push("app", {"item": invalid}, force=True).refused
        shown = list_shown(fleet, caplog)
    assert SECRET not in shown
    assert DEFAULT_SECRET not in shown


def check_variants(name: str, count: int, caplog: pytest.LogCaptureFixture) -> None:
    variants = list(islice(filter(is_accepted_by_pydantic, list_variants(name)), count))
    assert len(variants) >= 3
    for variant in variants:
        try:
            check(variant, caplog)
        except Exception as error:
            error.add_note(f"{variant}\n{variant.write_source()}")
            raise


@pytest.mark.parametrize("name", SUPPORTED)
def test_a_spelling_gives_what_plain_pydantic_settings_holds_and_shows_no_secret(name: str, caplog) -> None:
    check_variants(name, 3, caplog)


@pytest.mark.release
@pytest.mark.parametrize("name", SUPPORTED)
def test_so_do_more_variants_of_it(name: str, caplog) -> None:
    check_variants(name, 15, caplog)


class Db(BaseModel):
    host: str = "localhost"
    port: int = 5432


def declare_unresolvable() -> type[Settings]:
    Hidden = Db  # noqa: N806 - Only pydantic sees this name.

    @dataclass
    class Holder:
        db: "Hidden"
        size: int = 1

    class App(Settings, service="app"):
        holder: Holder = Holder(Db(host="db.internal"))

    return App


def test_a_part_of_an_unresolved_type_is_refused_with_cause_and_remedy(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(declare_unresolvable())
    with pytest.raises(PushError, match=f"holder.db: .* cannot resolve its type annotation. {REMEDY}, or define"):
        tars_fleet.push("app", {"holder.db.port": 1})
    assert tars_fleet.push("app", {"holder.db.port": 1}, force=True).refused
    assert tars_fleet.push("app", {"holder.size": 2}).applied
    assert (live.current.holder.db, live.current.holder.size) == (Db(host="db.internal"), 2)


def test_an_unresolved_type_is_masked_and_accepted_whole(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(declare_unresolvable())
    assert tars_fleet.push("app", {"holder.db": {"host": "eu.internal"}}).applied
    assert tars_fleet.push("app", {"holder.db.port": 1}).applied
    assert live.current.holder.db == Db(host="eu.internal", port=1)
    assert "internal" not in repr(tars_fleet.snapshot("app").mask("app", tars_fleet.values("app")))
    assert "internal" not in repr(tars_fleet.ask(tars_fleet.workers("app")))


def test_a_secret_that_only_the_json_schema_shows_is_masked(tars_fleet: InMemoryFleet) -> None:
    class Account(BaseModel):
        login: SecretStr

    class Client:
        def __init__(self, account):
            self.account = account

    class App(Settings, service="app"):
        clients: list[Annotated[Client, ValidateAs(Account, Client)]] = []

    tars_fleet.join(App)
    assert tars_fleet.push("app", {"clients": [{"login": SECRET}]}).applied
    assert SECRET not in repr(tars_fleet.snapshot("app").mask("app", tars_fleet.values("app")))


def test_a_tag_behind_an_alias_selects_its_member(tars_fleet: InMemoryFleet) -> None:
    class Cat(BaseModel):
        kind: TypeAliasType("CatTag", Literal["cat"]) = "cat"
        lives: int = 9

    class Dog(BaseModel):
        kind: TypeAliasType("DogTag", Literal["dog"]) = "dog"
        lives: int = 1

    class App(Settings, service="app"):
        pet: Cat | Dog = Cat(lives=7)

    live = tars_fleet.join(App)
    tars_fleet.push("app", {"pet.kind": "dog"})
    assert live.current.pet == Dog()


@pytest.mark.parametrize("config", [{}, {"validate_by_name": True}, {"validate_by_alias": False}], ids=str)
def test_a_push_keeps_the_aliased_fields_of_a_standard_dataclass(tars_fleet: InMemoryFleet, config) -> None:
    @dataclass
    class Server:
        host: str = "localhost"
        port: Annotated[int, Field(alias="PORT")] = 1
        size: int = Field(1, alias="SIZE")

    class App(Settings, service="app", extra="ignore", **config):
        server: Server = Server(port=3, size=4)

    live = tars_fleet.join(App)
    tars_fleet.push("app", {"server.host": "eu"})
    assert live.current.server == Server("eu", 3, 4)
    tars_fleet.push("app", {"server.size": 5})
    assert live.current.server == Server("eu", 3, 5)


def test_a_deferred_model_stays_unbuilt(tars_fleet: InMemoryFleet) -> None:
    class Deferred(BaseModel, defer_build=True):
        size: int = 1

    class App(Settings, service="app"):
        part: Deferred | None = None

    tars_fleet.join(App)
    assert not Deferred.__pydantic_complete__


@pytest.mark.filterwarnings("ignore:Field 'stream' has an incomplete")  # Plain pydantic-settings says that too.
def test_a_variable_overrides_only_its_own_field_below_a_later_class(tars_fleet: InMemoryFleet, monkeypatch) -> None:
    class Camera(BaseModel):
        stream: "Stream"

    class Stream(BaseModel):
        fps: int = 5
        port: int = 554

    class App(Settings, service="app", env_nested_delimiter="__"):
        yard: Camera | None = None

    monkeypatch.setenv("YARD__STREAM__FPS", "7")
    live = tars_fleet.join(App)
    assert tars_fleet.push("app", {"yard.stream.port": 8554}).applied
    assert live.current.yard.stream == Stream(fps=7, port=8554)


@pytest.mark.parametrize("base", [BaseModel, RootModel, BaseSettings, Settings], ids=lambda base: base.__name__)
def test_an_annotation_may_name_a_base_class_itself(tars_fleet: InMemoryFleet, base) -> None:
    class App(Settings, service="app"):
        plugin: ImportString[type[base]] | None = None
        options: base | None = None
        rate: int = 1

    with patch.object(BaseModel, "model_rebuild") as rebuild:
        live = tars_fleet.join(App())
    assert not rebuild.called
    assert tars_fleet.push("app", {"rate": 2}).applied
    assert live.current.rate == 2


def test_a_faulty_class_that_pydantic_never_builds_stops_no_start(tars_fleet: InMemoryFleet) -> None:
    class Faulty(BaseModel):
        size: "Undefined"  # noqa: F821

    class App(Settings, service="app"):
        plugin: type[Faulty] | None = None
        rate: int = 1

    tars_fleet.join(App)
    assert tars_fleet.push("app", {"rate": 2}).applied


LAZY_ANNOTATIONS = """
type Amount = {0}
class Row[Key: {0}](NamedTuple):
    key: Key
    amount: Amount
"""


@pytest.fixture(
    params=["OnlyForMypy | int", "json.unimported_module.Amount", "json.JSONDecoder[int]"],
    ids=["name", "module", "stub"],
)
def row(request: pytest.FixtureRequest) -> type:
    """A named tuple whose fields have a type that only type checkers can evaluate."""
    names = {"NamedTuple": NamedTuple, "json": json, "__name__": __name__}
    exec(LAZY_ANNOTATIONS.format(request.param), names)
    return names["Row"]


def test_a_type_that_only_type_checkers_can_evaluate_stops_no_start(tars_fleet: InMemoryFleet, row: type) -> None:
    class App(Settings, service="app"):
        row_type: type[row] | None = None
        rate: int = 1

    tars_fleet.join(App())
    assert tars_fleet.push("app", {"rate": 2}).applied


def test_a_type_that_only_type_checkers_can_evaluate_is_not_guessed(row: type) -> None:
    assert set(map(unwrap, annotations_of(row).values())) == {Unresolved}


def test_unhashable_metadata_hides_no_type(tars_fleet: InMemoryFleet) -> None:
    item = TypeVar("item")
    named = TypeAliasType("named", dict[str, item], type_params=(item,))

    class Node(BaseModel):
        children: list[Annotated[Self, {"unit": "nodes"}]] = []

    class App(Settings, service="app"):
        dbs: named[Annotated[Db, {"unit": "s"}]] = {"eu": Db(host="eu.internal")}
        node: Node = Node()

    live = tars_fleet.join(App)
    tars_fleet.push("app", {"dbs.eu.port": 1})
    assert live.current.dbs == {"eu": Db(host="eu.internal", port=1)}


def test_members_of_a_union_may_share_a_qualified_key(tars_fleet: InMemoryFleet) -> None:
    class Tcp(TypedDict):
        timeout: NotRequired[int]

    @dataclass
    class Unix:
        timeout: Final[float] = 1.0

    class App(Settings, service="app"):
        socket: Tcp | Unix = {}

    live = tars_fleet.join(App)
    tars_fleet.push("app", {"socket.timeout": 3})
    assert live.current.socket == {"timeout": 3}

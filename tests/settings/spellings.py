"""Generating settings classes that spell one type in different ways. Each has a model `Db` somewhere inside."""

import random
import sys
from string import Template
from textwrap import indent
from typing import NamedTuple


class Spelling(NamedTuple):
    """`$Db` is the model's name, which may be quoted. `$db` is an instance, and `$default` a field's default."""

    annotation: str
    code: str = ""
    value: str = "$db"
    path: str | None = ""
    """The rest of the key that leads to the `Db`. None if it has no key, so that it can only be pushed whole."""
    since: tuple[int, int] = (3, 14)


def holder(code: str, annotation: str = "Holder", since: tuple[int, int] = (3, 14)) -> Spelling:
    """Return the spelling of a class `Holder` with a field `db`."""
    return Spelling(annotation, code, "Holder(db=$db)", ".db", since)


def in_dict(annotation: str, code: str, since: tuple[int, int] = (3, 14)) -> Spelling:
    return Spelling(annotation, code, '{"db": $db}', ".db", since)


SPELLINGS = {
    "classic": Spelling("Db"),
    "quoted": Spelling('"Db"'),
    "Annotated": Spelling('Annotated[$Db, "note"]'),
    "NewType": Spelling("Primary", 'Primary = NewType("Primary", Db)'),
    "alias": Spelling("Alias", 'Alias = TypeAliasType("Alias", $Db)'),
    "generic alias": Spelling("Maybe[$Db]", 'Maybe = TypeAliasType("Maybe", T | None, type_params=(T,))'),
    "generic alias of a dict": in_dict("Named[$Db]", 'Named = TypeAliasType("Named", dict[str, T], type_params=(T,))'),
    "recursive alias": Spelling(
        "Tree[$Db]", 'Tree = TypeAliasType("Tree", Union[T, list["Tree[T]"]], type_params=(T,))'
    ),
    "model": holder("class Holder(BaseModel):\n    db: $Db = $default"),
    "deferred model": holder("class Holder(BaseModel, defer_build=True):\n    db: $Db = $default"),
    "root model": Spelling("Root", "class Root(RootModel):\n    root: $Db", "Root($db)"),
    "Self": Spelling(
        "Holder",
        "class Holder(BaseModel):\n    db: $Db = $default\n    replica: Self | None = None",
        "Holder(replica=Holder(db=$db))",
        ".replica.db",
    ),
    "Self in a dataclass": Spelling(
        "Holder",
        "@dataclass\nclass Holder:\n    db: $Db = $default\n    replica: Self | None = None",
        "Holder(db=Db(), replica=Holder(db=$db))",
        ".replica.db",
    ),
    "generic model": holder("class Holder(BaseModel, Generic[T]):\n    db: T", "Holder[Db]")._replace(
        value="Holder[Db](db=$db)"
    ),
    "bound variable": holder('B = TypeVar("B", bound=$Db)\nclass Holder(BaseModel, Generic[B]):\n    db: B'),
    "defaulted variable": holder('D = TypeVar("D", default=$Db)\nclass Holder(BaseModel, Generic[D]):\n    db: D'),
    "dataclass": holder("@dataclass\nclass Holder:\n    db: $Db = field(default_factory=lambda: $initial)"),
    "Field in a dataclass": holder("@dataclass\nclass Holder:\n    db: $Db = $default"),
    "alias in a dataclass": holder('@dataclass\nclass Holder:\n    db: Annotated[$Db, Field(alias="DB")]'),
    "inherited dataclass": holder("@dataclass\nclass Base:\n    db: $Db\n@dataclass\nclass Holder(Base):\n    pass"),
    "pydantic dataclass": holder("@pydantic.dataclasses.dataclass\nclass Holder:\n    db: $Db = $default"),
    "generic dataclass": holder("@dataclass\nclass Holder(Generic[T]):\n    db: T", "Holder[Db]"),
    "Final": holder("@dataclass\nclass Holder:\n    db: Final[$Db]"),
    "unknown ClassVar": holder('@dataclass\nclass Holder:\n    db: $Db\n    cache: ClassVar["OnlyForMypy"] = None'),
    "InitVar": Spelling(
        "Holder",
        "@dataclass\nclass Holder:\n    db: InitVar[Db]\n    def __post_init__(self, db):\n        self.kept = db",
        "Holder(db=$db)",
        path=None,
    ),
    "inner alias": holder('@dataclass\nclass Holder:\n    Inner = TypeAliasType("Inner", $Db)\n    db: Inner'),
    "TypedDict": in_dict("Holder", "class Holder(TypedDict):\n    db: $Db"),
    "ReadOnly": in_dict("Holder", "class Holder(TypedDict):\n    db: NotRequired[ReadOnly[$Db]]"),
    "generic TypedDict": in_dict("Holder[Db]", "class Holder(TypedDict, Generic[T]):\n    db: T"),
    "NamedTuple": Spelling("Pair", "class Pair(NamedTuple):\n    db: $Db", "Pair($db)", path=None),
    "generic NamedTuple": Spelling(
        "Pair[Db]", "class Pair(NamedTuple, Generic[T]):\n    db: T", "Pair($db)", path=None
    ),
    "type statement": Spelling("Alias", "type Alias = Db | None"),
    "generic type statement": in_dict("Named[Db]", "type Named[V] = dict[str, V]"),
    "nested type statements": in_dict("Named[Db]", "type Maybe[V] = V | None\ntype Named[V] = dict[str, Maybe[V]]"),
    "dataclass with a parameter": holder("@dataclass\nclass Holder[V]:\n    db: V", "Holder[Db]"),
    "bound parameter": holder("class Holder[V: Db](BaseModel):\n    db: V"),
    "defaulted parameter": holder("@dataclass\nclass Holder[V = Db]:\n    db: V"),
    "defaulted alias": in_dict("Named", "type Named[V = Db] = dict[str, V]"),
    "half defaulted alias": in_dict("Named[str]", "type Named[K, V = Db] = dict[K, V]"),
    "lazy annotation": holder("class Holder(BaseModel):\n    db: Db | None = $default"),
    "lazy annotation in a dataclass": holder("@dataclass\nclass Holder:\n    db: Db | None = $default"),
    "lazy annotation in a TypedDict": in_dict("Holder", "class Holder(TypedDict):\n    db: NotRequired[Db]"),
    "lazy import": holder(
        "lazy from collections.abc import Mapping\n"
        "@dataclass\nclass Holder:\n    db: $Db\n    tags: Mapping | None = None",
        since=(3, 15),
    ),
    "closed TypedDict": in_dict("Holder", "class Holder(TypedDict, closed=True):\n    db: $Db", (3, 15)),
}
SUPPORTED = [name for name, spelling in SPELLINGS.items() if sys.version_info >= spelling.since]


class Place(NamedTuple):
    """Where a settings class uses the spelled type `$type`, whose instance is `$value`."""

    annotation: str
    value: str = "$value"
    path: str | None = ""
    code: str = ""


PLACES = {
    "field": Place("$type"),
    "optional": Place("Optional[$type]"),
    "absent": Place("Optional[$type]"),
    "dict": Place("dict[str, $type]", '{"eu": $value}', ".eu"),
    "model": Place("Outer", "Outer(inner=$value)", ".inner", "class Outer(BaseModel):\n    inner: $type"),
    "dataclass": Place("Outer", "Outer(inner=$value)", ".inner", "@dataclass\nclass Outer:\n    inner: $type"),
    "list": Place("list[$type]", "[$value]", path=None),
}

IMPORTS = """
import pydantic
from dataclasses import InitVar, dataclass, field
from typing import Annotated, ClassVar, Final, Generic, NamedTuple, NewType, NotRequired, Optional, Self, Union
from pydantic import BaseModel, Field, RootModel, SecretStr, field_validator
from typing_extensions import ReadOnly, TypeAliasType, TypedDict, TypeVar
T = TypeVar("T")
"""
DB = """
class Db(BaseModel):
    host: str = "localhost"
    port: int = 5432
    login: SecretStr = SecretStr("")

    @field_validator("login", mode="before")
    @classmethod
    def check_login(cls, value):
        if isinstance(value, str) and value.startswith("invalid"):
            raise ValueError(f"{value} is no login")
        return value
"""
APP = """
def make(db):
    return $value

class App(SettingsBase):
    item: $annotation = $default
"""
DEFAULT_SECRET = "sesame-in-the-default"
INITIAL = f'Db(host="db.internal", login="{DEFAULT_SECRET}")'


class Variant(NamedTuple):
    """One way to write the module of a settings class."""

    spelling: str
    place: str
    is_db_last: bool
    is_postponed: bool
    is_in_function: bool

    @property
    def key(self) -> str | None:
        """The key of the `Db`, if it has one."""
        parts = ["item", PLACES[self.place].path, SPELLINGS[self.spelling].path]
        return None if None in parts else "".join(parts)

    def write_source(self) -> str:
        """Return a module with `App`, `Db`, and `make`, which returns a value of `App.item` for a `Db`."""
        spelling, place = SPELLINGS[self.spelling], PLACES[self.place]
        names = {"Db": '"Db"' if self.is_db_last else "Db", "db": "db", "initial": INITIAL}
        names["default"] = f"Field(default_factory=lambda: {INITIAL})"
        spelled = {"type": _fill(spelling.annotation, names), "value": _fill(spelling.value, names)}
        app = {"annotation": _fill(place.annotation, spelled), "value": _fill(place.value, spelled)}
        app["default"] = "None" if self.place == "absent" else f"make({INITIAL})"

        parts = [_fill(spelling.code, names), _fill(place.code, spelled)]
        parts.insert(2 if self.is_db_last else 0, DB)
        body = "\n".join([*parts, _fill(APP, app)])
        if self.is_in_function:
            body = indent(f"{body}\nreturn App, Db, make", "    ")
            body = f"def declare():\n{body}\nApp, Model, make = declare()"
        else:
            body += "Model = Db"
        return ("from __future__ import annotations" if self.is_postponed else "") + IMPORTS + body


def _fill(template: str, values: dict[str, str]) -> str:
    return Template(template).substitute(values)


def list_variants(name: str) -> list[Variant]:
    """Return the variants of a spelling, in an order that is random but always the same."""
    spelling = SPELLINGS[name]
    has_own_default = spelling.path == ".db" and ("$default" in spelling.code or "$initial" in spelling.code)
    variants = []
    for place in PLACES:
        if place != "absent" or has_own_default:
            variants += [Variant(name, place, bool(bits & 1), bool(bits & 2), bool(bits & 4)) for bits in range(8)]
    random.Random(name).shuffle(variants)
    return variants

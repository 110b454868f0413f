"""A typed text means what the same text means in the environment of a worker: `python -m tests.long.typed_texts`.

Each type is tried with each text, once in the environment and once as a push. pydantic describes a named type in
another way if two fields use it, so those types are also tried in such a class. The command also changes the texts at
random, until it is interrupted.
"""

import argparse
import ipaddress
import os
import re
import sys
import uuid
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from functools import cache
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Annotated, Any, Literal
from unittest.mock import patch

import msgspec
from pydantic import BaseModel, BeforeValidator, Field, HttpUrl, SecretStr, StringConstraints
from pydantic_settings import NoDecode
from typing_extensions import TypeAliasType

from tars_settings import Settings
from tars_settings.cli.formats.read_values import read_object_file
from tars_settings.errors import StorageError
from tars_settings.schema.model import Schema, parse_schema
from tars_settings.schema.parsing import parse_text, parse_texts
from tars_settings.schema.validation import ValueValidator
from tars_settings.settings.model import read_local_values
from tars_settings.settings.schema_builder import encode_schema
from tars_settings.settings.validation.resolution import resolve
from tests.support.assignments import push


class Colour(Enum):
    RED = "red"
    ONE = "1"


class Level(IntEnum):
    LOW = 1


class Shade(Enum):
    RED = "RED"

    @classmethod
    def _missing_(cls, value: object) -> "Shade | None":
        return cls.__members__.get(str(value).upper())


class Speed(float, Enum):
    HALF = 0.5
    FULL = 1.0


class Disk(BaseModel):
    kind: Literal["disk"]


class Bucket(BaseModel):
    kind: Literal["bucket"]


class Audio(BaseModel):
    a: int = 1
    b: str = "x"


class Strict(BaseModel, extra="forbid"):
    a: int = 1


def _split(value: Any) -> Any:
    return value.split(",") if isinstance(value, str) else value


def _from_hex(value: Any) -> Any:
    return int(value, 16) if isinstance(value, str) else value


def _from_days(value: Any) -> Any:
    return timedelta(days=int(value) % 1000) if isinstance(value, str) else value


Words = TypeAliasType("Words", Annotated[list[str], BeforeValidator(_split)])
Hexadecimal = TypeAliasType("Hexadecimal", Annotated[int, BeforeValidator(_from_hex)])
Days = TypeAliasType("Days", Annotated[timedelta, BeforeValidator(_from_days)])
Origins = Annotated[list[str] | str, BeforeValidator(_split)]
Store = Annotated[Disk | Bucket, Field(discriminator="kind")]

SHARED_TYPES: dict[Any, Any] = {
    Words: [],
    Hexadecimal: 0,
    Hexadecimal | None: None,
    Days: timedelta(0),
    Days | None: None,
    Shade: Shade.RED,
    Shade | None: None,
    Speed: Speed.FULL,
    Literal[0.5, 1.5]: 0.5,
    Origins | None: None,
    Store | None: None,
    HttpUrl | None: None,
}
"""The types that are also tried in a class where a second field uses them."""
TYPES: dict[Any, Any] = {
    **SHARED_TYPES,
    int: 0,
    Annotated[int, Field(ge=1, le=10)]: 5,
    float: 0.0,
    bool: False,
    str: "",
    bytes: b"",
    Any: None,
    int | None: None,
    str | None: None,
    bool | None: None,
    int | str: "",
    float | str: "",
    bool | str: "",
    int | float: 0,
    Decimal: Decimal(0),
    Decimal | None: None,
    Literal["a", "yes", "1", "null"]: "a",
    Literal[1, 2]: 1,
    Colour: Colour.RED,
    Level: Level.LOW,
    list[str]: [],
    list[int]: [],
    list[float]: [],
    list[timedelta]: [],
    list[str] | None: None,
    list[str] | str: "",
    tuple[int, int]: (0, 0),
    set[str]: set(),
    dict[str, int]: {},
    dict[str, Any]: {},
    Audio: Audio(),
    Audio | None: None,
    list[Audio]: [],
    Strict: Strict(),
    date: date(2000, 1, 1),
    datetime: datetime(2000, 1, 1),
    time: time(0),
    timedelta: timedelta(0),
    timedelta | None: None,
    Path: Path("x"),
    uuid.UUID: uuid.UUID(int=0),
    ipaddress.IPv4Address: ipaddress.IPv4Address("127.0.0.1"),
    re.Pattern: re.compile(""),
    SecretStr: SecretStr(""),
    Annotated[str, StringConstraints(strip_whitespace=True, to_lower=True, max_length=3)]: "",
    Annotated[int, BeforeValidator(_from_hex)]: 0,
    Annotated[list[str], BeforeValidator(_split)]: [],
    Annotated[list[str], NoDecode, BeforeValidator(_split)]: [],
}
"""Types of a setting, each with a default."""
_TEXTS = """
0|1|5|007|-3|+3|1_000|.5|5.|1.0|1.10|1e5|0,5|1,000|5%|ff|0x10|inf|nan|1e400|12345678901234567890123|0.1234567890123456789
true|TRUE|yes|on|off|t|n|null|None|~|red|RED|a|A|a,b|a, b|a,|1,2|1;2|[1,2]|["a","b"]|["a", 1]|[a,b]|['a']|[]|"x"|"5"|'x'
{}|{"a":5}|{"a":"5"}|{"a":"x"}|{"c":5}|[{"a":"5"}]|[NaN]|{"kind":"disk"}|0.5|12:30|2359|12:30:15|2026-01-01|2026-01-01T00:00:00Z
2026-01-01 12:00|20260101|1767225600
90|90s|10m|1h30m|1h30|10m,1h|1d|PT10M|-PT10M|00:10:00|10 MB|é|  padded  |a=b|x #y|$HOME|${HOME}
http://x.example/|127.0.0.1|/etc/x|1/3|00000000-0000-0000-0000-000000000001
"""
TEXTS = ["", " ", "a\nb", *_TEXTS.strip().replace("\n", "|").split("|")]

FRIENDLY = [
    (r"[^]\[{}\"]*", r"list|set|tuple"),  # a list without brackets
    (r"(?i)\s*([-+\d._e]+|(\d+d)?(\d+h)?(\d+m(in)?)?([\d.]+s?)?([\d.]+ms)?|10m,1h)\s*", r"timedelta"),
    (
        r"\s*[-+]?(0,\d+|\d+,(\d{1,2}|\d{4,}))\s*",
        r"float|Decimal|Speed|Literal\[0.5",
    ),  # But 1,000 can also be a thousand.
    (r"(?i)\s*null\s*", r"None|Optional"),
    (r"\s*\".*\"\s*", r"."),  # JSON
    (r"\s*\+?[\d._]+(e[-+]?\d+)?\s*", r"Literal\[\d|Level"),  # a number that equals a choice
    (r"(?s).*", r"list.*_split|Words"),  # The parser of the class gets texts that are not JSON.
]
"""Texts that are not valid in the environment, and the types for which they have a meaning in a push."""
EXCEPTIONS = [
    (r"\s*null\s*", r"list|set|tuple|dict|Audio|Strict|Words"),  # pydantic-settings ignores it.
]
REFUSED = "refused"
PLAIN = r"""[^]['"{}#]*(?<! )"""
"""Texts without quotation marks, brackets and outer blanks, which have a meaning of their own in a file."""
SEVERAL_MEANINGS = r"Any|\| str|int \| float|Validator|Hexadecimal|Days"
"""Types for which `5` in a file is a number, and a text in the environment."""


def _make_model(type_: Any, *, is_shared: bool = False) -> tuple[type[Settings], Schema]:
    names = ("value", "second_value") if is_shared else ("value",)
    defaults = dict.fromkeys(names, TYPES[type_])
    namespace = {"__annotations__": dict.fromkeys(names, type_), "__module__": __name__, **defaults}
    model = type("TextSettings", (Settings,), namespace)
    return model, parse_schema(encode_schema(model))


def find_differences(type_: Any, texts: list[str]) -> Iterator[str]:
    """Yield the texts that mean something else in a push."""
    yield from _find_differences(type_, texts, is_shared=False)
    if type_ in SHARED_TYPES:
        for difference in _find_differences(type_, texts, is_shared=True):
            yield f"{difference}, if two fields use the type"


def _find_differences(type_: Any, texts: list[str], *, is_shared: bool) -> Iterator[str]:
    model, schema = _make_model(type_, is_shared=is_shared)
    for text in texts:
        expected = _read_environment(model, text)
        found = _push(model, schema, parse_text(schema, "value", text))
        rules = EXCEPTIONS + (FRIENDLY if expected == REFUSED else [])
        is_allowed = any(re.fullmatch(form, text) and re.search(types, str(type_)) for form, types in rules)
        if _show(found) != _show(expected) and not is_allowed:
            yield f"{type_} {text!r}: {_show(expected)} in the environment, {_show(found)} after a push"


def find_file_differences(type_: Any, texts: Iterable[str]) -> Iterator[str]:
    """Yield the numbers, words and texts that mean something else in a file. A file may be refused."""
    model, schema = _make_model(type_)
    for text in filter(re.compile(PLAIN).fullmatch, texts):
        expected = _read_environment(model, text)
        for name, value in _read_files(text).items():
            found = _push(model, schema, parse_texts([schema], {"value": value})["value"])
            if REFUSED not in (found, expected) and _show(found) != _show(expected):
                yield f"{type_} {text!r}: {_show(expected)} in the environment, {_show(found)} from {name}"


@cache
def _read_files(text: str) -> dict[str, Any]:
    """Return the values that files have for a text without quotation marks, as far as they can contain it."""
    contents = {"v.yaml": f"value: {text}", "v.toml": f"value = {text}", "v.json": f'{{"value": {text}}}'}
    values = {}
    with TemporaryDirectory() as directory:
        for name, content in contents.items():
            path = Path(directory, name)
            path.write_text(content, "utf-8")
            with suppress(StorageError):
                values[name] = read_object_file(str(path)).get("value")
    # Since Python 3.15, `12:30` in TOML is a time. A text setting gets it with its seconds.
    return {name: value for name, value in values.items() if not isinstance(value, datetime | time | None)}


def _read_environment(model: type[Settings], text: str) -> Any:
    with patch.dict(os.environ, {"VALUE": text}):
        try:
            return model().value  # type: ignore[attr-defined]
        except ValueError:
            return REFUSED


def _push(model: type[Settings], schema: Schema, value: Any) -> Any:
    if ValueValidator(schema.find("value")).validation_error(value):
        return REFUSED
    sent = msgspec.json.decode(msgspec.json.encode(value))
    snapshot = resolve(model, read_local_values(model), push(1, {"value": sent}))
    return REFUSED if snapshot.refused else snapshot.settings.value  # type: ignore[attr-defined]


def _show(value: Any) -> str:
    if isinstance(value, set):
        return f"set of {sorted(value)}"
    return repr(value.get_secret_value() if isinstance(value, SecretStr) else value)


def _change(text: str, random: Random) -> str:
    """Return a text with a piece of another one, or without a piece."""
    start, end = sorted(random.choices(range(len(text) + 1), k=2))
    other = random.choice(TEXTS)
    return (text[:start] + random.choice([other, other[:1], ""]) + text[end:]).replace("\0", "")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="begin with this seed")
    parser.add_argument("--runs", type=int, default=0, help="how many seeds; 0 runs until Ctrl-C")
    options = parser.parse_args()
    failures = 0
    for seed in range(options.seed, options.seed + options.runs) if options.runs else count(options.seed):
        random = Random(seed)
        texts = [_change(text, random) for text in TEXTS]
        differences = [difference for type_ in TYPES for difference in find_differences(type_, texts)]
        print(f"seed {seed}: {len(differences)} differences in {len(TYPES) * len(texts)} pairs")
        print(*differences, sep="\n")
        failures += len(differences)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())

"""Without `--prune`, `apply` changes the settings that its files mention and no others, whatever their aliases.

The classes are generated from so few names that most aliases occur at several levels. The test reads the applications'
own objects.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import reduce
from random import Random

import pytest
from pydantic import AliasChoices, BaseModel, Field, create_model
from pydantic.alias_generators import to_camel

from tars_settings import Settings
from tests.support.command_line import Person
from tests.support.sampling import sample

NUMBERS = ("log_level", "max_tries", "poll_seconds")
SECTIONS = ("health_check", "read_pool")


class Service(Settings, service="app"):
    pass


@dataclass(frozen=True)
class Declaration:
    """A field, which is a section if it has fields of its own, and otherwise a number."""

    name: str
    aliases: tuple[str, ...]
    fields: tuple[Declaration, ...]


def generate_fields(random: Random, depth: int) -> tuple[Declaration, ...]:
    names = random.sample(NUMBERS, 2)
    if depth:
        names += random.sample(SECTIONS, random.randint(1, 2))
    fields = []
    for name in names:
        camel, kebab = to_camel(name), name.replace("_", "-")
        aliases = random.choice([(), (camel,), (camel,), (kebab,), (name, camel)])
        inner = generate_fields(random, random.randrange(depth)) if name in SECTIONS else ()
        fields.append(Declaration(name, aliases, inner))
    return tuple(fields)


def rename_some(random: Random, fields: tuple[Declaration, ...]) -> tuple[Declaration, ...]:
    """Return the fields of the next release.

    Nothing inside a renamed section is renamed, because a setting could then have more than `MAX_OPTIONS` names.
    """
    result = []
    for old in fields:
        if random.random() < 0.4:
            result.append(rename(random, old))
        else:
            result.append(replace(old, fields=rename_some(random, old.fields)))
    return tuple(result)


def rename(random: Random, old: Declaration) -> Declaration:
    """Rename a field. It keeps its aliases, and unless they can link the releases alone, gets its old name as one."""
    name = f"new_{old.name}"
    if to_camel(old.name) in old.aliases and random.random() < 0.5:
        return replace(old, name=name)
    return replace(old, name=name, aliases=tuple(dict.fromkeys((name, old.name, *old.aliases))))


def build_class(fields: tuple[Declaration, ...], base: type[BaseModel]) -> type[BaseModel]:
    definitions = {}
    for field in fields:
        kind = build_class(field.fields, BaseModel) if field.fields else int
        alias = AliasChoices(*field.aliases) if field.aliases else None
        definitions[field.name] = (kind, Field(kind(), validation_alias=alias))
    return create_model("Generated", __base__=base, **definitions)


def list_keys(fields: tuple[Declaration, ...]) -> Iterator[str]:
    """Yield the key of each number. Both releases list a setting at the same position."""
    for field in fields:
        if field.fields:
            yield from (f"{field.name}.{key}" for key in list_keys(field.fields))
        else:
            yield field.name


def write_section(random: Random, fields: tuple[Declaration, ...], values: Iterator[int | None]) -> dict:
    """Return a file's section that has each value but None, under any name that its field declares."""
    section = {}
    for field in fields:
        value = write_section(random, field.fields, values) if field.fields else next(values)
        if value:
            section[random.choice([field.name, *field.aliases])] = value
    return section


def read_numbers(settings: BaseModel, fields: tuple[Declaration, ...]) -> list[int]:
    return [reduce(getattr, key.split("."), settings) for key in list_keys(fields)]


@pytest.mark.parametrize("release_count", [1, 2])
@pytest.mark.parametrize("seed", sample(range(60), every=5))
def test_apply_changes_exactly_the_settings_that_a_file_mentions(tars_fleet, tmp_path, seed, release_count):
    random, ann, file = Random(seed), Person("ann", tmp_path), tmp_path / "fleet.json"
    first = generate_fields(random, depth=2)
    releases = [first, rename_some(random, first)][:release_count]
    workers = []
    for number, fields in enumerate(releases):
        workers.append(tars_fleet.join(build_class(fields, Service), instance=f"release{number}"))
    # No value is a default or equals another, so that a reset or a push to the wrong setting shows.
    pushed = {key: number for number, key in enumerate(list_keys(first), start=1)}
    tars_fleet.push("app", pushed)
    expected = list(pushed.values())

    for _ in range(3):
        mentioned = [random.choice([value + 100, None, None]) for value in expected]
        file.write_text(json.dumps({"app": write_section(random, random.choice(releases), iter(mentioned))}))
        ann.type("apply", file)
        expected = [new or old for new, old in zip(mentioned, expected, strict=True)]
        for fields, worker in zip(releases, workers, strict=True):
            assert read_numbers(worker.current, fields) == expected, f"{file.read_text()}\n{releases}"
        ann.type("apply", file, "--dry-run")

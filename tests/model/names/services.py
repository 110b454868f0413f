"""Services that are generated from so few names that their classes share fields, sections, aliases and variables."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from random import Random

from pydantic import AliasChoices, BaseModel, Field, create_model
from pydantic.alias_generators import to_camel

NUMBERS = ("rate", "pool_size", "db_pool_size", "log_level")
"""If the nested delimiter is `_`, then `db_pool_size` and `db.pool_size` have the same variable."""
SECTIONS = ("db", "read_pool")
RENAMED = "new_"


@dataclass(frozen=True)
class Declaration:
    """A field, which is a section if it has fields of its own, and otherwise a number."""

    name: str
    aliases: tuple[str, ...] = ()
    fields: tuple[Declaration, ...] = ()

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys((self.name, *self.aliases)))


Route = tuple[Declaration, ...]
"""The sections that lead to a number, and then the number."""


@dataclass(frozen=True)
class SettingsClass:
    name: str
    fields: tuple[Declaration, ...]
    prefix: str = ""
    delimiter: str | None = "__"
    is_case_sensitive: bool = False

    def build(self, base: type[BaseModel], **options: str) -> type[BaseModel]:
        options |= {
            "env_prefix": self.prefix,
            "env_nested_delimiter": self.delimiter,
            "case_sensitive": self.is_case_sensitive,
        }
        return create_model(self.name, __base__=base, __cls_kwargs__=options, **_define(self.fields))


Service = dict[str, tuple[SettingsClass, ...]]
"""The classes of each worker."""


def _define(fields: tuple[Declaration, ...]) -> dict:
    definitions = {}
    for field in fields:
        kind = create_model("Section", **_define(field.fields)) if field.fields else int
        alias = AliasChoices(*field.aliases) if field.aliases else None
        definitions[field.name] = (kind, Field(kind(), validation_alias=alias))
    return definitions


def list_routes(fields: tuple[Declaration, ...]) -> Iterator[Route]:
    for field in fields:
        if field.fields:
            yield from ((field, *route) for route in list_routes(field.fields))
        else:
            yield (field,)


def generate_service(random: Random) -> Service:
    """Return a worker with two classes, and perhaps one with the next release, and one with a single class."""
    classes = (_generate_class(random, "Orders"), _generate_class(random, "Reports"))
    service = {"old": classes}
    if random.random() < 0.5:
        service["new"] = tuple(replace(old, fields=_rename_some(random, old.fields)) for old in classes)
    if random.random() < 0.3:
        service["job"] = (random.choice(classes),)
    return service


def _generate_class(random: Random, name: str) -> SettingsClass:
    fields = _generate_numbers(random)
    for section in random.sample(SECTIONS, random.randint(1, 2)):
        fields += (Declaration(section, _generate_aliases(random, section), _generate_numbers(random)),)
    return SettingsClass(
        name,
        fields,
        prefix=random.choice([f"{name.upper()}_"] * 4 + ["APP_", ""]),
        delimiter=random.choice(["__", "__", "__", "_", None]),
        is_case_sensitive=random.random() < 0.15,
    )


def _generate_numbers(random: Random) -> tuple[Declaration, ...]:
    return tuple(Declaration(name, _generate_aliases(random, name)) for name in random.sample(NUMBERS, 2))


def _generate_aliases(random: Random, name: str) -> tuple[str, ...]:
    if random.random() < 0.7:
        return ()
    return random.choice([(to_camel(name),), (name, to_camel(name)), (f"LEGACY_{name.upper()}",)])


def _rename_some(random: Random, fields: tuple[Declaration, ...]) -> tuple[Declaration, ...]:
    """Return the fields of the next release. A renamed field keeps its old names as aliases, as the manual advises."""
    result = []
    for old in fields:
        if random.random() < 0.25:
            result.append(replace(old, name=RENAMED + old.name, aliases=(RENAMED + old.name, *old.names)))
        else:
            result.append(replace(old, fields=_rename_some(random, old.fields)))
    return tuple(result)

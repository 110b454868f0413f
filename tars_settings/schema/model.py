"""The schema of a service as operators read it: which settings there are, and what they take.

Workers publish it: see `schema_builder`.
"""

from collections import defaultdict
from collections.abc import Container, Iterator, Sequence
from functools import lru_cache
from itertools import islice
from typing import Any

from msgspec import UNSET, Struct, structs

from tars_settings.limits import MAX_OPTIONS, MAX_SETTINGS
from tars_settings.mask import mask_value
from tars_settings.protocol.lines import parse_json
from tars_settings.protocol.names import is_key, names_in

_TYPES = {"string": "text", "array": "list"} | {name: name for name in ("number", "integer", "boolean", "object")}
_FORMATS = {"duration": "duration", "date": "date", "time": "time", "date-time": "date and time"}


class EnvOptions(Struct, frozen=True, rename="camel", omit_defaults=True):
    """The options of a settings class that change what a .env file means."""

    case_sensitive: bool = False
    nested_delimiter: str = ""
    ignore_empty: bool = False
    parse_none_str: str | None = None
    file_encoding: str = "utf-8"


class Schema(Struct, frozen=True, rename="camel", omit_defaults=True):
    """A JSON Schema, or a part of one, with the keywords that matter for settings and without references.

    Any member of the fleet can have written it, so code that reads it must limit its own work.
    """

    type: str = ""
    format: str = ""
    description: str = ""
    default: Any = UNSET
    enum: tuple[Any, ...] = ()
    const: Any = UNSET
    minimum: int | float | None = None
    maximum: int | float | None = None
    exclusive_minimum: int | float | None = None
    exclusive_maximum: int | float | None = None
    min_length: int | None = None
    max_length: int | None = None
    min_items: int | None = None
    max_items: int | None = None
    pattern: str = ""
    any_of: "tuple[Schema, ...]" = ()
    one_of: "tuple[Schema, ...]" = ()
    items: "Schema | None" = None
    prefix_items: "tuple[Schema, ...]" = ()
    properties: "dict[str, Schema]" = {}
    additional_properties: "Schema | bool" = True
    required: tuple[str, ...] = ()

    examples: tuple[Any, ...] = ()

    # The rest is not part of JSON Schema.
    help: str = ""
    """A longer text than the description: `Field(json_schema_extra={"help": "..."})`."""
    secret: bool | None = None
    """False if the setting is not secret, for any name: `Field(json_schema_extra={"secret": False})`."""
    variable: str = ""
    """The environment variable that overrides the setting on a worker."""
    variables: tuple[str, ...] = ()
    """All of these variables, if there are several."""
    names: tuple[str, ...] = ()
    """The names that pydantic takes for a field in place of its own name."""
    parser: str = ""
    """Not empty if code of the class reads the value, so that the schema does not say which texts are valid: `text` if
    this code gets every text as it is, `json` if pydantic-settings decodes lists and objects before."""
    common: str = ""
    """The name that several classes of a program have for settings with different variables. Each of these settings has
    the name of its variable. The common name is also a setting, which changes all of them."""
    env: EnvOptions | None = None
    """Only the schema of a whole class has it."""
    advanced: bool = False
    """True if few people need the setting: `Field(json_schema_extra={"advanced": True})`."""
    unit: str = ""
    """The unit of a number: `Field(json_schema_extra={"unit": "Hz"})`."""
    restart: bool = False
    """True if workers read the setting only at their start: `Field(json_schema_extra={"restart": True})`."""
    local: bool = False
    """True if the fleet can never set it: `Field(json_schema_extra={"local": True})`."""

    @property
    def options(self) -> "tuple[Schema, ...]":
        """The members of a union, or the schema itself. The text of a decimal number is not a member of its own."""
        members = self.any_of or self.one_of
        return tuple(member for member in members if member != DECIMAL_TEXT) or (self,)

    @property
    def is_any(self) -> bool:
        """Whether the schema allows every type."""
        return not (self.type or self.choices or self.format)

    @property
    def choices(self) -> tuple[Any, ...]:
        """The only valid values. Empty if the values are not listed."""
        return self.enum if self.const is UNSET else (self.const,)

    @property
    def can_sound_secret(self) -> bool:
        """Whether a name that sounds like a secret counts. That of a path, a duration or a choice does not."""
        return self.secret is not False and any(
            option.format in ("", "binary") and not option.choices for option in self.options
        )

    def secret_name(self, key: str) -> str:
        """Return the part of a key that decides whether its value is secret by name. Empty if no part does."""
        if not any(part.can_sound_secret for part in self.find(key)):
            return ""
        parent, _, name = key.rpartition(".")
        is_public_dict = bool(parent) and all(
            part.secret is False and not part.has_fields for part in self.find(parent)
        )
        return name if is_public_dict else key

    @property
    def has_fields(self) -> bool:
        """Whether the value can be a nested model."""
        return any(option.properties for option in self.options)

    def find(self, key: str) -> "list[Schema]":
        """Return the schema of the value at a key. There are several if members of a union have the key."""
        parts = [self]
        for name in names_in(key):
            options = [option for part in parts for option in part.options]
            parts = [part for option in options if (part := option.below(name)) is not None][:MAX_OPTIONS]
        return parts

    def settings(self, prefix: str = "") -> "Iterator[tuple[str, Schema]]":
        """Yield all settings in this schema by key, nested models and their fields too."""
        for option in self.options:
            for name, part in option.properties.items():
                yield prefix + name, part
                yield from part.settings(f"{prefix}{name}.")

    def below(self, name: str) -> "Schema | None":
        """Return the schema of a field of this object, or of an entry of this dict, or None without this name."""
        part = self.properties.get(name, self.additional_properties)
        if isinstance(part, Schema):
            return part
        if self.properties or not part or self.type not in ("", "object"):
            return None
        return Schema(parser="text") if self.type else Schema()  # Entries of a `dict[str, Any]` are texts.


DECIMAL_TEXT = Schema("string", "decimal")
"""Operators with 0.1.0 push a `Decimal` as a text. They need to see that the setting can be one."""


@lru_cache(maxsize=64)
def parse_schema(content: bytes) -> Schema:
    """Return a schema from a message. If it is not one, return an empty schema, which allows every value."""
    return parse_json(content, Schema) or Schema()


def mask_defaults(schema: Schema, secret_keys: Container[str] = (), key: str = "") -> Schema:
    """Return a schema whose defaults are masked like any other value. Idempotent.

    A setting that has a secret type, or is one of *secret_keys*, loses its default.
    """
    if schema.secret or key in secret_keys:
        default = UNSET
    else:
        default = mask_value(schema.default, key=key if schema.can_sound_secret else "")
    return structs.replace(
        schema,
        default=default,
        any_of=tuple(mask_defaults(member, secret_keys, key) for member in schema.any_of),
        one_of=tuple(mask_defaults(member, secret_keys, key) for member in schema.one_of),
        properties={
            name: mask_defaults(part, secret_keys, f"{key}.{name}" if key else name)
            for name, part in schema.properties.items()
        },
    )


class SettingInfo(Struct, frozen=True, omit_defaults=True):
    """One setting of a service as operators see it, in a list or on a page."""

    key: str
    type: str
    """The result of `type_name`."""
    description: str = ""
    default: Any = None
    choices: tuple[Any, ...] = ()
    minimum: int | float | None = None
    maximum: int | float | None = None
    unit: str = ""
    variable: str = ""
    """The environment variable that overrides the setting on a worker."""
    secret: bool = False
    advanced: bool = False
    """True if few people need the setting."""
    nullable: bool = False
    """Whether the value can be `null`."""
    restart: bool = False
    """Whether a new value needs a restart of the workers."""
    help: str = ""
    """A longer text than the description."""
    examples: tuple[Any, ...] = ()
    pattern: str = ""
    """A regular expression for texts."""
    local: bool = False
    """Whether only the worker's own environment can set it."""
    differs: bool = False
    """Whether services have different defaults. Then there is none for all of them."""
    excludes_minimum: bool = False
    """Whether a value must be above the minimum."""
    excludes_maximum: bool = False
    """Whether a value must be below the maximum."""


@lru_cache(maxsize=64)
def describe_message(content: bytes) -> Sequence[SettingInfo]:
    """Return the settings in the schema of a message. A command needs them several times."""
    return describe(parse_schema(content))


def describe(schema: Schema) -> list[SettingInfo]:
    """Return the settings in a schema, in the order of the class. A nested model is listed field by field."""
    infos: dict[str, SettingInfo] = {}
    choices: defaultdict[str, list[Any]] = defaultdict(list)
    for key, part in schema.settings():
        if is_key(key) and not part.has_fields:
            infos[key] = _describe_one(key, part)
            # Members of a union can have fields in common, such as the tag that distinguishes them.
            choices[key] += infos[key].choices
    return [structs.replace(info, choices=tuple(choices[key])) for key, info in islice(infos.items(), MAX_SETTINGS)]


def _describe_one(key: str, schema: Schema) -> SettingInfo:
    option = next((option for option in schema.options if option.type != "null"), schema)
    return SettingInfo(
        key,
        type_name(schema),
        schema.description,
        None if schema.secret or schema.default is UNSET else schema.default,
        tuple(choice for option in schema.options for choice in option.choices),
        option.minimum if option.exclusive_minimum is None else option.exclusive_minimum,
        option.maximum if option.exclusive_maximum is None else option.exclusive_maximum,
        schema.unit,
        schema.variable,
        schema.secret is True,
        schema.advanced,
        any(option.type == "null" for option in schema.options),
        schema.restart,
        schema.help,
        schema.examples,
        option.pattern,
        schema.local,
        excludes_minimum=option.exclusive_minimum is not None,
        excludes_maximum=option.exclusive_maximum is not None,
    )


def type_name(schema: Schema) -> str:
    """Return what to type: `text`, `number`, `integer`, `boolean`, `choice`, `duration`, `list of text`, `object`...

    The members of a union are joined by ` or `.
    """
    names = [_type_name(option) for option in schema.options if option.type != "null"]
    return " or ".join(dict.fromkeys(names)) or "any value"


def _type_name(schema: Schema) -> str:
    if schema.choices:
        return "choice"
    if schema.items and schema.items.type not in ("", "array"):
        return f"list of {_type_name(schema.items)}"
    return _FORMATS.get(schema.format) or _TYPES.get(schema.type, "any value")

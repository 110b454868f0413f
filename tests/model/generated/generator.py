"""Ordinary settings classes from a seed. Types, defaults, aliases, options and validators are chosen independently."""

import random
from dataclasses import replace
from functools import cache, partial
from itertools import count

from pydantic import BaseModel
from pydantic.alias_generators import to_camel
from pydantic_settings import BaseSettings

from tests.model.generated.declarations import (
    TAG,
    Call,
    Dict,
    Field,
    Kind,
    Leaf,
    List,
    Model,
    OptionalModel,
    Union,
    find_aliases,
    types_below,
)
from tests.model.generated.source_code import evaluate, render_class, run_source
from tests.model.reference import Items, overlay
from tests.model.shapes import NUMBER, TEXT, Shape

MAX_DEPTH = 3

INTEGER = Leaf("Number", ("1", "2", "3"), (NUMBER,))
CHOICE = Leaf("Literal['low', 'mid', 'high']", ("'low'", "'mid'"), ("high", "low"))
SECRET = Leaf("SecretStr", ("SecretStr('hunter')", "SecretStr('swordfish')"), (TEXT,))
CONVERTED = Leaf("Annotated[str, AfterValidator(add_version)]", ("'http://a'", "'http://b'"), (TEXT,))
STRING = Leaf("str", ("'localhost'", "'remote'"), (TEXT,))
FLAG = Leaf("bool", ("True", "False"), (True, False))
LEAVES = [
    *3 * [INTEGER],
    *2 * [CHOICE],
    *2 * [SECRET],
    CONVERTED,
    STRING,
    Leaf("float", ("1.5", "2.25"), (NUMBER,)),
    FLAG,
    Leaf("Speed", ("Speed.SLOW", "Speed.AUTO"), ("fast", "slow")),
    Leaf("Annotated[Literal['on', 'off'], BeforeValidator(str.lower)]", ("'on'", "'off'"), ("on", "off")),
    Leaf("Number | None", ("None", "3"), (NUMBER, None)),
    Leaf("SecretStr | None", ("None", "None", "SecretStr('hunter')"), (TEXT, None)),
    Leaf("Path", ("Path('/srv')", "Path('localhost')"), (TEXT,)),
    Leaf("timedelta", ("timedelta(seconds=2)", "timedelta(minutes=1)"), (NUMBER,)),
    Leaf("Decimal", ("Decimal(1)", "Decimal(20)"), (NUMBER,)),
    Leaf("list[str]", ("[]", "['localhost', 'remote']"), (Items([TEXT, TEXT]), Items())),
    Leaf("tuple[Number, ...]", ("()", "(1, 2)"), (Items([NUMBER]),)),
]
"""Defaults share their words and numbers, so that masking too much shows."""

ENTRY_NAMES = [
    ("str", {"staff": "'staff'", "living-room": "'living-room'", "guests": "'guests'"}),
    ("str", {"free": "'free'", "pro": "'pro'", "trial": "'trial'"}),
    ("int", {"429": "429", "503": "503", "404": "404"}),
    ("Speed", {"slow": "Speed.SLOW", "fast": "Speed.FAST", "auto": "Speed.AUTO"}),
]

VALIDATORS = [
    """
@model_validator(mode='after')
def _check(self):
    assert self.{name} != 'never'
    return self""",
    """
@model_validator(mode='before')
@classmethod
def _copy(cls, values):
    return dict(values) if isinstance(values, dict) else values""",
    """
@pydantic.field_validator('{name}')
@classmethod
def _check(cls, value):
    assert value != 'never'
    return value""",
]

FILLING_VALIDATORS = {
    "before": """
@model_validator(mode='before')
@classmethod
def _fill_in(cls, values):
    if not isinstance(values, dict):
        return values
    return {{'{filled}': 'secure' if values.get('{flag}') else 'plain'}} | values""",
    "after": """
@model_validator(mode='after')
def _fill_in(self):
    if '{filled}' not in self.model_fields_set:
        self.{filled} = 'secure' if self.{flag} else 'plain'
    return self""",
}
"""They choose a field's value from a flag, unless the field was given."""
FILLED = "filled"
"""How the name of such a field starts."""
PARTIAL_UPDATE = "nested_model_default_partial_update"


def generate_shape(seed):
    """Return the shape of a new class. Its `source` is the code of that class."""
    generator = _Generator(random.Random(seed))
    root = generator.root()
    environment = generator.add_partial_update(root) or generator.environment(root)
    source = "\n\n".join([*map(render_class, generator.models), render_class(root, "base")])
    keys = generator.keys(root)
    return Shape(
        name=f"generated {seed}",
        define=partial(run_source, source),
        keys=keys,
        derived=tuple(key for key in keys if key.rpartition(".")[2].startswith(FILLED)),
        environment=environment,
        is_frozen="frozen" in root.config,
        has_union=generator.has_union,
        source=source,
        to_arguments=partial(_to_arguments, root),
        aliases=find_aliases(root),
    )


def _to_arguments(root, model, pushed, environment):
    """Return the arguments with which the plain class has the pushed values."""
    if PARTIAL_UPDATE not in root.config:
        root = _without_defaults(root, environment)
    elif _partial_update_sets_all_fields():
        root = _with_explicit_defaults(root, environment)
    arguments = root.merge(None, overlay(pushed, environment)).arguments
    return {name: evaluate(model, code) for name, code in root.render_arguments(arguments).items()}


@cache
def _partial_update_sets_all_fields():
    """Return whether a variable makes all fields of the default around it count as set, as before version 2.17."""

    class Section(BaseModel):
        given: int = 1
        other: int = 1

    class Plain(BaseSettings, nested_model_default_partial_update=True):
        probed_section: Section = Section()

    return "other" in Plain(probed_section={"given": 2}).probed_section.model_fields_set


def _with_explicit_defaults(root, environment):
    """Make all fields of the default around a variable count as set."""
    fields = dict(root.fields)
    for name in environment:
        model, arguments, _ = fields[name].default
        defaults = {field.name: field.default for field in model.fields.values()}
        fields[name] = replace(fields[name], default=Call(model, defaults | arguments))
    return replace(root, fields=fields)


def _without_defaults(model, environment):
    """Without partial updates, a variable replaces the whole default around it."""
    fields = dict(model.fields)
    for name, inner in environment.items():
        if isinstance(inner, dict):
            fields[name] = replace(fields[name], type=_without_defaults(fields[name].type, inner), default=None)
    return replace(model, fields=fields)


class _Generator:
    def __init__(self, random):
        self.models = []
        """The nested classes, in the order in which they must be defined."""
        self.has_union = False
        self._random = random
        self._numbers = count(1)

    def root(self):
        types = [self._container(1), self._type(1), INTEGER]
        root = Model("App", Kind.SETTINGS, self._fields(Kind.SETTINGS, types))
        self._add_options(root, extras=["forbid", "ignore", "allow"])
        return root

    def add_partial_update(self, root):
        """Sometimes turn that option on, and add a model with a dict. Return an environment that sets its number.

        The model is plain, because pydantic-settings dumps its default, which loses aliases and subclasses.
        """
        if "alias_generator" in root.config or not self._chance(0.3):
            return {}
        entries = Dict(*self._random.choice(ENTRY_NAMES), self._leaf(may_convert=False))
        if self._chance(0.3):
            entries = Dict(*self._random.choice(ENTRY_NAMES), entries)
        fields = [Field("port", INTEGER, "1"), Field("pools", entries, entries.example(self._random))]
        model = Model("Database", Kind.MODEL, {field.name: field for field in fields})
        self.models.append(model)
        root.fields["database"] = Field("database", model, model.example(self._random))
        # The plain class gets the pushed values as arguments, which the option would merge with the defaults.
        root.config[PARTIAL_UPDATE] = "'service' in base.model_config"
        return {"database": {"port": 7}}

    def keys(self, root):
        """Return the patterns of the values to push by key, in random order."""
        found = []
        queue = list(root.parts().items())
        for key, types in queue:  # The list grows during the loop.
            patterns = []
            for type_ in types:
                patterns += type_.patterns(self._random)
            found.append((key, patterns))
            names = dict.fromkeys(name for type_ in types for name in type_.parts())
            queue += [(f"{key}.{name}", types_below(types, name)) for name in names]
        self._random.shuffle(found)
        return dict(found)

    def environment(self, model):
        """Return a number that variables can set, as nested dicts. Empty if the way to it is not simple."""
        for name, field in model.fields.items():
            if field.alias or self._chance(0.3):
                continue
            if field.type is INTEGER:
                return {name: 7}
            is_plain_model = isinstance(field.type, Model) and field.type.kind is Kind.MODEL
            if is_plain_model and (inner := self.environment(field.type)):
                return {name: inner}
        return {}

    def _chance(self, probability):
        return self._random.random() < probability

    def _type(self, depth, *, may_convert=True):
        if depth <= MAX_DEPTH and self._chance(0.4):
            return self._container(depth)
        return self._leaf(may_convert=may_convert)

    def _leaf(self, *, may_convert):
        return self._random.choice([leaf for leaf in LEAVES if may_convert or leaf is not CONVERTED])

    def _container(self, depth):
        match self._random.choice(["model", "model", "optional", "tagged", "plain", "dict", "dict", "list"]):
            case "model":
                return self._model(depth)
            case "optional":
                return OptionalModel(self._union(depth, is_tagged=True) if self._chance(0.3) else self._model(depth))
            case "tagged":
                return self._union(depth, is_tagged=True)
            case "plain":
                return self._union(depth, is_tagged=False)
            case "dict":
                has_container = depth < MAX_DEPTH and self._chance(0.5)
                value = self._container(depth + 1) if has_container else self._leaf(may_convert=False)
                return Dict(*self._random.choice(ENTRY_NAMES), value)
            case "list":
                return List(self._model(depth))

    def _model(self, depth):
        kind = self._random.choice([Kind.MODEL, Kind.MODEL, *Kind])
        may_convert = not kind.is_dataclass
        types = [self._leaf(may_convert=may_convert)]
        types += [self._type(depth + 1, may_convert=may_convert) for _ in range(self._random.randint(1, 2))]
        model = Model(f"Part{next(self._numbers)}", kind, self._fields(kind, types))
        self._add_options(model, extras=["forbid", "ignore", "allow"] if not kind.is_dataclass else ["forbid"])
        if not kind.is_dataclass and self._chance(0.4):
            self._add_filled_field(model)
        self._define(model)
        return model

    def _add_filled_field(self, model):
        """Add a flag, and a field that a validator fills in. Its choice usually equals the field's default."""
        number = next(self._numbers)
        flag = Field(f"flag{number}", FLAG, default="False")
        filled = Field(f"{FILLED}{number}", STRING, default=self._random.choice(["'plain'", "'plain'", "''"]))
        model.fields |= {flag.name: flag, filled.name: filled}
        mode = "before" if "frozen" in model.config else self._random.choice(list(FILLING_VALIDATORS))
        model.validator += FILLING_VALIDATORS[mode].format(flag=flag.name, filled=filled.name)

    def _union(self, depth, *, is_tagged):
        """The members share a field, each with its own default. Without a tag, the second one requires a field."""
        shared = self._field(Kind.MODEL, self._type(depth + 1))
        self.has_union = True
        members = []
        for tag in ("first", "second"):
            fields = {}
            if is_tagged:
                fields[TAG] = Field(TAG, Leaf(f"Literal[{tag!r}]", (repr(tag),), (tag,)), default=repr(tag))
            own = self._field(Kind.MODEL, self._leaf(may_convert=True))
            fields[own.name] = own if is_tagged or not members else replace(own, default=None)
            fields[shared.name] = replace(shared, default=shared.type.example(self._random))
            member = Model(f"Part{next(self._numbers)}", Kind.MODEL, fields)
            self._add_options(member, extras=["forbid", "ignore"], may_generate_aliases=False)
            self._define(member)
            members.append(member)
        return Union(members, has_discriminator=is_tagged and self._chance(0.7))

    def _define(self, model):
        """Add a class, and sometimes a subclass with another default and a further field."""
        self.models.append(model)
        if not self._chance(0.15):
            return
        changed = self._random.choice([field for field in model.fields.values() if field.name != TAG])
        added = Field(f"only_in_subclass_{next(self._numbers)}", INTEGER, default="4")
        if "alias_generator" in model.config:
            added.alias = to_camel(added.name)
        changed = replace(changed, default=changed.type.example(self._random))
        fields = model.fields | {changed.name: changed, added.name: added}
        model.subclass = Model(f"Sub{model.name}", model.kind, fields, model.config, parent=model)
        self.models.append(model.subclass)

    def _fields(self, kind, types):
        fields = [self._field(kind, type_) for type_ in types]
        return {field.name: field for field in fields}

    def _field(self, kind, type_):
        number = next(self._numbers)
        field = Field(f"field_{'abcdefghijklmnopqrstuvwxyz'[number % 26]}{'x' * (number // 26)}", type_)
        field.default = type_.example(self._random)
        if isinstance(type_, Leaf):
            field.has_factory = self._chance(0.1) or (kind.is_dataclass and field.default.startswith("["))
        else:
            field.has_factory = self._chance(0.4) or kind.is_dataclass  # A dataclass refuses a mutable default.
        if kind is not Kind.DATACLASS and self._chance(0.25):
            field.alias = f"old_{number}"
            choices = f"validation_alias=AliasChoices({field.name!r}, {field.alias!r})"
            field.options = (self._random.choice([f"alias={field.alias!r}", choices]),)
        return field

    def _add_options(self, model, extras, *, may_generate_aliases=True):
        if self._chance(0.2):
            model.config["frozen"] = "True"
        if model.kind is Kind.DATACLASS:
            return
        if self._chance(0.4):
            model.config["extra"] = repr(self._random.choice(extras))
        if self._chance(0.15):
            model.config["populate_by_name"] = "True"
        if may_generate_aliases and self._chance(0.15):
            model.config["alias_generator"] = "to_camel"
            if any(other.kind is Kind.DATACLASS for other in self.models):
                model.config["populate_by_name"] = "True"  # The reference requires it.
            for field in model.fields.values():
                field.alias = field.alias or to_camel(field.name)
        if self._chance(0.3):
            name = self._random.choice([name for name in model.fields if name != TAG])
            model.validator = self._random.choice(VALIDATORS).format(name=name)

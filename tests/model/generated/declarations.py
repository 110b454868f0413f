"""The types that a generated class is made of, and what a push means for each of them.

This module is written from the manual, and imports nothing from the package. It never modifies an object. It works on
the *expression* that makes one: a push of `db.pool=5` turns the default `Db(port=6)` into `Db(port=6, pool=5)`, and
plain pydantic evaluates that.

An expression is source code for a leaf, a `Call` for a model, and a dict or list of expressions. Every type has:

- `annotation`: its source code.
- `example(random)`: an expression for a default.
- `patterns(random)`: values to push, with the placeholders of `shapes.py`.
- `parts()`: the types below it, by the name that follows the dot in a key.
- `merge(default, pushed)`: the expression after a push. *default* is None if there is no object to extend.
- `render(expression)`: the source code of an expression.
"""

from dataclasses import dataclass, field
from enum import Enum
from typing import Any, NamedTuple

from tests.model.reference import AmbiguousError, Items, Whole, rename


@dataclass(frozen=True)
class Leaf:
    annotation: str
    examples: tuple[str, ...]
    pushes: tuple[Any, ...]

    def example(self, random):
        return random.choice(self.examples)

    def patterns(self, random):
        return list(self.pushes)

    def parts(self):
        return {}

    def merge(self, default, pushed):
        return repr(pushed)

    def render(self, expression):
        return expression


@dataclass
class Field:
    name: str
    type: Any
    default: Any = None
    """An expression, or None if the field is required."""
    has_factory: bool = False
    alias: str = ""
    """The name under which the class takes the field, if that is not its own."""
    options: tuple[str, ...] = ()
    """Further arguments of `Field`."""

    @property
    def input_name(self):
        return self.alias or self.name


class Kind(Enum):
    MODEL = "BaseModel"
    SETTINGS = "BaseSettings"
    DATACLASS = "dataclasses.dataclass"
    PYDANTIC_DATACLASS = "pydantic.dataclasses.dataclass"

    @property
    def is_dataclass(self):
        return self in (Kind.DATACLASS, Kind.PYDANTIC_DATACLASS)


class Call(NamedTuple):
    """A call of a model's class, with expressions by field name."""

    model: Model
    arguments: dict
    is_validated: bool = False
    """Whether the arguments are input from a push. A default has Python values, which a dataclass does not convert."""


@dataclass(eq=False)
class Model:
    """A model, a nested settings class or a dataclass."""

    name: str
    kind: Kind
    fields: dict[str, Field]
    config: dict[str, str] = field(default_factory=dict)
    validator: str = ""
    parent: Model | None = None
    subclass: Model | None = None
    """A class that a default can be an instance of."""

    @property
    def annotation(self):
        return self.name

    def example(self, random):
        model = self.subclass or self
        share = random.choice([0, 0.6, 0.6])
        arguments = {}
        for name, declared in model.fields.items():
            if declared.default is None or (name != TAG and random.random() < share):
                arguments[name] = declared.type.example(random)
            if arguments.get(name) == declared.default:
                arguments.pop(name, None)  # `model_fields_set` may lose such a field: see the reference.
        if model.config.get("extra") == "'allow'" and share:
            arguments["undeclared"] = "7"
        return Call(model, arguments)

    def patterns(self, random):
        required = [name for name, declared in self.fields.items() if declared.default is None or name == TAG]
        patterns = []
        for _ in range(2):
            names = [*required, *random.sample(list(self.fields), random.randint(1, 2))]
            patterns.append({name: random.choice(self.fields[name].type.patterns(random)) for name in names})
        return patterns

    def parts(self):
        return {name: [declared.type] for name, declared in self.fields.items()}

    def merge(self, default, pushed):
        """A model keeps its class and its other arguments, even if it is pushed as a whole."""
        model, arguments, _ = default or Call(self, {})
        merged = dict(arguments)
        for name, value in pushed.items():
            if declared := model.fields.get(name):
                merged[name] = declared.type.merge(arguments.get(name, declared.default), value)
            else:
                merged[name] = repr(value)  # It belongs to another member of a union.
        return Call(model, merged, is_validated=True)

    def render(self, expression):
        model = expression.model
        arguments = ", ".join(f"{name}={code}" for name, code in model.render_arguments(expression.arguments).items())
        if model.kind is Kind.DATACLASS and expression.is_validated:
            return f"TypeAdapter({model.name}).validate_python(dict({arguments}))"
        return f"{model.name}({arguments})"

    def render_arguments(self, arguments):
        """Return source code by input name."""
        rendered = {}
        for name, expression in arguments.items():
            if declared := self.fields.get(name):
                rendered[declared.input_name] = declared.type.render(expression)
            else:
                rendered[name] = expression
        return rendered


@dataclass
class OptionalModel:
    model: Model | Union

    @property
    def annotation(self):
        return f"{self.model.annotation} | None"

    def example(self, random):
        return random.choice(["None", self.model.example(random)])

    def patterns(self, random):
        return [*self.model.patterns(random), None]

    def parts(self):
        return self.model.parts()

    def merge(self, default, pushed):
        if pushed is None:
            return "None"
        return self.model.merge(None if default == "None" else default, pushed)

    def render(self, expression):
        return expression if expression == "None" else self.model.render(expression)


TAG = "kind"
"""The field that tells the members of a tagged union apart."""


@dataclass
class Union:
    members: list[Model]
    has_discriminator: bool

    @property
    def annotation(self):
        members = " | ".join(member.annotation for member in self.members)
        return f"Annotated[{members}, Field(discriminator={TAG!r})]" if self.has_discriminator else members

    def example(self, random):
        return random.choice(self.members).example(random)

    def patterns(self, random):
        return [member.patterns(random)[0] for member in self.members]

    def parts(self):
        parts = {}
        for member in self.members:
            for name, declared in member.fields.items():
                parts.setdefault(name, []).append(declared.type)
        return parts

    def merge(self, default, pushed):
        """A tag selects its member. So does a name that the default lacks, unless it is a part under another tag."""
        present = default and (default.model.parent or default.model)
        if TAG in pushed:
            member = next(it for it in self.members if pushed[TAG] in it.fields[TAG].type.pushes)
            return member.merge(default if member is present else None, pushed)
        keeps_tag = present and TAG in present.fields and not isinstance(pushed, Whole)
        if keeps_tag or (present and pushed.keys() <= present.fields.keys()):
            return present.merge(default, pushed)
        matching = [member for member in self.members if pushed.keys() <= member.fields.keys()]
        if not matching:
            raise AmbiguousError(pushed)
        rendered = matching[0].render_arguments(matching[0].merge(None, pushed).arguments)
        return "{" + ", ".join(f"{name!r}: {code}" for name, code in rendered.items()) + "}"

    def render(self, expression):
        return expression if isinstance(expression, str) else expression.model.render(expression)


@dataclass
class Dict:
    key_annotation: str
    names: dict[str, str]
    """The source code of each entry's key, by its name in a push."""
    value: Any

    @property
    def annotation(self):
        return f"dict[{self.key_annotation}, {self.value.annotation}]"

    def example(self, random):
        return {name: self.value.example(random) for name in list(self.names)[: random.choice([0, 1, 2, 2])]}

    def patterns(self, random):
        patterns = []
        for size in (1, 0, 2):
            names = random.sample(list(self.names), size)
            patterns.append({name: random.choice(self.value.patterns(random)) for name in names})
        return patterns

    def parts(self):
        return {name: [self.value] for name in self.names}

    def merge(self, default, pushed):
        """Entries extend the default, and a whole dict replaces it."""
        merged = {} if isinstance(pushed, Whole) else dict(default or {})
        for name, value in pushed.items():
            merged[name] = self.value.merge(merged.get(name), value)
        return merged

    def render(self, expression):
        return "{" + ", ".join(f"{self.names[name]}: {self.value.render(it)}" for name, it in expression.items()) + "}"


@dataclass
class List:
    item: Model

    @property
    def annotation(self):
        return f"list[{self.item.annotation}]"

    def example(self, random):
        return [self.item.example(random) for _ in range(random.randint(0, 2))]

    def patterns(self, random):
        return [Items(self.item.patterns(random)), Items()]

    def parts(self):
        return {}

    def merge(self, default, pushed):
        """A list is one value, so its items are plain input."""
        return repr(rename(pushed, find_aliases(self.item)))

    def render(self, expression):
        if isinstance(expression, str):
            return expression
        return "[" + ", ".join(self.item.render(item) for item in expression) + "]"


def types_below(types, name):
    """Return the types that a name can have in a value of one of these types."""
    found = []
    for type_ in types:
        found += type_.parts().get(name, [])
    return found


def find_aliases(type_):
    """Return the input names of all fields in a type, by field name. A name has the same one in all classes."""
    match type_:
        case Model():
            aliases = {name: declared.input_name for name, declared in type_.fields.items()}
            inner = [*(declared.type for declared in type_.fields.values()), type_.subclass]
        case OptionalModel(inner_type) | List(inner_type) | Dict(value=inner_type):
            aliases, inner = {}, [inner_type]
        case Union():
            aliases, inner = {}, type_.members
        case _:
            return {}
    for other in inner:
        aliases |= find_aliases(other)
    return aliases

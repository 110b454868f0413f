"""Draws a type, its layers of values and one intention. This module imports nothing from the package."""

from collections.abc import Callable
from copy import deepcopy
from itertools import count
from random import Random
from typing import Any, Literal, NamedTuple

from pydantic import BaseModel, Secret, SecretStr

TTL_S = 3600
TEXTS = ("t{}", "Hello, w{}", "^/v[{}]+/", "[{}]", "{{n{}}}", 'say "h{}"', "{}", "a{}\nb", " p{} ", "1.{}0")
NAMES = ("pay", "mail", "v1.2", "sms")


class Backend(BaseModel):
    host: str
    port: int = 80


class SecretBackend(Backend):
    token: SecretStr


class Kind(NamedTuple):
    annotation: Any
    shape: str
    """The nesting, from the outside in, such as `dict list text`."""
    is_secret: bool = False
    has_secret_names: bool = False


KINDS = (
    Kind(list[str], "list text"),
    Kind(list[SecretStr], "list text", is_secret=True),
    Kind(list[int], "list integer"),
    Kind(list[float], "list number"),
    Kind(list[int | str], "list either"),
    Kind(dict[str, int], "dict integer"),
    Kind(dict[str, str], "dict text"),
    Kind(dict[str, int | str], "dict integer"),
    Kind(dict[str, SecretStr], "dict text", is_secret=True),
    Kind(dict[str, list[str]], "dict list text"),
    Kind(dict[str, dict[str, int]], "dict dict integer"),
    Kind(dict[str, dict[str, SecretStr]], "dict dict text", is_secret=True),
    Kind(dict[str, Backend], "dict model"),
    Kind(dict[str, SecretBackend], "dict model", is_secret=True),
    Kind(Secret[dict[str, str]], "dict text", is_secret=True, has_secret_names=True),
    Kind(int | str, "integer"),
    Kind(bool | str, "boolean"),
    Kind(SecretStr, "text", is_secret=True),
)


class Push(NamedTuple):
    is_to_group: bool
    path: tuple[str, ...]
    value: Any
    for_s: int = 0


class Intention(NamedTuple):
    verb: Literal["set", "delete", "append", "replace item", "delete item", "stop"]
    path: tuple[str, ...] = ()
    new: Any = None
    item: Any = None

    def apply_to(self, value: Any) -> Any:
        """Return a copy of a value with exactly this intention applied."""
        root = {"": deepcopy(value)}
        *parents, name = "", *self.path
        parent = root
        for step in parents:
            if step not in parent and self.verb == "delete":
                return value
            parent = parent.setdefault(step, {})
        match self.verb:
            case "set":
                parent[name] = self.new
            case "delete":
                parent.pop(name, None)
            case "append":
                parent.setdefault(name, []).append(self.new)
            case "replace item":
                items = parent.get(name, [])
                # If the item has expired, its replacement remains.
                kept = items if self.item in items else [*items, self.item]
                parent[name] = [self.new if item == self.item else item for item in kept]
            case "delete item":
                parent[name] = [item for item in parent.get(name, []) if item != self.item]
        return root[""]


class Case:
    """No text or number occurs twice, so each shows where it came from."""

    def __init__(self, seed: str) -> None:
        self.random = random = Random(seed)
        self._numbers = count(11)
        self.kind = random.choice(KINDS)
        self.shape = self.kind.shape.split()
        self.is_in_group = random.random() < 0.5
        has_default = self.shape[0] not in ("list", "dict") or random.random() < 0.5
        self.default = self.draw(self.shape) if has_default else type(self.draw(self.shape))()
        # Workers publish no secret default, so the user needs a pushed value to start from.
        self.pushes = self._draw_layer(is_to_group=False) if self.kind.is_secret or random.random() < 0.7 else []
        if self.is_in_group and random.random() < 0.5:
            self.pushes += self._draw_layer(is_to_group=True)
        if random.random() < 0.3:
            path = (random.choice(NAMES),) if self.shape[0] == "dict" else ()
            is_to_group = self.is_in_group and random.random() < 0.5
            self.pushes.append(Push(is_to_group, path, self.draw(self.shape[len(path) :]), TTL_S))

    def draw(self, shape: list[str]) -> Any:
        number = next(self._numbers)
        draws: dict[str, Callable[[], Any]] = {
            "list": lambda: [self.draw(shape[1:]) for _ in range(self.random.randint(1, 3))],
            "dict": lambda: {name: self.draw(shape[1:]) for name in self.random.sample(NAMES, 2)},
            "model": lambda: {"host": f"h{number}", "port": number} | self._draw_token(),
            "text": lambda: self.random.choice(TEXTS).format(number),
            "either": lambda: self.draw([self.random.choice(["text", "text", "integer"])]),
            "integer": lambda: number,
            "number": lambda: number + 0.5,
            "boolean": lambda: self.random.random() < 0.5,
        }
        return draws[shape[0]]()

    def _draw_token(self) -> dict[str, str]:
        return {"token": self.draw(["text"])} if self.kind.is_secret else {}

    def _draw_layer(self, *, is_to_group: bool) -> list[Push]:
        value = self.draw(self.shape)
        if isinstance(value, dict) and self.random.random() < 0.6:
            return [Push(is_to_group, (name,), item) for name, item in value.items()]
        return [Push(is_to_group, (), value)]

    def draw_intention(self, held: Any, *, can_stop: bool) -> Intention:
        """Return what the user wants to do to the value that workers hold."""
        last = self.pushes[-1] if self.pushes else None
        if can_stop and last and last.for_s and last.is_to_group == self.is_in_group and self.random.random() < 0.3:
            return Intention("stop", last.path)
        return self._draw_change((), held)

    def _draw_change(self, path: tuple[str, ...], value: Any) -> Intention:
        shape = self.shape[len(path) :]
        if shape[0] == "model":
            name = self.random.choice(list(value))
            return Intention("set", (*path, name), self.draw(["integer" if name == "port" else "text"]))
        if shape[0] == "list":
            verb = self.random.choice(["append", "replace item", "delete item"]) if value else "append"
            if verb == "replace item" and len(value) == 1:
                # Retyping the only item is retyping the list.
                return Intention("set", path, [self.draw(shape[1:])])
            return Intention(verb, path, self.draw(shape[1:]), self.random.choice(value or [None]))
        if shape[0] != "dict":
            return Intention("set", path, not value if shape[0] == "boolean" else self.draw(shape))

        names = [name for name in value if self._can_target((*path, name))]
        if not names or self.random.random() < 0.25:
            return Intention("set", (*path, "new"), self.draw(shape[1:]))
        name = self.random.choice(names)
        if self.random.random() < 0.4:
            return Intention("delete", (*path, name))
        return self._draw_change((*path, name), value[name])

    def _can_target(self, path: tuple[str, ...]) -> bool:
        return not self.kind.is_secret or path[0] in self.pushed_names

    @property
    def pushed_names(self) -> list[str]:
        """The entries of a dict that some push has set."""
        names: list[str] = []
        for push in self.pushes:
            names += push.path or push.value
        return names

    def draw_other_entry(self, held: Any, intention: Intention, *, is_to_group: bool) -> Push | None:
        """Return a push to an entry that the intention does not touch, if there is one."""
        if self.shape[0] != "dict":
            return None
        names = [name for name in held if (name,) != intention.path[:1]]
        if not names:
            return None
        return Push(is_to_group, (self.random.choice(names),), self.draw(self.shape[1:]))


def to_plain(value: Any) -> Any:
    """Return what a worker holds as JSON data, with its secrets revealed."""
    if isinstance(value, Secret | SecretStr):
        return to_plain(value.get_secret_value())
    if isinstance(value, BaseModel | dict):
        return {name: to_plain(item) for name, item in dict(value).items()}
    return [to_plain(item) for item in value] if isinstance(value, list) else value

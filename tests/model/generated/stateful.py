"""Classes with private state from a seed: clients, references to the parent, and subclasses of dict and list."""

import random
from collections import Counter, OrderedDict, defaultdict
from functools import cached_property, partial
from typing import Annotated, Any, NamedTuple

from pydantic import AfterValidator, BaseModel, RootModel, model_validator


def _refuse(*_arguments):
    raise TypeError("read-only")


class ReadOnlyDict(dict):
    __setitem__ = update = _refuse


class ReadOnlyList(list):
    __setitem__ = append = extend = _refuse


class Collection(NamedTuple):
    """A way to hold models."""

    annotation: str
    keys: tuple[str, ...] = ()
    """The names of the two entries. Empty for a sequence."""
    models: str = "self.cameras"
    keeps_models: bool = True
    """Whether the manual promises that an unchanged model keeps its connection."""

    def value(self, *urls):
        cameras = [{"url": url} for url in urls]
        return dict(zip(self.keys, cameras, strict=True)) if self.keys else cameras


_NAMES = ("door", "yard")
_VALUES = "self.cameras.values()"
COLLECTIONS = [
    Collection("dict[str, Camera]", _NAMES, _VALUES),
    Collection("list[Camera]"),
    Collection("dict[int, Camera]", ("1", "2"), _VALUES),
    Collection("OrderedDict[str, Camera]", _NAMES, _VALUES),
    Collection("Annotated[dict[str, Camera], AfterValidator(partial(defaultdict, Camera))]", _NAMES, _VALUES),
    Collection("Annotated[list[Camera], AfterValidator(ReadOnlyList)]", keeps_models=False),
    Collection("tuple[Camera, ...]", keeps_models=False),
    Collection("RootModel[list[Camera]]", models="self.cameras.root", keeps_models=False),
]

CLIENTS = [
    """
    _client: Any = None
    def client(self):
        if self._client is None:
            self._client = [self.url, self.days]
        return self._client""",
    """
    @cached_property
    def _connection(self):
        return [self.url, self.days]
    def client(self):
        return self._connection""",
    """
    _client: Any = None
    def connect(self):
        self._client = [self.url, self.days]
    def client(self):
        return self._client""",
]
"""Each client is a new list of the values that it was made from."""

HOOKS = ["def model_post_init(self, context):", "@model_validator(mode='after')\n    def _adopt(self):"]
COUNTS = [
    "Counter[str]",
    "OrderedDict[str, int]",
    "defaultdict[str, int]",
    "Annotated[dict[str, int], AfterValidator(ReadOnlyDict)]",
]

_SOURCE = """
class Camera(BaseModel):
    url: str = ''
    days: int | None = None
    _site: Any = None
    def proxy(self):
        return self._site and self._site.proxy
{client}

class App(base):
    debug: bool = False
    days: int = 7
    proxy: str = 'old'
    counts: {counts} = {{'a': 3}}
    cameras: {collection.annotation} = {default!r}
    def each(self):
        return list({collection.models})
    {hook}
        for camera in {collection.models}:
            camera._site = {parent}
            if camera.days is None:
                camera.days = self.days
        return {result}
"""
_CLASSES = (BaseModel, Counter, OrderedDict, ReadOnlyDict, ReadOnlyList, defaultdict)
_GLOBALS = {
    "__name__": __name__,
    "Annotated": Annotated,
    **{
        it.__name__: it for it in (*_CLASSES, AfterValidator, Any, RootModel, cached_property, model_validator, partial)
    },
}


class StatefulClass(NamedTuple):
    source: str
    collection: Collection

    def define(self, base):
        namespace = _GLOBALS | {"base": base}
        exec(self.source, namespace)
        return namespace["App"]


def generate_stateful_class(seed, number):
    """Return a class with two cameras. Consecutive numbers go through all collections."""
    choose = random.Random(seed).choice
    collection = COLLECTIONS[number % len(COLLECTIONS)]
    hook = choose(HOOKS)
    source = _SOURCE.format(
        client=choose(CLIENTS),
        counts=choose(COUNTS),
        collection=collection,
        default=collection.value("a", "b"),
        hook=hook,
        parent=choose(["self", "self", "None"]),
        result="self" if hook.startswith("@") else "None",
    )
    return StatefulClass(source, collection)

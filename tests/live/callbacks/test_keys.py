"""If a push accepts a key and changes its value, a callback on that key is called, and no other one is."""

from enum import Enum, IntEnum
from queue import SimpleQueue
from random import Random
from typing import Any, NamedTuple

import pytest
from pydantic import AliasChoices, BaseModel, Field, RootModel, create_model

from tars_settings import Settings
from tests.support.waiting import wait_until


class Room(Enum):
    KITCHEN = "kitchen"
    HALL = "hall"


class Pin(IntEnum):
    LAMP = 17
    FAN = 18


DICT_KEYS = {
    str: {"a": "a", "b": "b"},
    int: {"17": 17, "-3": -3},
    Room: {"kitchen": Room.KITCHEN, "hall": Room.HALL},
    Pin: {"17": Pin.LAMP, "18": Pin.FAN},
}
"""For each type of key, the keys of a dict by their names in a push."""


class Shape(NamedTuple):
    """A generated type whose leaves are integers."""

    annotation: Any
    default: Any
    leaves: list[list[list[str]]]
    """For each leaf, the names on the way to it. Each step has a name, and then its aliases."""


def generate_shape(random, depth):
    kind = random.choice(["model", "dict", "root"]) if depth else "leaf"
    if kind == "leaf":
        return Shape(int, 0, [[]])
    if kind == "model":
        fields, leaves = generate_fields(random, depth - 1)
        model = create_model("Section", __base__=BaseModel, **fields)
        return Shape(model, model(), leaves)
    key_type = random.choice(list(DICT_KEYS))
    entry = generate_shape(random, depth - 1)
    annotation = dict[key_type, entry.annotation]
    default = dict.fromkeys(DICT_KEYS[key_type].values(), entry.default)
    leaves = [[[name], *steps] for name in DICT_KEYS[key_type] for steps in entry.leaves]
    if kind == "root":
        return Shape(RootModel[annotation], RootModel[annotation](default), leaves)
    return Shape(annotation, default, leaves)


def generate_fields(random, depth):
    fields, leaves = {}, []
    for name in ("first_part", "second_part"):
        shape = generate_shape(random, random.randint(0, depth))
        alias, old_name = name.replace("_p", "P"), f"old_{name}"
        options, spellings = random.choice(
            [
                ({}, [name]),
                ({"alias": alias}, [name, alias]),
                ({"validation_alias": AliasChoices(name, old_name)}, [name, old_name]),
            ]
        )
        fields[name] = shape.annotation, Field(shape.default, **options)
        leaves += [[spellings, *steps] for steps in shape.leaves]
    return fields, leaves


class Base(Settings, service="wiring"):
    pass


def spell(random, leaf):
    return ".".join(random.choice(spellings) for spellings in leaf)


@pytest.mark.parametrize("seed", range(25))
def test_a_callback_follows_each_spelling_of_its_own_key_only(tars_fleet, seed):
    random = Random(seed)
    fields, leaves = generate_fields(random, depth=2)
    live = tars_fleet.join(create_model("Wiring", __base__=Base, **fields))
    keys = [spell(random, leaf) for leaf in leaves]
    calls = {key: SimpleQueue() for key in keys}
    watches = {key: live.watch(key) for key in keys}
    for key in keys:
        live.on_change(calls[key].put, key)

    for leaf, key in zip(leaves, keys, strict=True):
        before = live.current
        assert tars_fleet.push("wiring", {".".join(spellings[0] for spellings in leaf): 1}).is_ok
        assert live.current != before
        # A call for an earlier push, which changed another leaf, would have older settings.
        assert calls[key].get(timeout=30).new is live.current
        assert next(watches[key]).new is live.current
    assert all(queue.empty() for queue in calls.values())


def test_a_callback_follows_an_entry_that_is_spelt_like_another_members_alias(tars_fleet):
    class Cable(BaseModel):
        length_m: int = Field(default=1, alias="length")

    class Wiring(Base):
        link: Cable | dict[str, str] = {"length": "short"}

    live, calls = tars_fleet.join(Wiring), SimpleQueue()
    live.on_change(calls.put, "link.length")
    tars_fleet.push("wiring", {"link": {"length": "long"}})
    assert calls.get(timeout=30).new.link == {"length": "long"}


class Lamps(BaseModel, use_enum_values=True):
    by_room: dict[Room, int] = {}


class House(Base):
    flags: dict[bool, int] = {}
    weights: dict[float, int] = {}
    pins: dict[int, int] = {}
    rooms: dict[Room, int] = {}
    lamps: Lamps = Lamps()
    extra: Any = None
    levels: RootModel[dict[str, int]] = {}
    queue_region: str = Field("eu", validation_alias=AliasChoices("queue_region", "region"))
    store_region: str = Field("eu", validation_alias=AliasChoices("store_region", "region"))


@pytest.mark.parametrize(
    ("key", "other", "own"),
    [
        ("flags.true", {"flags.false": 1}, {"flags.true": 1}),
        ("weights.2", {"weights.3": 1}, {"weights.2": 1}),
        ("weights.0%2E50", {"weights.3": 1}, {"weights.0%2E5": 1}),
        ("rooms.KITCHEN", {"rooms.hall": 1}, {"rooms.kitchen": 1}),
        ("lamps.by_room.KITCHEN", {"lamps.by_room.hall": 1}, {"lamps.by_room.kitchen": 1}),
        ("extra.hosts.0", {"extra.port": 1}, {"extra.hosts": ["a"]}),
        ("levels.root", {"pins.1": 1}, {"levels.web": 1}),
        ("region", {"pins.1": 1}, {"queue_region": "us"}),
        ("region", {"pins.1": 1}, {"store_region": "us"}),
    ],
    ids=str,
)
def test_a_callback_follows_any_key_that_it_accepts(tars_fleet, key, other, own):
    live, calls = tars_fleet.join(House), []
    live.on_change(calls.append, key)
    for values in other, own:
        before = live.current
        assert tars_fleet.push("wiring", values, force=True).is_ok
        assert live.current != before
    wait_until(lambda: calls, timeout_s=10)
    assert [change.new for change in calls] == [live.current]


def test_an_entry_that_is_named_root_is_followed_by_itself(tars_fleet):
    tars_fleet.push("wiring", {"levels.root": 1})
    live, calls = tars_fleet.join(House), SimpleQueue()
    live.on_change(calls.put, "levels.root")
    tars_fleet.push("wiring", {"levels.web": 2})
    tars_fleet.push("wiring", {"levels.root": 3})
    assert calls.get(timeout=30).new.levels.root == {"root": 3, "web": 2}


@pytest.mark.parametrize("key", ["flags.maybe", "pins.lamp", "rooms.kichen"])
def test_an_entry_that_its_dict_cannot_have_is_refused(tars_fleet, key):
    live = tars_fleet.join(House)
    with pytest.raises(KeyError, match="name an entry that the dict can have, or the dict itself"):
        live.on_change(print, key)
    with pytest.raises(KeyError):
        live.watch(key)

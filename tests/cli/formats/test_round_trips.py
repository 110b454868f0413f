"""Whatever values a fleet had before: after a push, a file or `apply`, it has exactly the wanted ones."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import yaml
from hypothesis import HealthCheck, Phase, given, reject, settings
from hypothesis import strategies as st
from pydantic import BaseModel

from tars_settings import Live, Settings, join
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person
from tests.support.waiting import wait_for_worker

Values = dict[str, Any]
"""Values by key, such as `audio.gain`."""


class Equalizer(BaseModel):
    mid: int = 1
    treble: int = 1


class Audio(BaseModel):
    gain: float = 1.0
    device: str | None = None
    eq: Equalizer = Equalizer()


class Server(BaseModel):
    host: str
    port: int


class AppSettings(Settings, service="app", env_prefix="APP_", env_nested_delimiter="__"):
    title: str = "default"
    note: str | None = "default"
    rate: int = 5
    on: bool = False
    words: list[str] = ["default"]
    table: dict[str, Any] = {"default": 5}
    audio: Audio = Audio(gain=5, device="default", eq=Equalizer(mid=5))
    server: Server | None = None
    mixed: int | str = "default"
    anything: Any = "default"


DEFAULTS = {
    "title": "default",
    "note": "default",
    "rate": 5,
    "on": False,
    "words": ["default"],
    "table": {"default": 5},
    "audio.gain": 5,
    "audio.device": "default",
    "audio.eq.mid": 5,
    "audio.eq.treble": 1,
    "server": None,
    "mixed": "default",
    "anything": "default",
}

# fmt: off
SPECIAL_TEXTS = [
    "7", "007", "1.10", "1e3", "0x10", "inf", "null", "~", "true", "no", "12:30", "10m", "2026-01-31",
    "a,b", '"a"', "'a'", "[1]", '{"a":1}', "# a", "a # b", "a: b", "*a", "<<", "$a", "a\\nb", " ",
]
# fmt: on
TEXTS = st.sampled_from(SPECIAL_TEXTS) | st.text(st.characters(exclude_categories=["Cc", "Cs"]) | st.just("\n"))
NAMES = st.sampled_from(["", "a", "a b", "007", "1.10", "true", "example.org/a"])
INTEGERS = st.sampled_from([0, 1, 10**20])
FLOATS = st.sampled_from([0.5, 1e-07, 1e300])
ANYTHING = st.recursive(
    st.none() | st.booleans() | INTEGERS | FLOATS | TEXTS,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(NAMES, inner, max_size=2),
    max_leaves=3,
)
FIELDS = {
    "title": TEXTS,
    "note": TEXTS | st.none(),
    "rate": INTEGERS,
    "on": st.booleans(),
    "words": st.lists(TEXTS, max_size=2),
    "table": st.dictionaries(NAMES, ANYTHING, max_size=2),
    "audio.gain": FLOATS,
    "audio.device": TEXTS | st.none(),
    "audio.eq.mid": INTEGERS,
    "audio.eq.treble": INTEGERS,
    # No object is pushed with another one inside: after `a={"b": {"c": 1}}` and `unset a.b.c`, an empty `b` remains.
    "server": st.none() | st.fixed_dictionaries({"host": TEXTS, "port": INTEGERS}),
    "mixed": INTEGERS | TEXTS,
    "anything": INTEGERS | FLOATS | TEXTS | st.booleans() | st.lists(TEXTS | INTEGERS, max_size=2),
}


class Change(NamedTuple):
    """The values that a scope has and those that it shall have."""

    present: Values
    wanted: Values


@st.composite
def changes(draw: st.DrawFn, *keys: str) -> Change:
    """Return a change of these keys, or of all. It can also only remove values."""
    values = st.fixed_dictionaries({}, optional={key: FIELDS[key] for key in keys or FIELDS})
    present = draw(values)
    kept = draw(st.sets(st.sampled_from(sorted(present)))) if present else ()
    return Change(present, {key: present[key] for key in kept} | draw(st.just({}) | values))


def nest(values: Values) -> dict[str, Any]:
    """Return values as nested objects."""
    tree: dict[str, Any] = {}
    for key, value in values.items():
        *parents, name = key.split(".")
        inner = tree
        for parent in parents:
            inner = inner.setdefault(parent, {})
        inner[name] = value
    return tree


class YamlWriter(yaml.SafeDumper):
    """Writes all texts in quotation marks. PyYAML would write only those that YAML 1.1 needs, and `apply` reads 1.2."""


YamlWriter.add_representer(str, lambda writer, text: writer.represent_scalar("tag:yaml.org,2002:str", text, style='"'))


def to_yaml(values: Values) -> str:
    return yaml.dump(values, Dumper=YamlWriter)


def to_toml(values: Values, separator: str = "\n") -> str:
    return separator.join(f"{to_toml_value(name)} = {to_toml_value(value)}" for name, value in values.items())


def to_toml_value(value: Any) -> str:
    match value:
        case None:
            reject()  # TOML has no null.
        case list():
            return f"[{', '.join(map(to_toml_value, value))}]"
        case dict():
            return f"{{{to_toml(value, ', ')}}}"
    return json.dumps(value, ensure_ascii=False)


def to_env(values: Values) -> str:
    if not all(isinstance(values.get(key, ""), str) for key in ("mixed", "anything")):
        reject()  # In the environment, these are texts.
    return "\n".join(f"APP_{name.upper()}={to_env_text(value)}" for name, value in values.items())


def to_env_text(value: Any) -> str:
    if value is None:
        reject()  # A variable has no null, only the text `null`.
    text = value if isinstance(value, str) else json.dumps(value)
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


WRITERS = {".yaml": to_yaml, ".toml": to_toml, ".json": json.dumps, ".env": to_env}


class World(NamedTuple):
    """A fleet with one worker, its operator, and a directory for their files."""

    fleet: InMemoryFleet
    live: Live[AppSettings]
    ann: Person
    directory: Path

    def push(self, values: Values, scope: str = "app") -> None:
        """Give a scope these values and no others."""
        self.fleet.push(scope, values, unset=sorted(FIELDS.keys() - values))

    def write(self, suffix: str, values: Values) -> Path:
        """Write values to a file, as nested objects."""
        file = self.directory / f"values{suffix}"
        file.write_text(WRITERS[suffix](nest(values)), "utf-8")
        return file

    def check(self, values: Values) -> None:
        """Check that the fleet and the settings of the worker have these values and no others."""
        self.fleet.refresh()
        in_fleet, expected = self.fleet.values("app", "test"), nest(values)
        assert in_fleet == expected
        assert json.dumps(in_fleet, sort_keys=True) == json.dumps(expected, sort_keys=True), "in Python, 1 == True"
        assert self.live.current.model_dump() == nest(DEFAULTS | values)


@pytest.fixture
def world(tars_fleet: InMemoryFleet, tmp_path: Path) -> Iterator[World]:
    with join(AppSettings) as live:
        wait_for_worker(tars_fleet, "app")
        yield World(tars_fleet, live, Person("ann", tmp_path), tmp_path)


random_values = settings(
    derandomize=True,
    phases=[Phase.generate, Phase.shrink],  # Explaining a failure could take longer than a test may.
    # All examples of a test change one fleet.
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
with_examples = pytest.mark.parametrize("examples", [12, pytest.param(30, marks=pytest.mark.release)])


@with_examples
def test_a_push_with_unset_keys_leaves_exactly_the_wanted_values(world: World, examples: int) -> None:
    @settings(random_values, max_examples=examples)
    @given(changes())
    def check(change: Change) -> None:
        for values in change:
            world.push(values)
            world.check(values)

    check()


def test_a_push_that_repeats_the_last_value_can_unset_another_one(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("app", {"rate": 1})
    tars_fleet.push("app", {"title": "a"})
    tars_fleet.push("app", {"title": "a"}, unset=["rate"])
    assert tars_fleet.values("app") == {"title": "a"}


@with_examples
def test_a_pushed_file_and_unset_leave_exactly_the_wanted_values(world: World, examples: int) -> None:
    @settings(random_values, max_examples=examples)
    @given(changes(), st.sampled_from([".yaml", ".toml", ".json", ".env"]))
    def check(change: Change, suffix: str) -> None:
        file = world.write(suffix, change.wanted)
        world.push(change.present)
        world.ann.type("push", "app", "--file", file)
        if surplus := sorted(change.present.keys() - change.wanted):
            world.ann.type("unset", "app", *surplus)
        world.check(change.wanted)

    check()


@with_examples
def test_apply_with_prune_leaves_exactly_the_values_of_the_file(world: World, examples: int) -> None:
    @settings(random_values, max_examples=examples)
    @given(
        # The dicts of several scopes are mixed, so only one scope has any.
        changes("title", "note", "audio.gain", "audio.eq.mid"),
        changes(),
        changes("title", "note", "audio.device", "audio.eq.mid"),
        st.sampled_from([".yaml", ".toml", ".json"]),
    )
    def check(all_services: Change, service: Change, worker: Change, suffix: str) -> None:
        scopes = {"_all": all_services, "app": service, "app@test": worker}
        file = world.write(suffix, {scope: nest(change.wanted) for scope, change in scopes.items()})
        for scope, change in scopes.items():
            world.push(change.present, scope)
        world.ann.type("apply", file, "--prune")
        world.check(all_services.wanted | service.wanted | worker.wanted)

    check()

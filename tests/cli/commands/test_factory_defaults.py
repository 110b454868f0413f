"""A default from a `default_factory` is never published. Reads call it empty only if that is certain."""

import pytest
from pydantic import BaseModel, Field, SecretStr

from tars_settings import Settings
from tests.support.command_line import Person, Workers

pytestmark = pytest.mark.in_memory


class Route(BaseModel):
    hops: list[str] = Field(default_factory=list)


class App(Settings, service="app"):
    tags: list[str] = Field(default_factory=list)
    limits: dict[str, int] = Field(default_factory=dict)
    ports: set[int] = Field(default_factory=set)
    codes: frozenset[int] = Field(default_factory=frozenset)
    steps: tuple[int, ...] = Field(default_factory=tuple)
    direct: Route = Field(default_factory=Route)
    relayed: Route = Field(default_factory=lambda: Route(hops=["relay"]))
    mirrors: list[str] = Field(default_factory=lambda: ["eu"])
    vault: dict[str, SecretStr] = Field(default_factory=dict)


class Tagged(Settings, service="app"):
    tags: list[str] = Field(default_factory=lambda: ["new"])


def list_column(ann: Person, scope: str) -> dict[str, str]:
    _, *lines = ann.run("list", scope).stdout.splitlines()
    return dict(line.split()[:2] for line in lines)


def test_list_tells_empty_defaults_from_computed_ones(ann: Person, workers: Workers) -> None:
    held = workers.join("kitchen", App).current
    assert not any([held.tags, held.limits, held.ports, held.codes, held.steps, held.direct.hops])
    assert (held.relayed.hops, held.mirrors) == (["relay"], ["eu"])
    assert list_column(ann, "app") == {
        "tags": "empty",
        "limits": "empty",
        "ports": "empty",
        "codes": "empty",
        "steps": "empty",
        "direct.hops": "empty",
        "relayed.hops": "computed",
        "mirrors": "computed",
        "vault": "**********",
    }


@pytest.mark.parametrize(("key", "note"), [("mirrors", "each worker computes it."), ("vault", "it is secret.")])
def test_get_fails_for_an_unknown_default_and_says_why(ann: Person, workers: Workers, key: str, note: str) -> None:
    workers.join("kitchen", App)
    result = ann.run("get", "app", key)
    assert (result.exit_code, result.stdout) == (5, "null\n")
    assert note in result.stderr


def test_get_prints_an_empty_default(ann: Person, workers: Workers) -> None:
    workers.join("kitchen", App)
    values = [ann.read("get", "app", key) for key in ("tags", "limits", "direct")]
    assert values == [[], {}, {"direct.hops": []}]


@pytest.mark.parametrize(("key", "expected"), [("mirrors", ["eu"]), ("relayed", {"relayed.hops": ["relay"]})])
def test_get_names_the_query_that_tells_a_computed_default(
    ann: Person, workers: Workers, key: str, expected: object
) -> None:
    workers.join("kitchen", App)
    command = ann.type("get", "app", key, exit_code=5).partition("run: tars-settings ")[2]
    assert ann.read(*command.splitlines()[0].replace("WORKER", "kitchen").split()) == expected


def test_a_default_is_not_empty_if_one_class_computes_it(ann: Person, workers: Workers) -> None:
    workers.join("kitchen", App)
    workers.join("hall", App)
    workers.join("attic", Tagged)
    assert list_column(ann, "app")["tags"] == "computed"

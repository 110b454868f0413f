"""After a push of one part of an object, everything else in it is as before."""

from dataclasses import dataclass, field
from enum import Enum
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import AfterValidator, AliasPath, BaseModel, BeforeValidator, Field, RootModel, model_validator

from tars_settings import Settings
from tests.support.stored_fleets import StoredFleet

Milliseconds = Annotated[int, AfterValidator(lambda seconds: seconds * 1000)]
"""Another validation of a default would convert it again."""


class Audio(BaseModel):
    gain: int = Field(default=1, le=10)
    pause: Milliseconds = 0


class UsbAudio(Audio):
    port: str = "usb1"


class OpenAudio(Audio, extra="allow"):
    pass


class DeepAudio(Audio):
    level: int = Field(default=3, validation_alias=AliasPath("levels", "deep"))


class RootAudio(RootModel[Audio]):
    pass


class RootVolumes(RootModel[dict[str, int]]):
    pass


class Url(BaseModel):
    port: int = 80
    path: str = ""

    @model_validator(mode="after")
    def _add_slash(self) -> "Url":
        self.path = f"/{self.path}"
        return self


class Limits(BaseModel):
    low: int = 1
    high: int = 9

    @model_validator(mode="after")
    def _check(self) -> "Limits":
        if self.low > self.high:
            raise ValueError("low is above high")
        return self


class Node(BaseModel):
    name: str = ""
    pause: Milliseconds = 0
    child: "Node | None" = None


class Room(BaseModel):
    audio: Audio = Audio(pause=3)


class House(BaseModel):
    volumes: dict[str, int] = {}


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    lives: int = 9
    name: str = ""


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    tricks: int = 0
    name: str = "Rex"


class Database(BaseModel):
    host: str = "localhost"
    ssl_mode: Literal["prefer", "require"] = "prefer"
    level: Annotated[Literal["INFO", "DEBUG"], BeforeValidator(str.upper)] = "INFO"


class Console(BaseModel):
    colour: Literal["auto", "never"] = "auto"
    width: int = 80


class File(BaseModel):
    path: str


class Kind(Enum):
    LOCAL = "local"
    CLOUD = "cloud"


class Local(BaseModel):
    kind: Literal["local"] = "local"
    mode: Literal["fast", "exact"] = "fast"
    audio: Audio = Audio(gain=2)
    size: int = Field(default=1, alias="localSize")


class Cloud(BaseModel):
    kind: Literal["cloud"] = "cloud"
    audio: Audio = Audio(gain=3)
    size: int = Field(default=1, alias="cloudSize")


@dataclass
class Backend:
    retries: int = 1
    limits: Limits = field(default_factory=lambda: Limits(low=3))


@dataclass
class GpuBackend(Backend):
    device: int = 0


def push(fleet: StoredFleet, type_: Any, default: Any, *pushes: dict[str, Any]) -> Any:
    """Return the value that a worker uses after some pushes."""

    class AppSettings(Settings, service="app"):
        value: type_ = default

    for values in pushes:
        fleet.push("app", values)
    return AppSettings().value  # type: ignore[attr-defined]


AUDIO = Audio(pause=2)
HOUSE = House(volumes={"hall": 1})


@pytest.mark.parametrize(
    ("type_", "default", "pushed", "expected"),
    [
        (Audio, AUDIO, {"value.gain": 5}, "Audio(gain=5, pause=2000)"),
        (Audio, AUDIO, {"value.pause": 5}, "Audio(gain=1, pause=5000)"),
        (Audio, UsbAudio(port="usb7"), {"value.gain": 5}, "UsbAudio(gain=5, pause=0, port='usb7')"),
        (OpenAudio, OpenAudio(port=7), {"value.gain": 5}, "OpenAudio(gain=5, pause=0, port=7)"),
        (DeepAudio, DeepAudio(levels={"deep": 7}), {"value.gain": 5}, "DeepAudio(gain=5, pause=0, level=7)"),
        (RootAudio, RootAudio(AUDIO), {"value.gain": 5}, "RootAudio(root=Audio(gain=5, pause=2000))"),
        (Audio | None, None, {"value.gain": 5}, "Audio(gain=5, pause=0)"),
        (Room | None, None, {"value.audio.gain": 5}, "Room(audio=Audio(gain=5, pause=3000))"),
        (
            Node,
            Node(pause=1, child=Node(pause=2, child=Node(pause=3))),
            {"value.child.child.name": "x"},
            "Node(name='', pause=1000, child=Node(name='', pause=2000, child=Node(name='x', pause=3000, child=None)))",
        ),
        # Unions
        (Cat | Dog, Cat(name="Tom"), {"value.lives": 8}, "Cat(kind='cat', lives=8, name='Tom')"),
        (Cat | Dog, Cat(name="Tom"), {"value.kind": "dog", "value.tricks": 3}, "Dog(kind='dog', tricks=3, name='Rex')"),
        (Audio | Limits, AUDIO, {"value.high": 8}, "Limits(low=1, high=8)"),
        (Cat | Dog, Cat(name="Tom"), {"value.tricks": 3}, "Cat(kind='cat', lives=9, name='Tom')"),
        (Cat | Dog, Cat(name="Tom"), {"value": {"tricks": 3}}, "Dog(kind='dog', tricks=3, name='Rex')"),
        (Console | File, Console(), {"value": {"path": "a"}}, "File(path='a')"),
        (Console | File, Console(), {"value.path": "a"}, "File(path='a')"),
        (
            Local | Cloud,
            Local(),
            {"value.kind": "cloud", "value.audio.pause": 1},
            "Cloud(kind='cloud', audio=Audio(gain=3, pause=1000), size=1)",
        ),
        (
            Local | Cloud,
            Cloud(audio=AUDIO),
            {"value.size": 5},
            "Cloud(kind='cloud', audio=Audio(gain=1, pause=2000), size=5)",
        ),
        (
            list[Local | Cloud],
            [],
            {"value": [{"kind": "cloud", "size": 5}]},
            "[Cloud(kind='cloud', audio=Audio(gain=3, pause=0), size=5)]",
        ),
        # A `Literal` that is not a tag
        (
            Database,
            Database(host="db"),
            {"value.ssl_mode": "require"},
            "Database(host='db', ssl_mode='require', level='INFO')",
        ),
        (
            Database | File,
            Database(host="db"),
            {"value.level": "debug"},
            "Database(host='db', ssl_mode='prefer', level='DEBUG')",
        ),
        (Console | File, Console(width=9), {"value.colour": "never"}, "Console(colour='never', width=9)"),
        (
            Annotated[Local | Cloud, Field(discriminator="kind")],
            Local(localSize=4),
            {"value.mode": "exact"},
            "Local(kind='local', mode='exact', audio=Audio(gain=2, pause=0), size=4)",
        ),
        # Dataclasses
        (Backend | None, None, {"value.limits.high": 5}, "Backend(retries=1, limits=Limits(low=3, high=5))"),
        (
            Backend,
            GpuBackend(device=2),
            {"value.retries": 5},
            "GpuBackend(retries=5, limits=Limits(low=3, high=9), device=2)",
        ),
        # Entries of a dict
        (dict[int, Audio], {80: AUDIO}, {"value.80.gain": 5}, "{80: Audio(gain=5, pause=2000)}"),
        (
            dict[Kind, dict[str, int]],
            {Kind.LOCAL: {"a": 1}},
            {"value.local.b": 5},
            "{<Kind.LOCAL: 'local'>: {'a': 1, 'b': 5}}",
        ),
        (dict[str, int], {"hall": 1}, {"value.attic": 5}, "{'hall': 1, 'attic': 5}"),
        (dict[str, int], {"hall": 1}, {"value": {"attic": 5}}, "{'attic': 5}"),
        (RootVolumes, {"hall": 1}, {"value.attic": 5}, "RootVolumes(root={'hall': 1, 'attic': 5})"),
        (dict[str, dict[str, int]], {"hall": {"a": 1}}, {"value.hall.b": 5}, "{'hall': {'a': 1, 'b': 5}}"),
        (dict[str, Audio], {"hall": AUDIO}, {"value.hall.gain": 5}, "{'hall': Audio(gain=5, pause=2000)}"),
        (dict[str, Audio], {"hall": AUDIO}, {"value": {"hall": {"gain": 5}}}, "{'hall': Audio(gain=5, pause=0)}"),
        (House, HOUSE, {"value.volumes.attic": 5}, "House(volumes={'hall': 1, 'attic': 5})"),
        (House, HOUSE, {"value.volumes": {"attic": 5}}, "House(volumes={'attic': 5})"),
        (House, HOUSE, {"value": {"volumes": {"attic": 5}}}, "House(volumes={'attic': 5})"),
    ],
)
def test_a_push_of_a_part_changes_nothing_else(
    fleet: StoredFleet, type_: Any, default: Any, pushed: dict[str, Any], expected: str
) -> None:
    assert repr(push(fleet, type_, default, pushed)) == expected


def test_a_validator_of_the_whole_object_converts_nothing_again(fleet: StoredFleet) -> None:
    before, after = push(fleet, Url, Url(path="a")), push(fleet, Url, Url(path="a"), {"value.port": 81})
    assert (after.port, after.path) == (81, before.path)


@pytest.mark.parametrize("decorate", [dataclass, pydantic.dataclasses.dataclass], ids=["standard", "pydantic"])
@pytest.mark.parametrize("options", [{}, {"frozen": True, "slots": True}], ids=str)
def test_a_push_to_a_dataclass_validates_only_the_pushed_field(fleet: StoredFleet, decorate, options) -> None:
    @decorate(**options)
    class Retry:
        pause: Milliseconds = 0
        limit: Milliseconds = 0
        path: str = ""

        def __post_init__(self):
            object.__setattr__(self, "path", f"/{self.path}")

    default = Retry(pause=2, path="a")
    after = push(fleet, Retry, default, {"value.limit": "3"})
    assert (type(after), after.limit, after.pause, after.path) == (Retry, 3000, default.pause, "/a")
    assert push(fleet, Retry, default, {"value.limit": "soon"}).limit == 3000


def test_a_dataclass_keeps_its_model_validator_and_the_options_of_the_settings(fleet: StoredFleet) -> None:
    @dataclass
    class Range:
        name: str = "Wide"
        unit: str = "Hz"
        high: int = 9

        @model_validator(mode="after")
        def _check(self):
            assert self.high > 0
            return self

    class AppSettings(Settings, service="app", str_to_lower=True):
        band: Range = Field(default_factory=Range)

    fleet.push("app", {"band.name": "NARROW"})
    fleet.push("app", {"band.high": 0})
    assert AppSettings().band == Range(name="narrow", unit="Hz", high=9)


def test_an_entry_is_added_to_the_pushed_dict_and_not_to_the_default(fleet: StoredFleet) -> None:
    pushes = {"value": {"attic": 5}}, {"value.cellar": 6}
    assert push(fleet, dict[str, int], {"hall": 1}, *pushes) == {"attic": 5, "cellar": 6}


@pytest.mark.parametrize(("default", "pushed"), [(Limits(low=3), {"value.high": 2}), (AUDIO, {"value.gain": 11})])
def test_rules_of_a_nested_class_apply_to_a_push_of_a_part(
    fleet: StoredFleet, default: Any, pushed: dict[str, Any]
) -> None:
    assert push(fleet, type(default), default, pushed) == default


def test_a_default_made_of_other_settings_follows_them(fleet: StoredFleet) -> None:
    class AppSettings(Settings, service="app"):
        folder: str = "a"
        url: Url = Field(default_factory=lambda values: Url(path=values["folder"]))

    for pushed in ({}, {"url.port": 81}, {"folder": "b", "of_another_release": 1}):
        fleet.push("app", pushed)
    assert (AppSettings().url.port, AppSettings().url.path) == (81, AppSettings(folder="b").url.path)


class Mqtt(BaseModel):
    host: str = "localhost"
    tls: bool = False
    port: int = 1883


class PortAfter(Mqtt):
    @model_validator(mode="after")
    def _choose_port(self):
        if "port" not in self.model_fields_set:
            self.port = 8883 if self.tls else 1883
        return self


class PortBefore(Mqtt):
    @model_validator(mode="before")
    @classmethod
    def _choose_port(cls, values):
        return {"port": 8883 if values.get("tls") else 1883} | values


class RequiredPort(PortBefore):
    port: int


class PortInInit(Mqtt):
    def __init__(self, **values):
        super().__init__(**{"port": 8883 if values.get("tls") else 1883} | values)


class PortBesideToken(PortAfter):
    token: UUID = Field(default_factory=uuid4, exclude=True)


class PortOfRemoteHost(Mqtt):
    @model_validator(mode="after")
    def _choose_port(self):
        if self.host != "localhost" and "port" not in self.model_fields_set:
            self.port = 8883 if self.tls else 1883
        return self


class HostAndPort(Mqtt):
    @model_validator(mode="after")
    def _choose_both(self):
        if self.model_fields_set.isdisjoint({"host", "port"}):
            self.host, self.port = ("secure", 8883) if self.tls else ("plain", 1883)
        return self


@pytest.mark.parametrize(
    "model", [PortAfter, PortBefore, RequiredPort, PortInInit, PortBesideToken, PortOfRemoteHost, HostAndPort]
)
@pytest.mark.parametrize("arguments", [{}, {"host": "localhost"}, {"host": "pi"}, {"tls": True}, {"port": 1}], ids=str)
def test_a_validator_chooses_again_unless_the_default_was_given_the_field(tars_fleet, model, arguments) -> None:
    class AppSettings(Settings, service="app"):
        mqtt: model = model(**arguments)

    lives = [tars_fleet.join(AppSettings), tars_fleet.join(AppSettings(), instance="in-place")]
    pushed = {}
    for name, value in [("tls", True), ("tls", False), ("host", "hub"), ("tls", True), ("port", 1883)]:
        tars_fleet.push("app", {f"mqtt.{name}": value})
        pushed[name] = value
        for live in lives:
            assert live.current.mqtt.model_dump() == model(**arguments | pushed).model_dump()


Versioned = Annotated[str, AfterValidator(lambda url: f"{url}/v1")]


class Endpoints(BaseModel):
    urls: dict[str, Versioned]


class RegionalEndpoints(BaseModel):
    urls: dict[str, dict[int, Versioned]]


class WholeEndpoints(BaseModel):
    urls: Annotated[dict[str, str], AfterValidator(lambda urls: {name: f"{url}/v1" for name, url in urls.items()})]


class EndpointsWithValidator(BaseModel):
    urls: dict[str, str]

    @model_validator(mode="before")
    @classmethod
    def _add_version(cls, values):
        if not isinstance(values, dict):
            return values
        return {"urls": {name: f"{url}/v1" for name, url in values["urls"].items()}}


class RelativeEndpoints(BaseModel):
    urls: Annotated[dict[str, str], AfterValidator(lambda urls: urls | {"health": f"{urls['eu']}/health"})]


class EndpointModels(BaseModel):
    urls: dict[str, Url]


@pydantic.dataclasses.dataclass
class EndpointRecord:
    urls: dict[str, Versioned]


@pytest.mark.parametrize(
    ("model", "given", "pushed", "merged"),
    [
        (Endpoints, {"eu": "a"}, {"value.urls.us": "b"}, {"eu": "a", "us": "b"}),
        (Endpoints, {"eu": "a", "us": "b"}, {"value.urls.us": "b/v1"}, {"eu": "a", "us": "b/v1"}),
        (Endpoints, {"eu": "a"}, {"value.urls": {"us": "b"}}, {"us": "b"}),
        (RegionalEndpoints, {"eu": {1: "a", 2: "b"}}, {"value.urls.eu.2": "b/v1"}, {"eu": {1: "a", 2: "b/v1"}}),
        (WholeEndpoints, {"eu": "a"}, {"value.urls.us": "b"}, {"eu": "a", "us": "b"}),
        (EndpointsWithValidator, {"eu": "a"}, {"value.urls.us": "b"}, {"eu": "a", "us": "b"}),
        (RelativeEndpoints, {"eu": "a"}, {"value.urls.eu": "b"}, {"eu": "b"}),
        (EndpointModels, {"eu": {"path": "a"}}, {"value.urls.us.port": 1}, {"eu": {"path": "a"}, "us": {"port": 1}}),
        (EndpointRecord, {"eu": "a"}, {"value.urls.us": "b"}, {"eu": "a", "us": "b"}),
    ],
)
def test_the_other_entries_of_a_nested_dict_are_converted_once(fleet, model, given, pushed, merged) -> None:
    assert push(fleet, model, model(urls=given), pushed) == model(urls=merged)


@dataclass
class Box[T]:
    content: T
    spare: T | None = None


def test_a_generic_dataclass_keeps_its_other_fields_and_its_own_type_argument(fleet) -> None:
    class AppSettings(Settings, service="app", str_to_lower=True):
        url: Box[Versioned] = Box("a")
        pause: Box[Milliseconds] | None = Box(1)

    before = AppSettings()
    fleet.push("app", {"url.spare": "B", "pause.spare": "2"})
    after = AppSettings()
    assert (after.url, after.pause) == (Box(before.url.content, "b/v1"), Box(before.pause.content, 2000))


class Job(BaseModel):
    timeout: int = 1
    root: str = "data"
    cache: str = "cache"

    @model_validator(mode="after")
    def convert(self):
        self.timeout, self.cache = self.timeout * 1000, f"{self.root}/{self.cache}"
        return self


@pytest.mark.parametrize("validates_default", [True, False])
@pytest.mark.parametrize("pushed", [{"timeout": 5}, {"root": "other"}])
def test_an_after_validator_converts_a_pushed_value_once(tars_fleet, pushed, validates_default):
    class App(Settings, service="app", validate_default=validates_default):
        job: Job = Job()

    live = tars_fleet.join(App)
    tars_fleet.push("app", {f"job.{name}": value for name, value in pushed.items()})
    assert live.current.job == Job(**pushed)

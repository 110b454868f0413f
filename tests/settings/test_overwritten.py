"""A pushed value that the class's own code discards is reported as overridden. One that it converts is applied."""

from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr, model_validator

from tars_settings import Settings, explain, fetch
from tests.support.command_line import Person


class Db(BaseModel):
    host: str = "db"
    port: int = 1


class Base(Settings, service="app"):
    stage: str = "test"
    hosts: list[str] = Field(["a", "b"], validation_alias=AliasChoices("hosts", "servers"))
    db: Db = Db()


class InInit(Base):
    def __init__(self, **values):
        super().__init__(**values)
        self.hosts = ["fixed"]


class InPostInit(Base):
    def model_post_init(self, context):
        self.hosts[:] = ["fixed"]


class InBeforeValidator(Base):
    @model_validator(mode="before")
    @classmethod
    def fix(cls, values):
        return values | {"hosts": ["fixed"]}


class InProduction(Base):
    @model_validator(mode="after")
    def fix(self):
        if self.stage == "production":
            self.hosts, self.db.port = ["fixed"], 1
        return self


@pytest.mark.parametrize("model", [InInit, InPostInit, InBeforeValidator])
@pytest.mark.parametrize("key", ["hosts", "servers"])
def test_a_discarded_value_is_not_reported_as_applied(tars_fleet, model, key):
    settings = model()
    tars_fleet.join(settings)
    assert tars_fleet.push("app", {key: ["c"]}).summary.startswith("0 of 1 worker applied it")
    assert settings.hosts == ["fixed"]
    assert tars_fleet.push("app", {"stage": "beta"}).summary == "1 of 1 worker applied it"


def test_the_report_follows_other_pushes_and_survives_a_restart(tars_fleet):
    live = tars_fleet.join(InProduction)
    tars_fleet.push("app", {"hosts": ["c"], "db": {"host": "new", "port": 2}})
    assert (live.current.hosts, live.status.hidden) == (["c"], ())
    tars_fleet.push("app", {"stage": "production"})
    assert (live.current.db, live.status.hidden) == (Db(host="new", port=1), ("db.port", "hosts"))
    live = tars_fleet.join(InProduction)
    assert live.status.hidden == ("db.port", "hosts")
    tars_fleet.push("app", unset=["stage"])
    assert (live.current.hosts, live.status.hidden) == (["c"], ())


def test_a_required_or_a_preprocessed_setting_does_not_hide_a_discarded_one(tars_fleet):
    class App(InInit):
        workers: int
        ports: list[int] = []

        @model_validator(mode="before")
        @classmethod
        def prepare(cls, values):
            ports = [port.removeprefix(":") for port in values.get("ports", ())]
            capped = {"workers": min(values["workers"], 8)} if "workers" in values else {}
            return values | capped | {"ports": ports}

    tars_fleet.push("app", {"workers": 9, "ports": [":80"], "hosts": ["c"]})
    live = tars_fleet.join(App)
    assert (live.current.workers, live.current.ports, live.status.hidden) == (8, [80], ("hosts",))


@pytest.mark.parametrize(
    "values",
    [
        {"level": "info"},
        {"level": "debug"},
        {"workers": 99},
        {"hosts": ["b", "a"]},
        {"folder": "data"},
        {"limits.A": 1},
    ],
    ids=str,
)
def test_a_normalised_value_is_applied_and_validated_last(tars_fleet, values):
    built = []

    class App(Base):
        level: str = "INFO"
        workers: int = 1
        folder: Path = Path("data")
        limits: dict[str, int] = {}

        @model_validator(mode="after")
        def normalise(self):
            self.level, self.workers = self.level.upper(), min(self.workers, 8)
            self.hosts, self.folder = sorted(self.hosts), self.folder.absolute()
            self.limits = {name.lower(): limit for name, limit in self.limits.items()}
            built.append(self.model_dump())
            return self

    live = tars_fleet.join(App)
    assert not tars_fleet.push("app", values).notes
    assert built[-1] == live.current.model_dump()


def test_the_advice_for_a_discarded_value_names_the_code_and_not_a_local_value(tars_fleet, tmp_path):
    tars_fleet.join(InInit)
    tars_fleet.push("app", {"hosts": ["c"]})
    ann = Person("ann", tmp_path)
    assert "Change that code, or unset the value" in " ".join(ann.type("status").split())
    ann.type("unset", "app", "hosts")
    assert "Change that code" not in " ".join(ann.type("status").split())


@pytest.mark.parametrize("is_instance", [False, True], ids=["class", "instance"])
def test_explain_names_the_application_as_the_source_of_what_replaced_a_pushed_value(tars_fleet, is_instance):
    tars_fleet.join(InInit() if is_instance else InInit)
    tars_fleet.push("app", {"hosts": ["c"], "stage": "beta"})
    hosts, stage = tars_fleet.ask(tars_fleet.workers(), ["hosts", "stage"])["app@test"].settings
    assert (hosts.value, hosts.source) == (["fixed"], "assignment: by the application")
    assert hosts.hides[0].startswith('["c"] from fleet')
    assert stage.source.startswith("fleet")


@pytest.mark.parametrize("kind", ["class", "instance", "unjoined"])
def test_explain_in_the_process_names_the_application_too(tars_fleet, kind):
    tars_fleet.push("app", {"hosts": ["c"], "stage": "beta"})
    settings = fetch(InInit)
    if kind == "class":
        settings = tars_fleet.join(InInit).current
    elif kind == "instance":
        tars_fleet.join(settings)
    hosts = explain(settings, "hosts")
    assert (hosts.value, [origin.source for origin in hosts.origins]) == (["fixed"], ["assignment", "fleet", "default"])
    assert explain(settings, "stage").winner.source == "fleet"
    assert explain(settings.model_copy(), "hosts").winner is None


def test_a_required_setting_that_is_discarded_is_reported_beside_one_that_is_converted(tars_fleet):
    class App(Base):
        port: int
        url: str
        workers: int

        def model_post_init(self, context):
            self.port = 8000
            self.url, self.workers = f"{self.url}/v1", min(self.workers, 8)

    tars_fleet.push("app", {"port": 9000, "url": "a", "workers": 9})
    live = tars_fleet.join(App)
    assert (live.current.port, live.current.url, live.current.workers) == (8000, "a/v1", 8)
    assert live.status.hidden == ("port",)
    assert tars_fleet.push("app", {"port": 9001}).summary.startswith("0 of 1 worker applied it")


class PortInValidator(Db):
    @model_validator(mode="after")
    def fix(self):
        self.port = 1
        return self


class PortInPostInit(Db):
    def model_post_init(self, context):
        if self.host == "new":
            self.port = 1


class PortInInit(Db):
    def __init__(self, **values):
        super().__init__(**values)
        self.port = 1


@dataclass
class PortInDataclass:
    host: str = "db"
    port: int = 1

    def __post_init__(self):
        self.port = 1


@pytest.mark.parametrize("model", [PortInValidator, PortInPostInit, PortInInit, PortInDataclass])
@pytest.mark.parametrize("key", ["main", "optional", "by_name.eu"])
def test_a_value_that_a_nested_model_discards_is_not_reported_as_applied(tars_fleet, model, key):
    class App(Base):
        main: model = model()
        optional: model | None = None
        by_name: dict[str, model] = {}

    live = tars_fleet.join(App)
    assert tars_fleet.push("app", {f"{key}.host": "new"}).summary == "1 of 1 worker applied it"
    assert tars_fleet.push("app", {f"{key}.port": 2}).summary.startswith("0 of 1 worker applied it")
    held = live.current.by_name.get("eu") or getattr(live.current, key)
    assert (held.host, held.port, live.status.hidden) == ("new", 1, (f"{key}.port",))
    assert not tars_fleet.push("app", {f"{key}.port": 1}).notes


class DebugAfter(BaseModel):
    stage: str = "test"
    debug: bool = False

    @model_validator(mode="after")
    def fix(self):
        if self.stage == "production" and self.debug:
            self.debug = False
        return self


class DebugBefore(BaseModel):
    stage: str = "test"
    debug: bool = False

    @model_validator(mode="before")
    @classmethod
    def fix(cls, values):
        return values | {"debug": False} if values.get("stage") == "production" else values


@pytest.mark.parametrize("model", [DebugAfter, DebugBefore])
def test_a_switch_that_a_nested_model_turns_back_is_reported(tars_fleet, model):
    class App(Base):
        web: model | None = None

    live = tars_fleet.join(App)
    tars_fleet.push("app", {"web.debug": True})
    assert (live.current.web.debug, live.status.hidden) == (True, ())
    tars_fleet.push("app", {"web.stage": "production"})
    assert (live.current.web.debug, live.status.hidden) == (False, ("web.debug",))


@pytest.mark.parametrize(
    "values",
    [
        {"level": "info"},
        {"workers": 99},
        {"port": 0},
        {"user": None},
        {"folder": "data"},
        {"password": "hunter-two"},
        {"old_workers": 3},
        {"timeout": 30},
    ],
    ids=str,
)
def test_a_value_that_a_nested_model_converts_is_applied_and_validated_last(tars_fleet, values):
    built, folders = [], []

    class Server(BaseModel):
        level: str = "INFO"
        workers: int = 8
        old_workers: int | None = None
        port: int = 80
        user: str | None = "web"
        folder: str = "files"
        password: SecretStr = SecretStr("")
        timeout: timedelta = timedelta(seconds=1)

        def model_post_init(self, context):
            self.folder = f"/srv/{self.folder}"
            folders.append(self.folder)
            self.level, self.workers = self.level.upper(), min(self.workers, 8)
            self.port = self.port or 80
            if self.user is None:
                self.user = "web"
            if self.old_workers:
                self.workers, self.old_workers = self.old_workers, None
            self._password = self.password
            self.password = SecretStr("")
            built.append(dict(self))

    class App(Base):
        server: Server | None = None

    live = tars_fleet.join(App)
    tars_fleet.push("app", {"server": values}, force=True)
    assert (live.status.hidden, live.status.refused) == ((), ())
    assert built[-1] == dict(live.current.server)
    assert {Path(folder).name for folder in folders} <= {"files", "data"}


def test_a_value_that_a_nested_model_converts_is_not_validated_again(tars_fleet):
    built = []

    class Server(BaseModel):
        timeout: timedelta = timedelta(seconds=1)
        url: str = ""

        def model_post_init(self, context):
            self.url = f"http://{self.url}"
            built.append(self.timeout)

    class App(Base):
        server: Server | None = None

    tars_fleet.join(App)
    tars_fleet.push("app", {"server": {"timeout": 30, "url": "a"}}, force=True)
    assert built == [timedelta(seconds=30)]


@pytest.mark.parametrize(("key", "other", "default"), [("device", "cuda", "auto"), ("port", 1, None)])
def test_pushing_a_default_that_the_class_resolves_is_applied(tars_fleet, key, other, default):
    class App(Base):
        device: str = "auto"
        port: int | None = None

        @model_validator(mode="after")
        def resolve(self):
            if self.device == "auto":
                self.device = "cpu"
            self.port = self.port or 8000
            return self

    live = tars_fleet.join(App)
    tars_fleet.push("app", {key: other})
    assert tars_fleet.push("app", {key: default}).summary == "1 of 1 worker applied it"
    assert (live.current.device, live.current.port) == ("cpu", 8000)


@pytest.mark.parametrize("model", [InInit, InProduction])
def test_pushing_a_default_that_the_class_discards_is_not_applied(tars_fleet, model):
    live = tars_fleet.join(model)
    tars_fleet.push("app", {"stage": "production", "hosts": ["a", "b"]})
    assert (live.current.hosts, live.status.hidden) == (["fixed"], ("hosts",))

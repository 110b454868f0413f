"""What a push keeps, what it leaves alone, and how often it runs the application's validators."""

import dataclasses
import gc
import secrets
import socket
import threading
from collections import Counter, deque
from functools import cached_property
from itertools import count
from pathlib import Path
from typing import Any, Literal

import pytest
from pydantic import BaseModel, Field, FilePath, PrivateAttr, field_validator, model_validator
from pydantic_settings import BaseSettings

from tars_settings import Settings, explain, join
from tests.settings.state.patterns import (
    Base,
    CachedPlain,
    Client,
    DataclassLogin,
    HashAfter,
    HashSetBehindTheScenes,
    HashThenErase,
    LazyProperty,
    log,
    url_of,
)
from tests.support.waiting import wait_until

modes = pytest.mark.parametrize("joins_instance", [False, True], ids=["class", "instance"])


# Generated values


@modes
def test_a_factory_result_stays_even_if_two_calls_agree(tars_fleet, joins_instance):
    now = [0]

    class Run(BaseModel):
        started: int = Field(default_factory=lambda: now[0])

    class App(Base):
        started: int = Field(default_factory=lambda: now[0])
        run: Run = Field(default_factory=Run)
        labels: dict[str, int] = Field(default_factory=lambda: {"started": now[0]})
        folder: str = ""
        _started: int = PrivateAttr(default_factory=lambda: now[0])

        def model_post_init(self, context):
            self.folder = f"{self.url}/{self.started}"

    instance = App() if joins_instance else None
    now[0] += joins_instance
    with join(instance or App) as live:
        for url in ("a", "b"):
            now[0] += 1
            tars_fleet.push("app", {"url": url})
            for it in filter(None, (instance, live.current)):
                assert (it.started, it.run.started, it.labels, it._started) == (0, 0, {"started": 0}, 0)
                assert it.folder == f"{url}/0"


def test_a_factory_that_repeats_its_result_once_is_not_asked_again(tars_fleet):
    shards = iter([0, 0, *range(1, 99)])

    class App(Base):
        shard: int = Field(default_factory=lambda: next(shards) if is_counting else 0)
        key: str = Field(default_factory=secrets.token_hex)

        def model_post_init(self, context):
            self._topic = f"{self.key}/{self.shard}/{self.rate}"

    is_counting = False
    with join(App) as live:
        tars_fleet.settle()
        next(shards)
        is_counting = True
        tars_fleet.push("app", {"rate": 2}, force=True)
        assert (live.current.shard, live.current._topic) == (0, f"{live.current.key}/0/2")


def test_a_rollback_restores_a_generated_value_unless_its_source_has_changed(tars_fleet):
    with join(HashAfter) as live:
        first = live.current.digest
        tars_fleet.push("app", {"digest": "salt:pushed"})
        tars_fleet.roll_back("app")
        assert live.current.digest == first
        tars_fleet.push("app", {"digest": "salt:pushed"})
        tars_fleet.push("app", {"url": "new"})
        tars_fleet.push("app", unset=["digest"])
        assert url_of(live.current.digest) == "new"


def test_an_assignment_before_join_does_not_freeze_a_generated_value(tars_fleet):
    settings = HashSetBehindTheScenes()
    settings.rate = 7
    with join(settings):
        tars_fleet.push("app", {"url": "new"})
        assert (settings.rate, url_of(settings.digest)) == (7, "new")


def test_pushing_what_the_application_has_assigned_updates_a_cached_property(tars_fleet):
    settings = CachedPlain()
    with join(settings):
        assert settings.client.url == "old"
        settings.url = "new"
        assert tars_fleet.push("app", {"url": "new"}).applied
        assert settings.client.url == "new"


@modes
def test_pushing_the_default_updates_what_reads_model_fields_set(tars_fleet, joins_instance):
    class App(Base):
        @cached_property
        def explicit(self):
            return set(self.model_fields_set)

    instance = App() if joins_instance else None
    with join(instance or App) as live:
        assert not (instance or live.current).explicit
        tars_fleet.push("app", {"url": "old"})
        assert (instance or live.current).explicit == {"url"}


def test_a_push_that_the_environment_overrides_rebuilds_nothing(tars_fleet, monkeypatch):
    monkeypatch.setenv("URL", "local")
    with join(HashSetBehindTheScenes) as live:
        first = live.current.digest
        tars_fleet.push("app", {"url": "new", "of_another_release": 1}, force=True)
        assert live.current.digest == first


def test_a_client_whose_server_is_down_is_not_kept_for_a_new_url(tars_fleet):
    reachable = {"old"}

    class App(Base):
        client: Any = None

        @field_validator("client")
        @classmethod
        def _connect(cls, value, info):
            if info.data["url"] not in reachable:
                raise ValueError("unreachable")
            return Client(info.data["url"])

    with join(App) as live:
        reachable.clear()
        assert tars_fleet.push("app", {"rate": 2}).applied
        assert tars_fleet.push("app", {"url": "new"}, force=True).refused
        assert live.current.url == live.current.client.url == "old"


@pytest.mark.parametrize(("reachable_now", "url"), [({"old"}, "old"), ({"new"}, "new"), (set(), "old")])
def test_a_nested_default_never_lends_its_client_to_a_new_url(tars_fleet, reachable_now, url):
    reachable = {"old"}

    class Server(BaseModel):
        url: str = "old"
        client: Any = None

        def model_post_init(self, context):
            if self.client is None:
                if self.url not in reachable:
                    raise ValueError("unreachable")
                self.client = Client(self.url)

    class App(Base):
        server: Server = Server()

    with join(App) as live:
        tars_fleet.settle()
        reachable = reachable_now
        result = tars_fleet.push("app", {"server.url": "new"}, force=True)
        assert live.current.server.url == live.current.server.client.url == url
        assert bool(result.applied) == (url == "new")


def test_a_dataclass_default_keeps_an_argument_that_the_class_could_also_derive(tars_fleet):
    class App(Base):
        login: DataclassLogin = Field(default_factory=lambda: DataclassLogin(label="given"))

    with join(App) as live:
        tars_fleet.push("app", {"login.url": "new"})
        assert (live.current.login.label, url_of(live.current.login.digest)) == ("given", "new")


def test_a_kept_value_does_not_count_as_set(tars_fleet):
    class App(Base):
        key: str = Field(default_factory=secrets.token_hex)

        def model_post_init(self, context):
            self._header = f"{self.key}/{self.rate}"

    with join(App) as live:
        key = live.current.key
        tars_fleet.push("app", {"rate": 2})
        assert (live.current._header, live.current.model_fields_set) == (f"{key}/2", {"rate"})


def test_a_nested_pool_survives_a_push_of_a_field_that_is_only_checked(tars_fleet):
    class Pooled(BaseModel):
        size: int = 1
        _pool: Any = PrivateAttr(default_factory=Client)

        @model_validator(mode="after")
        def _check(self):
            if self.size < 1:
                raise ValueError("empty")
            return self

    class App(Base):
        db: Pooled = Field(default_factory=Pooled)

    with join(App) as live:
        pool = live.current.db._pool
        tars_fleet.push("app", {"db.size": 2})
        assert live.current.db._pool is pool


def test_another_member_of_a_union_keeps_nothing_of_the_previous_one(tars_fleet):
    class Cat(BaseModel):
        kind: Literal["cat"] = "cat"
        name: str = Field(default_factory=lambda: f"cat-{secrets.token_hex()}")

    class Dog(BaseModel):
        kind: Literal["dog"] = "dog"
        name: str = Field(default_factory=lambda: f"dog-{secrets.token_hex()}")

    class App(Base):
        pet: Cat | Dog = Field(default_factory=Cat, discriminator="kind")

    with join(App) as live:
        tars_fleet.push("app", {"pet": {"kind": "dog"}})
        assert live.current.pet.name.startswith("dog")


def test_a_lock_that_a_helper_chooses_follows_its_setting(tars_fleet):
    locks = {"old": threading.Lock(), "new": threading.Lock()}

    def choose_lock(settings):
        settings._lock = locks[settings.url]

    class App(Base):
        def model_post_init(self, context):
            choose_lock(self)

    with join(App) as live:
        tars_fleet.push("app", {"url": "new"})
        assert live.current._lock is locks["new"]


def test_a_new_client_and_the_settings_go_on_sharing_one_lock(tars_fleet):
    class App(Base):
        def model_post_init(self, context):
            self._lock = threading.Lock()
            self._client = {"url": self.url, "lock": self._lock}

    settings = App()
    with join(settings):
        tars_fleet.push("app", {"url": "new"})
        assert settings._client == {"url": "new", "lock": settings._lock}


def test_a_reference_to_the_parent_is_never_carried_over(tars_fleet):
    class App(Base):
        db: Db = Field(default_factory=Db)

        def model_post_init(self, context):
            self.db._parent = self

    with join(App()) as live:
        assert live.current.db._parent is live.current


def test_reload_updates_the_hash_of_an_erased_value_and_the_secret_of_a_nested_class(tars_fleet):
    class Vault(BaseSettings, secrets_dir="secrets"):
        password: str = ""

    class App(HashThenErase, env_file=".env"):
        vault: Vault = Field(default_factory=Vault)

    Path("secrets").mkdir()
    Path("secrets", "password").write_text("old")
    with join(App) as live:
        tars_fleet.settle()
        Path(".env").write_text("URL=new\n")
        Path("secrets", "password").write_text("new")
        live.reload()
        wait_until(lambda: (url_of(live.current._digest), live.current.vault.password) == ("new", "new"))


# The application's objects


@dataclasses.dataclass
class Connection:
    sock: socket.socket = dataclasses.field(default_factory=socket.socket)

    def __del__(self):
        self.sock.close()


class Connected(Base):
    field: Any = Field(default_factory=Connection)
    argument: Any = None

    def model_post_init(self, context):
        self._private = Connection() if self.url else None

    @cached_property
    def cached(self):
        return Connection()


def test_a_push_closes_no_connection_that_is_in_use(tars_fleet):
    settings = Connected(argument=Connection())
    with join(settings):
        for values in ({"rate": 2}, {"url": "new"}, {"rate": 3}):
            assert settings.cached
            assert tars_fleet.push("app", values).applied
            gc.collect()
            in_use = settings.field, settings.argument, settings._private, settings.cached
            assert all(connection.sock.fileno() >= 0 for connection in in_use)


def test_a_push_copies_no_private_or_cached_object(tars_fleet):
    copies = []

    class Table(dict):
        def __copy__(self):
            copies.append(self)
            return Table(self)

    class App(Base):
        def model_post_init(self, context):
            self._table = Table(url=self.url)

        @cached_property
        def table(self):
            return Table()

    settings = App()
    with join(settings):
        table = settings.table
        tars_fleet.push("app", {"url": "new"})
        assert settings.table is table
        assert (settings._table, copies) == ({"url": "new"}, [])


def test_private_state_that_the_application_builds_up_survives_pushes(tars_fleet):
    class App(Base):
        _handlers: dict = PrivateAttr(default_factory=dict)
        _client: Any = None
        _sent: int = 0
        _calls: Counter = PrivateAttr(default_factory=Counter)

        def model_post_init(self, context):
            self._recent = deque(maxlen=len(self.url))

        def register(self, name, handler):
            self._handlers[name] = handler

        def dispatch(self, name):
            return self._handlers[name](self.url) if name in self._handlers else None

        def connect(self):
            if self._client is None:
                self._client = Client(self.url)
            return self._client

        def send(self):
            if self._client is None:
                raise RuntimeError("not connected")
            self._client.referrer = self.url
            return self._client

        def count(self, name):
            report = {}
            if self._sent < 9 and self._calls[name] < 9 and self._handlers:
                self._sent += 1
                self._calls[name] += 1
                report[self.url] = self._handlers
            return report

    settings = App()
    settings.register("echo", str)
    with join(settings):
        client = settings.connect()
        settings.count("echo")
        tars_fleet.push("app", {"url": "newer"})
        settings._recent.append(1)
        tars_fleet.push("app", {"rate": 2})
        assert (settings.dispatch("echo"), settings.send()) == ("newer", client)
        assert (settings._sent, settings._calls) == (1, {"echo": 1})
        assert (list(settings._recent), settings._recent.maxlen) == ([1], 5)


def test_using_live_current_does_not_cost_the_instance_its_lazy_state(tars_fleet):
    settings = LazyProperty()
    with join(settings) as live:
        tars_fleet.settle()
        client = settings.client
        assert live.current.client is not client
        tars_fleet.push("app", {"rate": 2})
        assert settings.client is client


def test_an_object_that_the_application_assigns_over_a_factory_stays(tars_fleet):
    class App(Base):
        client: Any = Field(default_factory=Client)

        def model_post_init(self, context):
            log(self)

    settings = App()
    settings.client = own = Client()
    with join(settings):
        tars_fleet.push("app", {"rate": 2})
        assert settings.client is own
        assert explain(settings, "client").winner.source == "assignment"


def authenticate(settings):
    settings.session.url = settings.db.url = settings.url


class Db(BaseModel):
    url: str = ""


class Authenticated(Base):
    session: Any = Field(default_factory=Client)
    db: Db = Db()

    def model_post_init(self, context):
        authenticate(self)


@modes
def test_a_dry_run_writes_into_nothing_that_is_in_use(tars_fleet, joins_instance):
    instance = Authenticated(db=Db()) if joins_instance else None
    with join(instance or Authenticated) as live:
        tars_fleet.settle()
        assert not tars_fleet.check("app", {"url": "proposed"})
        for it in filter(None, (instance, live.current)):
            assert (it.session.url, it.db.url) == ("old", "old")
        tars_fleet.push("app", {"url": "new"})
        for it in filter(None, (instance, live.current)):
            assert (it.session.url, it.db.url) == ("new", "new")


def test_a_dry_run_does_not_write_into_a_value_that_is_exempt_from_validation(tars_fleet, tmp_path):
    file = tmp_path / "file"
    file.touch()

    class App(Base):
        files: list[FilePath] = [file]

        def model_post_init(self, context):
            self.files.append(file.with_name(self.url))

    with join(App) as live:
        tars_fleet.settle()
        file.unlink()
        tars_fleet.check("app", {"url": "proposed"})
        assert [path.name for path in live.current.files] == ["file", "old"]


@pytest.mark.parametrize("key", ["db.url", "url"])
def test_a_push_during_a_slow_cached_property_is_not_lost(tars_fleet, key):
    is_connecting, may_finish = threading.Event(), threading.Event()

    class App(Base):
        db: Db = Db()

        @cached_property
        def client(self):
            urls = {"db.url": self.db.url, "url": self.url}
            is_connecting.set()
            may_finish.wait()
            return Client(urls[key])

    settings = App()
    with join(settings):
        thread = threading.Thread(target=lambda: settings.client, daemon=True)
        thread.start()
        wait_until(is_connecting.is_set)
        assert tars_fleet.push("app", {key: "new"}).applied
        may_finish.set()
        thread.join()
        assert settings.client.url == "new"


# The number of validations, as the manual states it


def counting(base, runs):
    class App(base):
        @model_validator(mode="after")
        def _count(self):
            runs.append(self.rate)
            return self

    return App


class Plain(Settings, service="app"):
    rate: int = 1


class WithFactories(Plain):
    token: str = Field(default_factory=secrets.token_hex)
    _client: Any = PrivateAttr(default_factory=Client)


class WithValidatorToken(WithFactories):
    serial: int = 0

    def model_post_init(self, context, serials=count(1)):  # noqa: B008
        self.serial = self.serial or next(serials)


@modes
@pytest.mark.parametrize(("base", "per_push"), [(Plain, 1), (WithFactories, 1), (WithValidatorToken, 3)])
def test_validators_run_once_for_a_check_and_at_most_three_times_for_a_push(tars_fleet, base, per_push, joins_instance):
    runs = []
    model = counting(base, runs)
    with join(model() if joins_instance else model):
        tars_fleet.settle()
        assert not tars_fleet.check("app", {"rate": 2})
        assert tars_fleet.push("app", {"rate": 3}, force=True).applied
        tars_fleet.settle()
    assert (runs.count(2), runs.count(3)) == (1, per_push)


@modes
def test_a_cached_property_is_not_kept_for_a_model_of_another_class(tars_fleet, joins_instance):
    class Redis(BaseModel):
        kind: Literal["redis"] = "redis"
        host: str = "db"

        @cached_property
        def address(self):
            return f"redis://{self.host}"

    class Postgres(BaseModel):
        kind: Literal["postgres"] = "postgres"
        host: str = "db"

        @cached_property
        def address(self):
            return f"postgres://{self.host}"

    class App(Base):
        store: Redis | Postgres = Field(default=Redis(), discriminator="kind")

    instance = App() if joins_instance else None
    with join(instance or App) as live:
        for it in filter(None, (instance, live.current)):
            assert it.store.address == "redis://db"
        tars_fleet.push("app", {"store": {"kind": "postgres"}})
        for it in filter(None, (instance, live.current)):
            assert it.store.address == "postgres://db"

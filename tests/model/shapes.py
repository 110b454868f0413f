"""Settings classes as applications really write them. Add a shape for each new bug report.

A shape is a function that defines a class on a given base: `Settings` for workers, `BaseSettings` for their twins.
`Number` is an int that the host can reject.
"""

import re
import secrets
import threading
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cached_property, wraps
from typing import Annotated, Any, Literal

from pydantic import (
    AfterValidator,
    AliasChoices,
    BaseModel,
    ConfigDict,
    Field,
    PrivateAttr,
    SecretStr,
    computed_field,
    field_validator,
    model_validator,
)
from pydantic.alias_generators import to_camel

from tests.model.reference import overlay, rename

# ruff: noqa: N803 - `Number` is a type.

NUMBER = "number"
TEXT = "text"
"""In the pattern of a value, these stand for a new number, and for one as a string."""
VERSION_SUFFIX = "/v1"
"""What a converting validator appends to a string."""


@dataclass(frozen=True, eq=False)
class Shape:
    name: str
    define: Callable
    keys: dict
    """The patterns of the values to push, by key."""
    defaults: dict = field(default_factory=dict)
    """What a push of a part extends, by key: the defaults of dicts, and the arguments of default models."""
    models: tuple = ()
    """The keys in `defaults` that are models. Pushing a whole object does not replace their defaults."""
    derived: tuple = ()
    """Keys that may change because another key is pushed."""
    generated: dict = field(default_factory=dict)
    """Attributes that differ between any two objects, each with the keys that it may change with."""
    probe: Callable = lambda settings: None
    """Reads derived state that is not a field."""
    environment: dict = field(default_factory=dict)
    """What the environment of one host sets."""
    aliases: dict = field(default_factory=dict)
    """The names under which the plain class takes its fields."""
    compacts: bool = False
    """Whether histories can be long enough for a journal to be compacted. They take several times as long."""
    copy: dict | None = None
    """If set, the application joins `model_copy(update=...)` of its object."""
    arguments: tuple = ()
    """The keys that the class's own `__init__` passes on."""
    renames: dict = field(default_factory=dict)
    """The new names of fields in the next release, which `define` returns for `renamed=True`."""
    restart_only: tuple = ()
    """The keys that the application reads only at startup."""
    is_frozen: bool = False
    """Whether the class is frozen, so that no instance of it can be joined."""
    has_union: bool = False
    """Whether a pushed field can belong to another member of a union than the one in use."""
    source: str = ""
    """The code of a generated class."""
    to_arguments: Callable | None = None
    """Replaces `defaults`. It gets the plain class, the pushed values and the environment."""

    def without_aliases(self, value):
        """Return a value from an answer with field names. A list is shown as pushed, and a response has aliases."""
        names = {}
        for name, alias in self.aliases.items():
            names |= {alias: name, to_camel(name): name}
        return rename(value, names)


SHAPES: list[Shape] = []


def shape(keys, **options):
    return lambda define: SHAPES.append(Shape(define.__name__, define, keys, **options))


class Client:
    """Like a connection, it is equal only to itself."""

    def __init__(self, address):
        self.address = address


@shape({"rate": [NUMBER], "name": [TEXT]}, environment={"name": "local"}, compacts=True)
def flat(base, Number):
    class App(base):
        rate: Number = 1
        name: str = "app"

    return App


@shape({"low": [NUMBER], "high": [NUMBER], "backend": [TEXT]}, compacts=True)
def cross_field(base, Number):
    class App(base):
        low: int = 0
        high: int = 2999
        backend: str = "production"

        @model_validator(mode="after")
        def _check(self):
            if self.low > self.high:
                raise ValueError("low is above high")
            return self

    return App


@shape({"low": [NUMBER], "high": [NUMBER]}, environment={"low": 1500})
def field_validator_reads_another_field(base, Number):
    class App(base):
        low: Number = 0
        high: Number = 3999

        @field_validator("high")
        @classmethod
        def _check(cls, high, info):
            if high < info.data.get("low", 0):
                raise ValueError("high is below low")
            return high

    return App


@shape(
    {"db": [{"port": NUMBER}, {"port": NUMBER, "pool": NUMBER}], "db.port": [NUMBER], "db.pool": [NUMBER]},
    environment={"db": {"pool": 7}},
)
def nested(base, Number):
    class Db(BaseModel):
        port: Number = 5
        pool: Number = 2

    class App(base):
        db: Db = Db()

    return App


@shape(
    {"db": [{"pool": NUMBER}], "db.pool": [NUMBER], "db.port": [NUMBER]}, defaults={"db": {"port": 6}}, models=("db",)
)
def frozen_default_with_arguments(base, Number):
    class Db(BaseModel):
        model_config = ConfigDict(frozen=True)
        port: Number = 5
        pool: Number = 2

    class App(base):
        db: Db = Db(port=6)

    return App


@shape({"pool.low": [NUMBER], "pool.high": [NUMBER], "pool": [{"low": NUMBER, "high": NUMBER}]})
def nested_cross_field(base, Number):
    class Pool(BaseModel):
        low: int = 0
        high: int = 2999

        @model_validator(mode="after")
        def _check(self):
            if self.low > self.high:
                raise ValueError("low is above high")
            return self

    class App(base):
        pool: Pool = Field(default_factory=Pool)

    return App


@shape({"proxy": [None, {"port": NUMBER}], "proxy.port": [NUMBER], "spare.port": [NUMBER], "spare": [None]})
def optional_models(base, Number):
    class Proxy(BaseModel):
        host: str = "proxy"
        port: Number = 80

    class App(base):
        proxy: Proxy | None = Proxy()
        spare: Proxy | None = None

    return App


def _select_engine(model, pushed, environment):
    """Return the plain class's arguments. Only the default's own member keeps the default's values."""
    values = overlay(pushed, environment)
    if "engine" in values and values["engine"].get("kind") != "cloud":
        return overlay({"engine": model.model_fields["engine"].default.model_dump()}, values)
    return values


@shape(
    {
        "engine.kind": ["cloud", "local"],
        "engine": [{"kind": "cloud", "port": NUMBER}, {"kind": "cloud"}, {"kind": "local"}],
        "engine.port": [NUMBER],
        "engine.timeout": [NUMBER],
    },
    environment={"engine": {"timeout": 10}},
    has_union=True,
    to_arguments=_select_engine,
)
def union_with_partial_update(base, Number):
    class Local(BaseModel):
        kind: Literal["local"] = "local"
        port: Number = 90
        timeout: Number = 5

    class Cloud(BaseModel):
        kind: Literal["cloud"] = "cloud"
        port: Number = 443
        timeout: Number = 30

    class App(base):
        # The plain class does without the option, with which pydantic-settings 2.14 mixes the members.
        model_config = ConfigDict(nested_model_default_partial_update="service" in base.model_config)
        engine: Local | Cloud = Field(Local(kind="local", port=91, timeout=6), discriminator="kind")

    return App


def _entries(name):
    return {"quotas": [{"hall": NUMBER}, {name: NUMBER}, {}], f"quotas.{name}": [NUMBER], "quotas.staff": [NUMBER]}


@shape(_entries("kitchen"), defaults={"quotas": {"guests": 5, "staff": 9}})
def dict_with_plain_names(base, Number):
    class App(base):
        quotas: dict[str, Number] = {"guests": 5, "staff": 9}

    return App


SHAPES.append(replace(SHAPES[-1], name="dict_with_odd_names", keys=_entries("living-room")))


@shape(
    {
        "db": [{"port": NUMBER}, {"options": {"a": NUMBER}}],
        "db.options": [{"b": NUMBER}],
        "db.options.timeout": [NUMBER],
    },
    defaults={"db.options": {"sslmode": 1, "timeout": 10}},
)
def dict_in_a_model(base, Number):
    class Db(BaseModel):
        port: Number = 5
        options: dict[str, Number] = {"sslmode": 1, "timeout": 10}

    class App(base):
        db: Db = Db()

    return App


@shape(
    {
        "devices": [{"a-1": {"rate": NUMBER}}, {"b": {"gain": NUMBER}}],
        "devices.a-1": [{"gain": NUMBER}],
        "devices.a-1.rate": [NUMBER],
        "devices.b.rate": [NUMBER],
    }
)
def models_in_a_dict(base, Number):
    class Device(BaseModel):
        rate: Number = 1
        gain: Number = 2

    class App(base):
        devices: dict[str, Device] = {}

    return App


@shape({"rate": [NUMBER], "db.port": [NUMBER], "db": [{"port": NUMBER}]}, aliases={"rate": "RATE_LIMIT"})
def aliases(base, Number):
    class Db(BaseModel):
        port: Number = Field(default=5, validation_alias=AliasChoices("portNumber", "port"))

    class App(base):
        rate: Number = Field(default=1, alias="RATE_LIMIT")
        db: Db = Db()

    return App


@shape({"threshold": [NUMBER], "rate": [NUMBER]}, renames={"threshold": "gate"})
def renamed_setting(base, Number, renamed=False):
    class Old(base):
        threshold: Number = 50
        rate: Number = 1

    class New(base):
        gate: Number = Field(default=50, validation_alias=AliasChoices("gate", "threshold"))
        rate: Number = 1

    return New if renamed else Old


@shape({"token": [TEXT], "db.password": [TEXT], "db.port": [NUMBER]})
def secret_values(base, Number):
    class Db(BaseModel):
        password: SecretStr = SecretStr("default")
        port: Number = 5

    class App(base):
        token: SecretStr | None = None
        db: Db = Db()

    return App


@shape(
    {"port": [NUMBER], "rate": [NUMBER]}, generated={"pool": ["port"]}, probe=lambda app: (app.url, app.pool.address)
)
def cached_properties(base, Number):
    class App(base):
        port: Number = 80
        rate: Number = 1

        @cached_property
        def url(self):
            return f"http://host:{self.port}"

        @cached_property
        def pool(self):
            return Client(self.url)

    return App


@shape(
    {"blocked": [TEXT], "rate": [NUMBER], "db.port": [NUMBER]},
    generated={"_lock": [], "_salt": [], "_client": ["rate"]},
    probe=lambda app: (app._pattern.pattern, app.db._dsn, app._client.address),
)
def private_attributes(base, Number):
    class Db(BaseModel):
        port: Number = 5
        _dsn: str = ""

        def model_post_init(self, context):
            self._dsn = f"db:{self.port}"

    class App(base):
        blocked: str = "spam"
        rate: Number = 1
        db: Db = Db()
        _lock = PrivateAttr(default_factory=threading.Lock)

        def model_post_init(self, context):
            self._pattern = re.compile(self.blocked)
            self._salt = secrets.token_hex()
            self._client = Client(self.rate)

    return App


@shape(
    {"rate": [NUMBER], "auth.lifetime": [NUMBER], "auth": [{"lifetime": NUMBER}], "key": [TEXT]},
    generated={"key": ["key"], "run": [], "auth.key": [], "auth.salt": []},
    probe=lambda app: app.topic == f"{app.rate}/{app.run}",
)
def generated_values(base, Number):
    class Auth(BaseModel):
        key: str = Field(default_factory=secrets.token_hex)
        salt: str = ""
        lifetime: Number = 60

        @model_validator(mode="after")
        def _generate(self):
            self.salt = self.salt or secrets.token_hex()
            return self

    class App(base):
        rate: Number = 1
        run: str = Field(default_factory=secrets.token_hex)
        key: str = ""
        auth: Auth = Field(default_factory=Auth)
        _topic: str = ""

        @model_validator(mode="after")
        def _generate(self):
            if not self.key:
                self.key = secrets.token_hex()
            self._topic = f"{self.rate}/{self.run}"
            return self

        @property
        def topic(self):
            return self._topic

    return App


@shape({"name": [TEXT], "cache.ttl": [NUMBER], "cache.prefix": [TEXT]}, derived=("cache.prefix", "cache.url"))
def inherit_unless_set(base, Number):
    class Cache(BaseModel):
        ttl: Number = 60
        prefix: str | None = None
        url: str = ""

        @model_validator(mode="after")
        def _derive(self):
            self.url = self.url or f"cache?ttl={self.ttl}"
            return self

    class App(base):
        name: str = "shop"
        cache: Cache = Field(default_factory=Cache)

        @model_validator(mode="after")
        def _inherit(self):
            if "prefix" not in self.cache.model_fields_set:
                self.cache.prefix = f"{self.name}:"
            return self

    return App


@shape({"rate": [NUMBER], "burst": [NUMBER]}, derived=("burst",), probe=lambda app: app.model_dump()["total"])
def computed_fields(base, Number):
    class App(base):
        rate: Number = 1
        burst: int = Field(default_factory=lambda values: -values["rate"])

        @computed_field
        @property
        def total(self) -> int:
            return self.rate + self.burst

    return App


@shape({"rate": [NUMBER], "api_rate": [NUMBER]}, derived=("api_rate",), arguments=("mode",))
def own_init(base, Number):
    class App(base):
        rate: Number = 1
        api_rate: Number | None = None
        mode: Literal["plain", "strict"] = "plain"

        def __init__(self, **values):
            super().__init__(**{"mode": "strict", **values})
            if self.api_rate is None:
                self.api_rate = -self.rate

    return App


@shape({"low": [NUMBER], "rate": [NUMBER]}, copy={"high": 2999, "dry_run": True})
def copied_object(base, Number):
    class App(base):
        low: int = 0
        high: int = 9999
        rate: Number = 1
        dry_run: bool = False

        @model_validator(mode="after")
        def _check(self):
            if self.low > self.high:
                raise ValueError("low is above high")
            return self

    return App


@shape({"db.port": [NUMBER], "rate": [NUMBER]}, probe=lambda app: (app.db._client.address, app.db._parent is app))
def nested_init_and_parent_reference(base, Number):
    class Db(BaseModel):
        port: Number = 5

        def __init__(self, **values):
            super().__init__(**values)
            self._client = Client(values.get("port", 5))

    class App(base):
        rate: Number = 1
        db: Db = Db()

        def model_post_init(self, context):
            self.db._parent = self

    return App


@shape(
    {"port": [NUMBER], "db.port": [NUMBER]}, derived=("db.url",), probe=lambda app: (app._client.address, app.db.url)
)
def wrap_validator_and_dataclass(base, Number):
    @dataclass
    class Db:
        port: int = 5
        url: str = field(init=False, default="")

        def __post_init__(self):
            self.url = f"db:{self.port}"

    class App(base):
        port: Number = 80
        db: Db = Field(default_factory=Db)

        @model_validator(mode="wrap")
        @classmethod
        def _connect(cls, values, handler):
            app = handler(values)
            app._client = Client(app.port)
            return app

    return App


@shape(
    {"port": [NUMBER], "rate": [NUMBER], "db.port": [NUMBER], "db.timeout": [NUMBER], "quotas.night": [NUMBER]},
    defaults={"quotas": {"staff": 9}},
    restart_only=("port", "db.port", "quotas"),
)
def restart_unless_live(base, Number):
    class Db(BaseModel):
        port: Number = 5
        timeout: Number = Field(default=1, json_schema_extra={"restart": False})

    class App(base):
        model_config = ConfigDict(restart=True)
        port: Number = 80
        rate: Number = Field(default=1, json_schema_extra={"restart": False})
        db: Db = Db()
        quotas: dict[str, Number] = {"staff": 9}

    return App


# The dependency analysis cannot read the code of the following shapes.


def _connect(app):
    app._client.address = app.port


def _address(app):
    return Client(app.db.port)


@shape(
    {"port": [NUMBER], "rate": [NUMBER], "db.port": [NUMBER]},
    generated={"_lock": [], "run": []},
    probe=lambda app: (app._client.address, app.db._client.address, app.pool.address, app.lazy.address),
)
def helpers_that_get_self(base, Number):
    class Db(BaseModel):
        port: Number = 5

        def connect(self, timeout):
            self._client = Client((self.port, timeout))

    class App(base):
        port: Number = 80
        rate: Number = 1
        run: str = Field(default_factory=secrets.token_hex)
        db: Db = Db()
        _client: Any = PrivateAttr(default_factory=lambda: Client(None))
        _lazy: Any = None
        _lock = PrivateAttr(default_factory=threading.Lock)

        def model_post_init(self, context):
            _connect(self)
            self.db.connect(self.rate)

        @cached_property
        def pool(self):
            return _address(self)

        @property
        def lazy(self):
            if self._lazy is None:
                self._lazy = Client(self.port)
            return self._lazy

    return App


def _at_port(create):
    @wraps(create)
    def wrapper(self, *args):
        client = create(self, *args)
        client.address = self.port, client.address
        return client

    return wrapper


@shape({"port": [NUMBER], "rate": [NUMBER]}, probe=lambda app: (app._client.address, app.pool.address))
def decorated_methods(base, Number):
    class App(base):
        port: Number = 80
        rate: Number = 1

        @_at_port
        def _create(self, rate):
            return Client(rate)

        def model_post_init(self, context):
            self._client = self._create(self.rate)

        @cached_property
        @_at_port
        def pool(self):
            return Client(None)

    return App


def _salted(value):
    return f"{secrets.token_hex()}:{value}"


def _hash_of(values):
    return _salted(values.get("password"))


def _hashed_values(app):
    digests = app.before, app.annotated, app.login.digest, app._digest
    return [digest.partition(":")[2] for digest in digests], app._digest.startswith(app._salt)


_ANY_CHANGE = ["password", "rate", "login.pin"]


@shape(
    {"password": [TEXT], "rate": [NUMBER], "login.pin": [NUMBER]},
    generated={"before": _ANY_CHANGE, "annotated": _ANY_CHANGE, "login.digest": ["login.pin"]},
    probe=_hashed_values,
    environment={"password": "local"},
)
def salted_hashes(base, Number):
    class Login(BaseModel):
        pin: Number = 1
        digest: str = ""

        @model_validator(mode="after")
        def _hash(self):
            self.digest = self.digest or _salted(self.pin)
            return self

    class App(base):
        password: str | None = None
        rate: Number = 1
        before: str = ""
        annotated: Annotated[str, AfterValidator(lambda value, info: value or _hash_of(info.data))] = ""
        login: Login = Field(default_factory=Login)
        _salt: str = PrivateAttr(default_factory=secrets.token_hex)

        @model_validator(mode="before")
        @classmethod
        def _hash(cls, values):
            return {"before": _hash_of(values)} | values

        def model_post_init(self, context):
            self._digest = f"{self._salt}:{self.password}"

    return App


@shape(
    {"db.port": [NUMBER], "rate": [NUMBER]},
    derived=("db.url",),
    generated={"db.digest": ["db.port"]},
    probe=lambda app: app.db.digest.partition(":")[2],
)
def dataclass_fills_in_its_fields(base, Number):
    @dataclass
    class Db:
        port: int = 5
        url: str = ""
        digest: str = ""

        def __post_init__(self):
            self.url = self.url or f"db:{self.port}"
            self.digest = self.digest or _salted(self.port)

    class App(base):
        rate: Number = 1
        db: Db = Field(default_factory=Db)

    return App

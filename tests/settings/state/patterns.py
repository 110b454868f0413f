"""Ordinary ways to hold derived and generated state. Add a pattern for each new bug report.

Every class has the settings `url` and `rate`. Its state is made from the URL or from nothing, and never from `rate`.
"""

import asyncio
import dataclasses
import functools
import secrets
import threading
import warnings
import weakref
from collections.abc import Callable
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Annotated, Any
from unittest.mock import Mock

import pydantic
from pydantic import (
    AfterValidator,
    BaseModel,
    ConfigDict,
    Field,
    PrivateAttr,
    SecretStr,
    WrapValidator,
    computed_field,
    field_validator,
    model_validator,
)

from tars_settings import Settings


@dataclasses.dataclass(frozen=True)
class Pattern:
    model: type
    read: Callable
    """Returns the state. If it is made from the URL, `url_of` tells from which."""
    key: str | None
    """The setting with the URL. None if the state is made from nothing."""
    is_kept: bool
    """Whether the state must survive a push of `rate`."""


PATTERNS: list[Pattern] = []


def follows(read, key="url", *, is_kept=False):
    def add(model):
        PATTERNS.append(Pattern(model, read, key, is_kept))
        return model

    return add


def kept(read):
    return follows(read, None, is_kept=True)


class Client:
    """Like a connection, it is equal only to itself."""

    def __init__(self, url=None, **options):
        self.url = url


class Lazy:
    def __init__(self, get):
        self._get = get

    @property
    def url(self):
        return self._get()


def salted(text):
    return f"{secrets.token_hex(8)}:{text}"


def url_of(state):
    return state.partition(":")[2] if isinstance(state, str) else state.url


def client(settings):
    return settings.client


def private_client(settings):
    return settings._client


def db_client(settings):
    return settings.db._client


def digest(settings):
    return settings.digest


def token(settings):
    return settings.token


def lock(settings):
    return settings._lock


def log(settings):
    """Gets the whole object, and does nothing with it."""


def passing_on(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


class Base(Settings, service="app", arbitrary_types_allowed=True):
    url: str = "old"
    rate: int = 1


class Checked(Base):
    """Has an ordinary cross-field rule, which reads `rate`."""

    @model_validator(mode="after")
    def _check(self):
        if self.rate < 0 and "url" not in self.model_fields_set:
            raise ValueError(f"{type(self).__name__} needs a URL")
        return self


# Cached properties


@follows(client, is_kept=True)
class CachedPlain(Base):
    @cached_property
    def client(self):
        return Client(self.url)


@follows(client, is_kept=True)
class CachedThroughPropertyAndMethod(Base):
    @property
    def dsn(self):
        return self._dsn()

    def _dsn(self):
        return self.url

    @cached_property
    def client(self):
        return Client(self.dsn)


@follows(client, is_kept=True)
class CachedThroughSuper(CachedPlain):
    @cached_property
    def client(self):
        return super().client


@follows(client, is_kept=True)
class CachedThroughCachedProperty(Base):
    @cached_property
    def _dsn(self):
        return self.url

    @computed_field
    @cached_property
    def dsn(self) -> str:
        return self._dsn

    @cached_property
    def client(self):
        return Client(self.dsn)


@follows(client, is_kept=True)
class CachedThroughComputedField(Base):
    @computed_field
    @property
    def dsn(self) -> str:
        return self.url

    @cached_property
    def client(self):
        return Client(self.dsn)


@follows(client, is_kept=True)
class CachedClosure(Base):
    @cached_property
    def client(self):
        return Lazy(lambda: self.url)


@follows(client, is_kept=True)
class CachedComprehension(Base):
    @cached_property
    def client(self):
        return Client("".join([self.url[index] for index in range(3)]))


@follows(client, is_kept=True)
class CachedLambda(Base):
    client = cached_property(lambda self: Client(self.url))


def connect(settings):
    return Client(settings.url)


@follows(client)
class CachedHelperGetsSelf(Base):
    @cached_property
    def client(self):
        return connect(self)


@follows(client)
class CachedGetattr(Base):
    @cached_property
    def client(self):
        return Client(getattr(self, "".join("url")))


@follows(client)
class CachedDump(Base):
    @cached_property
    def client(self):
        return Client(**self.model_dump())


@follows(client)
class CachedLocals(Base):
    @cached_property
    def client(self):
        return Client("{self.url}".format(**locals()))


class Service:
    def __init__(self, settings):
        self._settings = settings

    @property
    def url(self):
        return self._settings.url


@follows(client)
class CachedKeepsSelf(Base):
    @cached_property
    def client(self):
        return Service(self)


def with_url(create):
    @functools.wraps(create)
    def wrapper(self):
        result = create(self)
        result.url = self.url
        return result

    return wrapper


@follows(client)
class CachedDecoratorReadsSelf(Base):
    @cached_property
    @with_url
    def client(self):
        return Client()


@follows(client)
class CachedPartialMethod(Base):
    model_config = ConfigDict(ignored_types=(functools.partialmethod,))

    def _dsn(self, database):
        return self.url

    dsn = functools.partialmethod(_dsn, 0)

    @cached_property
    def client(self):
        return Client(self.dsn())


@follows(client)
class CachedMethodReturnsSelf(Base):
    def checked(self):
        return self

    @cached_property
    def client(self):
        return Client(self.checked().url)


@follows(client)
class CachedThroughGetattrHook(Base):
    def __getattr__(self, name):
        return self.url if name == "URL" else super().__getattr__(name)

    @cached_property
    def client(self):
        return Client(self.URL)


class Compiled:
    """Like a function of Cython or Nuitka, it binds as a method and has no bytecode."""

    def __init__(self, function):
        self._function = function

    def __call__(self, *args):
        return self._function(*args)

    def __get__(self, instance, owner):
        return self if instance is None else functools.partial(self, instance)


@follows(client)
class CachedCompiled(Base):
    client = cached_property(Compiled(connect))


class OtherCachedProperty:
    """As in Django."""

    def __init__(self, function):
        self._function = function

    def __get__(self, instance, owner):
        if instance is None:
            return self
        result = vars(instance)[self._function.__name__] = self._function(instance)
        return result


@follows(client)
class CachedByAnotherLibrary(Base, ignored_types=(OtherCachedProperty,)):
    @OtherCachedProperty
    def client(self):
        return Client(self.url)


class CachingDb(BaseModel):
    url: str = "old"

    @cached_property
    def client(self):
        return Client(self.url)


@follows(lambda settings: settings.db.client, "db.url", is_kept=True)
class CachedInNestedModel(Base):
    db: CachingDb = Field(default_factory=CachingDb)


@follows(client, is_kept=True)
class CachedThenConfigured(Base):
    @cached_property
    def client(self):
        return Client()

    def model_post_init(self, context):
        self.client.url = self.url


@follows(lambda settings: settings.is_ready and settings._client)
class CachedStoresAnAttribute(Base):
    _client: Any = None

    @cached_property
    def is_ready(self):
        self._client = Client(self.url)
        return True


# Getters that fill a private attribute on first use


@follows(client)
class LazyProperty(Base):
    _client: Any = None

    @property
    def client(self):
        if self._client is None:
            self._client = Client(self.url)
        return self._client


@follows(lambda settings: settings.client())
class LazyWithHasattr(Base):
    _client: Any = PrivateAttr()

    def client(self):
        if not hasattr(self, "_client"):
            self._client = Client(self.url)
        return self._client


@follows(client)
class LazyThroughMethod(Base):
    _client: Any = None

    def _ensure(self):
        self._client = self._client or Client(self.url)

    @property
    def client(self):
        self._ensure()
        return self._client


@follows(lambda settings: settings.get_client())
class LazyMethod(Base):
    _client: Any = None

    def get_client(self):
        if self._client is not None:
            return self._client
        self._client = Client(self.url)
        return self._client

    def close(self):
        if self._client:
            self._client = None


@follows(lambda settings: settings.client("a"))
class LazyDict(Base):
    _clients: dict = PrivateAttr(default_factory=dict)

    def client(self, name):
        if name not in self._clients:
            self._clients[name] = Client(self.url)
        return self._clients[name]


@follows(lambda settings: settings.client("a"))
class LazyDictInVariable(Base):
    _clients: dict = {}

    def client(self, name):
        clients = self._clients
        if name not in clients:
            clients[name] = Client(self.url)
        return clients[name]


@follows(client)
class LazyByName(Base):
    _client: Any = None

    def _once(self, name, create):
        if getattr(self, name) is None:
            object.__setattr__(self, name, create())
        return getattr(self, name)

    @property
    def client(self):
        return self._once("_client", lambda: Client(self.url))


@follows(lambda settings: settings.client("a"))
class LazySetDefault(Base):
    _clients: dict = PrivateAttr(default_factory=dict)

    def client(self, name):
        return self._clients.setdefault(name, Client(self.url))


@follows(client, is_kept=True)
class LazyPerThread(Base):
    _local: Any = PrivateAttr(default_factory=threading.local)

    @property
    def client(self):
        if not hasattr(self._local, "client"):
            self._local.client = Client(self.url)
        return self._local.client


def use_session(settings):
    with settings.session() as session:
        return session


@follows(use_session)
class LazyContextManager(Base):
    _client: Any = None

    @contextmanager
    def session(self):
        if self._client is None:
            self._client = Client(self.url)
        yield self._client


def memoised(function):
    name = f"_memo_{function.__name__}"

    def wrapper(self):
        if not hasattr(self, name):
            setattr(self, name, function(self))
        return getattr(self, name)

    return wrapper


@follows(client)
class LazyDecorator(Base):
    @property
    @memoised
    def client(self):
        return Client(self.url)


# Private attributes that are built during validation


@follows(private_client, is_kept=True)
class PostInit(Checked):
    _client: Any = None

    def model_post_init(self, context):
        self._client = Client(self.url)


@follows(private_client, is_kept=True)
class PostInitBesideOtherState(Base):
    def model_post_init(self, context):
        self._limiter = Client(self.rate)
        self._client = Client(
            self.url,
            timeout=5,
        )
        self._slots = [Client(number) for number in range(self.rate)]


@follows(private_client, is_kept=True)
class PostInitThroughSuper(PostInit):
    def model_post_init(self, context):
        super().model_post_init(context)
        self._limiter = Client(self.rate)


@follows(private_client, is_kept=True)
class PostInitThenOpened(Checked):
    def model_post_init(self, context):
        self._client = Client()
        self._client.url = self.url


@follows(private_client, is_kept=True)
class OwnInit(Base):
    _client: Any = None

    def __init__(self, **values):
        super().__init__(**values)
        self._client = Client(self.url)


@follows(private_client, is_kept=True)
class ValidatorCallsMethod(Base):
    _client: Any = None

    def _connect(self):
        self._client = Client(self.url)

    @model_validator(mode="after")
    def _validate(self):
        self._connect()
        return self


@follows(private_client, is_kept=True)
class MethodTakesArgument(Base):
    _client: Any = None

    def _connect(self, url):
        self._client = Client(url)

    def model_post_init(self, context):
        self._connect(self.url)


@follows(private_client, is_kept=True)
class BranchCallsMethod(Base):
    _client: Any = None

    def _use_old(self):
        self._client = Client("old")

    def _use_new(self):
        self._client = Client("new")

    def model_post_init(self, context):
        if self.url == "old":
            self._use_old()
        else:
            self._use_new()


@follows(private_client, is_kept=True)
class ReplacedUnlessItFails(Base):
    _client: Any = PrivateAttr(default_factory=lambda: Client("old"))

    def model_post_init(self, context):
        with suppress(ValueError):
            ["new"].index(self.url)
            self._client = Client("new")


@follows(private_client, is_kept=True)
class PropertySetter(Base):
    _client: Any = None

    @property
    def client(self):
        return self._client

    @client.setter
    def client(self, value):
        self._client = value

    def model_post_init(self, context):
        self.client = Client(self.url)


@follows(private_client, is_kept=True)
class SeveralTargets(Base):
    def model_post_init(self, context):
        (
            self._spare,
            self._client,
        ) = [*map(Client, ("spare", self.url))]


@follows(private_client, is_kept=True)
class FactoryThenConfigured(Base):
    _client: Any = PrivateAttr(default_factory=Client)

    def model_post_init(self, context):
        self._client.url = self.url


def install(settings):
    settings._client = Client(settings.url)


@follows(private_client)
class HelperAssigns(Base):
    _client: Any = None

    def model_post_init(self, context):
        install(self)


@follows(private_client)
class ObjectSetattr(Base):
    _client: Any = None

    def model_post_init(self, context):
        object.__setattr__(self, "_client", Client(self.url))


def configure(settings):
    settings._client.url = settings.url


@follows(private_client)
class HelperConfigures(Base):
    _client: Any = PrivateAttr(default_factory=Client)

    def model_post_init(self, context):
        configure(self)


@follows(private_client)
class DecoratedPostInit(Base):
    _client: Any = PrivateAttr(default_factory=Client)

    @passing_on
    def model_post_init(self, context):
        configure(self)


@follows(private_client)
class CompiledMethod(Base, ignored_types=(Compiled,)):
    _client: Any = PrivateAttr(default_factory=Client)
    configure = Compiled(configure)

    def model_post_init(self, context):
        self.configure()


@follows(private_client)
class WrapModelValidator(Base):
    _client: Any = PrivateAttr(default_factory=Client)

    @model_validator(mode="wrap")
    @classmethod
    def _validate(cls, values, handler):
        settings = handler(values)
        settings._client.url = settings.url
        return settings


@follows(private_client)
class SetByAssignmentHook(Base):
    _client: Any = None

    def __setattr__(self, name, value):
        super().__setattr__(name, value)
        if name == "url":
            self._client = Client(value)

    def model_post_init(self, context):
        self.url = self.url.strip()


@follows(private_client, is_kept=True)
class PrivateFactoryReadsData(Base):
    _client: Any = PrivateAttr(default_factory=lambda data: Client(data["url"]))


@dataclasses.dataclass
class Named:
    """Its equality ignores the connection."""

    name: str
    client: Client = dataclasses.field(compare=False, repr=False)


@follows(lambda settings: settings._named.client, is_kept=True)
class EqualAlthoughDifferent(Base):
    def model_post_init(self, context):
        self._named = Named("main", Client(self.url))


# Nested objects


class Db(BaseModel):
    url: str = "old"
    _client: Any = None

    def connect(self, url=None):
        self._client = Client(url or self.url)


@follows(db_client, "db.url", is_kept=True)
class ParentCallsChild(Base):
    db: Db = Field(default_factory=Db)

    def model_post_init(self, context):
        self.db.connect()


class ConnectingDb(Db):
    def model_post_init(self, context):
        self._client = Client(self.url)


@follows(db_client, "db.url", is_kept=True)
class NestedPostInit(Base):
    db: ConnectingDb = Field(default_factory=ConnectingDb)

    @model_validator(mode="after")
    def _check(self):
        assert self.db.url or self.rate
        return self


@follows(db_client, is_kept=True)
class ParentReconnectsChild(Base):
    db: ConnectingDb = Field(default_factory=ConnectingDb)

    def model_post_init(self, context):
        self.db.connect(self.url)


@follows(db_client, is_kept=True)
class ValidatorReconnectsChild(Base):
    db: ConnectingDb = Field(default_factory=ConnectingDb)

    @field_validator("db")
    @classmethod
    def _connect(cls, db, info):
        db.connect(info.data["url"])
        return db


@follows(lambda settings: settings.dbs[0]._client, is_kept=True)
class ParentConnectsListItems(Base):
    dbs: list[Db] = [Db()]

    def model_post_init(self, context):
        for db in self.dbs:
            db.connect(self.url)


@dataclasses.dataclass
class Queue:
    url: str = "old"
    client: Any = dataclasses.field(init=False, default=None)

    def __post_init__(self):
        self.client = Client(self.url)


@follows(lambda settings: settings.queue.client, "queue.url", is_kept=True)
class DataclassPostInit(Base):
    queue: Queue = Field(default_factory=Queue)


@pydantic.dataclasses.dataclass
class ValidatedDb:
    url: str = "old"

    def __post_init__(self):
        self._client = Client(self.url)


@follows(db_client, "db.url", is_kept=True)
class PydanticDataclass(Base):
    db: ValidatedDb = Field(default_factory=ValidatedDb)


@follows(lambda settings: Client(settings.db._client.url))
class WeakReferenceToParent(Base):
    db: Db = Field(default_factory=Db)

    def model_post_init(self, context):
        self.db._client = weakref.proxy(self)


@dataclasses.dataclass
class Unresolvable:
    client: "Client | len" = None


@follows(lambda settings: settings.holder.client, is_kept=True)
class DataclassWithUnresolvableAnnotation(Base):
    holder: Any = Field(default_factory=lambda data: Unresolvable(Client(data["url"])))


@follows(lambda settings: settings.queue.spare, is_kept=True)
class ParentExtendsDataclass(Base):
    queue: Queue = Field(default_factory=Queue)

    def model_post_init(self, context):
        self.queue.spare = Client(self.url)


class Login(BaseModel):
    url: str = "old"
    digest: str = ""

    @model_validator(mode="after")
    def _hash(self):
        if not self.digest:
            self.digest = salted(self.url)
        return self


@follows(lambda settings: settings.login.digest, "login.url", is_kept=True)
class NestedHashFromFactory(Base):
    login: Login = Field(default_factory=Login)


@follows(lambda settings: settings.login.digest, "login.url", is_kept=True)
class NestedHashInDefault(Base):
    login: Login = Login()


@follows(lambda settings: settings.login.digest, is_kept=True)
class NestedHashFromOuterFactory(Base):
    login: Login = Field(default_factory=lambda data: Login(digest=salted(data["url"])))


@dataclasses.dataclass
class DataclassLogin:
    url: str = "old"
    digest: str = ""
    label: str = ""

    def __post_init__(self):
        self.digest = self.digest or salted(self.url)
        self.label = self.label or f"label:{self.url}"


@follows(lambda settings: settings.login.digest, "login.url", is_kept=True)
class DataclassHash(Base):
    login: DataclassLogin = Field(default_factory=DataclassLogin)


@follows(lambda settings: settings.login.label, "login.url", is_kept=True)
class DataclassDerivedField(DataclassHash):
    pass


class InitLogin(BaseModel):
    url: str = "old"
    digest: str = ""

    def __init__(self, **values):
        super().__init__(**{"digest": salted(values.get("url", "old")), **values})


@follows(lambda settings: settings.login.digest, "login.url", is_kept=True)
class NestedHashFromInit(Base):
    login: InitLogin = Field(default_factory=InitLogin)


# Fields


@follows(client, is_kept=True)
class ValidatorReadsInfo(Base):
    client: Any = None

    @field_validator("client")
    @classmethod
    def _create(cls, value, info):
        return value or Client(info.data["url"], name=info.field_name)


@follows(client, is_kept=True)
class AnnotatedValidator(Base):
    client: Annotated[Any, AfterValidator(lambda value, info: value or Client(info.data.get("url")))] = None


@follows(client, is_kept=True)
class AnnotatedWrapValidator(Base):
    client: Annotated[Any, WrapValidator(lambda value, handler, info: Client(info.data["url"]))] = None


@follows(lambda settings: settings.clients[0], is_kept=True)
class ValidatorOfItems(Base):
    clients: list[Annotated[Any, AfterValidator(lambda value, info: Client(info.data["url"]))]] = [None]


def connect_with(values):
    return Client(values["url"])


@follows(client)
class ValidatorCallsHelper(Base):
    client: Any = None

    @field_validator("client")
    @classmethod
    def _create(cls, value, info):
        return value or connect_with(info.data)


@follows(client)
class ValidatorComputesKey(Base):
    client: Any = None

    @field_validator("client")
    @classmethod
    def _create(cls, value, info):
        return Client(info.data.get("u" + "RL".lower()))


@follows(client, is_kept=True)
class FactoryReadsData(Base):
    client: Any = Field(default_factory=lambda data: Client(data["url"]))


@follows(client)
class FactoryUnpacksData(Base):
    client: Any = Field(default_factory=lambda data: Client(**data))


@follows(lambda settings: settings.clients[-1], is_kept=True)
class ValidatorAppends(Base):
    clients: list[Any] = Field(default_factory=list)

    def model_post_init(self, context):
        self.clients.append(Client(self.url))
        assert len(self.clients) == 1


# Salted hashes


@follows(digest, is_kept=True)
class HashAfter(Checked):
    digest: str = ""

    @model_validator(mode="after")
    def _hash(self):
        if not self.digest:
            self.digest = salted(self.url)
        return self


@follows(digest, is_kept=True)
class HashBefore(Base):
    digest: str = ""

    @model_validator(mode="before")
    @classmethod
    def _hash(cls, data):
        data.setdefault("digest", salted(data.get("url", "old")))
        return data


@follows(digest, is_kept=True)
class HashAnnotated(Base):
    digest: Annotated[str, AfterValidator(lambda value, info: value or salted(info.data["url"]))] = ""


@follows(digest, is_kept=True)
class HashSetByName(Base):
    digest: str = ""

    def model_post_init(self, context):
        if self.rate and not self.digest:
            object.__setattr__(self, "digest", salted(None or self.url))


@follows(digest)
class HashSetBehindTheScenes(Base):
    digest: str = ""

    def model_post_init(self, context):
        if not self.digest:
            object.__setattr__(self, "di" + "GEST".lower(), salted(self.url))


@follows(digest, is_kept=True)
class HashChosenByCondition(Base):
    digest: str = ""

    def model_post_init(self, context):
        if self.digest:
            return
        if self.url == "old":
            self.digest = salted("old")
        else:
            self.digest = salted("new")


@follows(lambda settings: settings._digest, is_kept=True)
class HashThenErase(Base):
    def model_post_init(self, context):
        self._digest = salted(self.url)
        self.url = ""


@follows(lambda settings: settings.url)
class HashInPlace(Base):
    def model_post_init(self, context):
        assert self.rate
        self.url = salted(self.url)


def checked_digest(settings):
    assert settings._digest.startswith(settings._salt), "the hash was made with another salt"
    return settings._digest


@follows(checked_digest, is_kept=True)
class HashWithSeparateSalt(Base):
    _salt: str = PrivateAttr(default_factory=secrets.token_hex)

    def model_post_init(self, context):
        self._digest = f"{self._salt}:{self.url}"


@follows(checked_digest)
class HashWithSaltAndAnotherUser(HashWithSeparateSalt):
    @model_validator(mode="after")
    def _check(self):
        assert self._digest
        assert self.rate
        return self


@follows(digest)
class HashInsteadOfDefault(Base):
    digest: str = "none:old"

    def model_post_init(self, context):
        if self.url == "new" and self.digest.startswith("none") and "digest" not in self.model_fields_set:
            self.digest = salted("new")


with warnings.catch_warnings(action="ignore"):  # `root_validator` is deprecated.

    @follows(digest)
    class HashFromRootValidator(Base):
        digest: str = ""

        @pydantic.root_validator(skip_on_failure=True)
        @classmethod
        def _hash(cls, values):
            return values | {"digest": salted(values["url"])}


# Tokens, locks and pools that are made from nothing


@kept(token)
class TokenFromFactory(Base):
    token: str = Field(default_factory=secrets.token_hex)


@kept(token)
class TokenBesideOpaqueCode(Base):
    token: SecretStr = Field(default_factory=lambda: SecretStr(secrets.token_hex()))

    def model_post_init(self, context):
        log(self)


@kept(token)
class TokenFromAfterValidator(Base):
    token: str = ""

    @model_validator(mode="after")
    def _generate(self):
        if self.rate < 0:
            raise ValueError("negative")
        if not self.token:
            self.token = secrets.token_hex()
        log(self)
        return self


@kept(token)
class TokenFromFieldValidator(Checked):
    token: str = ""

    @field_validator("token")
    @classmethod
    def _generate(cls, value):
        return value or secrets.token_hex()


@kept(token)
class TokenFromBeforeValidator(Base):
    token: str = ""

    @model_validator(mode="before")
    @classmethod
    def _generate(cls, data):
        return {"token": secrets.token_hex(), **data}


@kept(token)
class TokenFromCarefulBeforeValidator(Base):
    token: str = ""

    @model_validator(mode="before")
    @classmethod
    def _generate(cls, data):
        if isinstance(data, dict) and "token" not in data:
            data["token"] = secrets.token_hex()
        return data


@kept(token)
class TokenInDict(Base, validate_assignment=True):
    token: str = ""

    @model_validator(mode="after")
    def _generate(self):
        if not self.token:
            self.__dict__["token"] = secrets.token_hex()
        return self


with warnings.catch_warnings(action="ignore"):

    @kept(lambda settings: (settings.token, settings._client))
    class BesideRootValidator(Base):
        token: str = ""
        _client: Any = PrivateAttr(default_factory=Client)

        @pydantic.root_validator(pre=True)
        @classmethod
        def _generate(cls, values):
            values.setdefault("token", secrets.token_hex())
            return values


@kept(private_client)
class PrivateMock(Base):
    _client: Any = PrivateAttr(default_factory=Mock)


class Unreachable:
    """Like a lazy proxy whose server is down."""

    @property
    def __class__(self):
        raise ConnectionError


@kept(lambda settings: id(settings._client))
class FailingProxy(Base):
    _client: Any = PrivateAttr(default_factory=Unreachable)


@kept(lambda settings: settings._token)
class PrivateToken(Checked):
    _token: str = PrivateAttr(default_factory=secrets.token_hex)


@kept(lock)
class LockFromFactory(Base):
    _lock: Any = PrivateAttr(default_factory=threading.Lock)


@kept(lock)
class LockFromPostInit(Base):
    def model_post_init(self, context):
        self._lock = threading.RLock()


@kept(lock)
class LockBesideOpaqueCode(LockFromFactory):
    def model_post_init(self, context):
        log(self)


@kept(lock)
class AsyncLockBesideOpaqueCode(LockBesideOpaqueCode):
    _lock: Any = PrivateAttr(default_factory=asyncio.Lock)


@kept(lock)
class LockTakenInPostInit(LockFromFactory):
    def model_post_init(self, context):
        with self._lock:
            self._address = self.url


@kept(lock)
class LockTakenBesideOpaqueCode(LockFromFactory):
    def model_post_init(self, context):
        with self._lock:
            log(self)


def add_lock(settings):
    settings._lock = threading.Lock()
    settings._changed = threading.Condition(settings._lock)


@kept(lambda settings: (settings._lock, settings._changed))
class LockFromHelper(Base):
    def model_post_init(self, context):
        add_lock(self)


@kept(private_client)
class PrivatePool(Checked):
    _client: Any = PrivateAttr(default_factory=Client)
    hosts: list[str] = []

    def model_post_init(self, context):
        self.hosts += [self.url]


@kept(client)
class PoolField(Checked):
    client: Client = Field(default_factory=Client)

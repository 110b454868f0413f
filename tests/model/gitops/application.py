"""The settings that an application can have, what files can say about them, and what plain pydantic makes of that."""

from typing import Annotated, Any, Literal, NamedTuple

from pydantic import BaseModel, Field, SecretStr, ValidationError, create_model, model_validator
from pydantic_settings import BaseSettings

from tars_settings import Settings
from tests.model.gitops.trees import flatten, overlay

SCOPES = ALL, SERVICE, GROUP = "_all", "app", "app@edge"
WORKERS = {"inside": SCOPES, "outside": (ALL, SERVICE)}


class Tls(BaseModel):
    verify: bool = True
    ca: str = "system"


class Remote(BaseModel):
    host: str
    port: int = 1


class Cache(BaseModel):
    size: int = 1
    tls: Tls | None = None
    remote: Remote | None = None


class Llm(BaseModel):
    url: str = "vendor"
    model: str = "small"
    api_key: SecretStr | None = None


class Database(BaseModel):
    name: str
    host: str = "localhost"
    password: SecretStr | None = None


class Server(BaseModel):
    url: str
    headers: dict[str, str] = {}


class Disk(BaseModel):
    kind: Literal["disk"]
    path: str = "data"


class Bucket(BaseModel):
    kind: Literal["bucket"]
    name: str


class Pool(BaseModel):
    low: int = 1
    high: int = 5

    @model_validator(mode="after")
    def _check_order(self):
        if self.low > self.high:
            raise ValueError("low exceeds high")
        return self


class Section(dict):
    """The lines that a section can have. Each is another section, or a list of possible values."""

    def __init__(self, lines, *, required=(), is_optional=False, is_dict=False):
        super().__init__(lines)
        self.required, self.is_optional, self.is_dict = required, is_optional, is_dict


class Setting(NamedTuple):
    annotation: Any
    default: Any
    lines: Section | list


TLS = Section({"verify": [False, True], "ca": ["a", "b", "c"]}, is_optional=True)
CAMERA = Section({"host": ["h1", "h2", "h3"], "port": [2, 3, 4]}, required=["host"])
REMOTE = Section(CAMERA, required=["host"], is_optional=True)
LLM = Section({"url": ["u1", "u2", "u3"], "model": ["m1", "m2"]})
DATABASE = Section({"name": ["n1", "n2"], "host": ["d1", "d2"]}, required=["name"], is_optional=True)
SERVERS = [[], [{"url": "a"}], [{"url": "b"}, {"url": "a"}], [{"url": "a", "headers": {"Authorization": "forward"}}]]
STORES = [{"kind": "disk"}, {"kind": "disk", "path": "a"}, {"kind": "bucket", "name": "b"}]
SETTINGS = {
    "rate": Setting(int, 1, [0, 2, 3, 4]),
    "proxy": Setting(str | None, "p", [None, "", "p1", "p2"]),
    "tags": Setting(list[str], ["a"], [[], ["b"], ["a", "b"]]),
    "servers": Setting(list[Server], [], SERVERS),
    "limits": Setting(dict[str, int], {}, Section({"a": [1, 2], "b": [1, 2], "eu-1": [1, 2, 3]}, is_dict=True)),
    "routes": Setting(dict[str, int], {"home": 0}, Section({"home": [1, 2], "pay": [1, 2]}, is_dict=True)),
    "cameras": Setting(dict[str, Remote], {}, Section({"door": CAMERA, "yard": CAMERA}, is_dict=True)),
    "tls": Setting(Tls | None, None, TLS),
    "auth": Setting(Tls | None, Tls(), TLS),
    "remote": Setting(Remote | None, None, REMOTE),
    "cache": Setting(Cache, Cache(), Section({"size": [2, 3], "tls": TLS, "remote": REMOTE})),
    "llm": Setting(Llm | None, None, Section(LLM, is_optional=True)),
    "speech": Setting(Llm, Llm(), LLM),
    "db": Setting(Database | None, None, DATABASE),
    "store": Setting(Annotated[Disk | Bucket, Field(discriminator="kind")] | None, None, STORES),
    "pool": Setting(Pool, Pool(), Section({"low": [2, 4, 7], "high": [3, 6, 9]})),
}
SECRET_FIELDS = {"llm": "api_key", "speech": "api_key", "db": "password"}


class Plain(BaseSettings, env_prefix="GITOPS_"):
    token: SecretStr = SecretStr("")


class Joinable(Settings, service=SERVICE, env_prefix="GITOPS_"):
    token: SecretStr = SecretStr("")


class Application:
    """A class with some of the `SETTINGS`."""

    def __init__(self, names):
        self.lines = Section({name: SETTINGS[name].lines for name in names})
        fields = {name: (SETTINGS[name].annotation, SETTINGS[name].default) for name in names}
        self.model = create_model("App", __base__=Joinable, **fields)
        self._plain = create_model("App", __base__=Plain, **fields)

    def predict(self, files, secrets):
        """Return each worker's values, or None if pydantic rejects them. Both arguments are trees by scope."""
        sections, values = overlay(secrets, files), {}
        for worker, scopes in WORKERS.items():
            tree = {}
            for scope in scopes:
                tree = overlay(tree, sections.get(scope, {}))
            try:
                values[worker] = flatten(self._plain(**tree))
            except ValidationError:
                return None
        return values

"""Which failures `check` blames on CI's host, and which pushed values it reports as lost."""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, chdir
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.cli.compat_check.changes import ReleaseChanges
from tars_settings.cli.compat_check.evidence import Evidence, collect_evidence
from tars_settings.cli.compat_check.simulated_startup import Release
from tars_settings.cli.compat_check.verdict import judge
from tars_settings.protocol.query import LocalInput
from tars_settings.settings.fields import variable_keys
from tars_settings.settings.provenance import ENVIRONMENT
from tests.support.command_line import Person, Workers
from tests.support.waiting import wait_until

pytestmark = pytest.mark.in_memory

HEAD = """
import enum, os
from pathlib import Path
from typing import Annotated
from pydantic import *
from tars_settings import Settings

class Size(enum.Enum):
    small = 1
    large = 2

class Device(enum.Enum):
    gpu = "gpu"

    @classmethod
    def _missing_(cls, name):
        return cls.gpu if os.getenv("WEB_PORT") else None

class Exists:
    def __call__(self, path):
        assert os.path.exists(path)
        return path

class Database(BaseModel, extra="allow"):
    pool: int = 1

class App(Settings, service="app", env_prefix="APP_", env_file=".env", extra="ignore"):
    rate: int = 1
"""
RATE = "rate: int = 1"
RENAME = (RATE, "speed: int = 1")
ALLOW_EXTRA = ('extra="ignore"', 'extra="allow"')
HARMLESS_RULE = """
    retries: int = 3

    @model_validator(mode="after")
    def is_positive(self):
        assert self.retries > 0
        return self
"""
TOKEN_RULE = """
    token: SecretStr

    @model_validator(mode="after")
    def is_issued(self):
        assert self.token.get_secret_value().startswith("tok-")
        return self
"""
READS_FILE = """
    certificate: Annotated[str, AfterValidator(lambda path: Path(path).read_text())] = "host.pem"
"""
Edit = tuple[str, str]


class Service:
    """A worker in a directory of its own, and the verdicts on releases that edit its class."""

    def __init__(self, ann: Person, workers: Workers, directory: Path, stack: ExitStack) -> None:
        self._ann = ann
        self._workers = workers
        self._directory = directory
        self._stack = stack
        self._source = ""
        self._modules = 0
        self.host = directory / "host"

    def load(self, source: str) -> Any:
        self._modules += 1
        path = self._directory / f"release_{self._modules}.py"
        path.write_text(source)
        spec = spec_from_file_location(path.stem, path)
        assert spec
        assert spec.loader
        # Register the module, or the source of its class could not be found and compared.
        module = sys.modules[path.stem] = module_from_spec(spec)
        self._stack.callback(sys.modules.pop, path.stem)
        spec.loader.exec_module(module)
        return module.App

    def start(self, body: str = "", edit: Edit = ("", ""), arguments: dict[str, Any] | None = None, **env: str) -> None:
        self._source = (HEAD + body).replace(*edit)
        with chdir(self.host), patch.dict(os.environ, self._workers.environment("one") | env):
            self._stack.enter_context(join(self.load(self._source)(**arguments or {})))
            self._workers.wait_for("one", "app")

    def push(self, *values: str, exit_code: int = 0) -> None:
        with chdir(self.host):
            self._ann.type("push", "app", *values, "--force", exit_code=exit_code)

    def check(self, edit: Edit = ("", ""), **arguments: Any) -> set[str]:
        """Return the findings that set an exit code, such as `lost rate`. By default, the release is unchanged."""
        assert edit[0] in self._source
        release = Release(self.load(self._source.replace(*edit)), arguments)
        with patch.dict(os.environ, self._ann.environment), Fleet() as fleet:
            (evidence,) = collect_evidence(fleet, "app", variable_keys(release.model)).values()
        findings = judge([release], evidence)
        return {f"{it.kind} {it.key}".strip() for it in findings if it.kind in ("problem", "unverified", "lost")}


@pytest.fixture
def service(ann: Person, workers: Workers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Service]:
    monkeypatch.chdir(tmp_path)
    with ExitStack() as stack:
        service = Service(ann, workers, tmp_path, stack)
        service.host.mkdir()
        (service.host / "host.pem").touch()
        yield service


def test_an_exception_of_new_code_is_not_blamed_on_an_unchanged_model_validator(service: Service) -> None:
    service.start(HARMLESS_RULE, APP_RATE="5")
    assert service.check((RATE, "rate: Annotated[int, AfterValidator(lambda n: [0][n])] = 1")) == {"unverified"}
    assert service.check((RATE, RATE + "\n    pod: str = Field(default_factory=lambda: {}['POD'])")) == {"unverified"}


def test_a_failure_that_ends_validation_leaves_stricter_settings_unverified(service: Service) -> None:
    service.start(READS_FILE + HARMLESS_RULE)
    service.push("rate=5")
    assert service.check() == set()
    assert service.check((RATE, "rate: int = Field(1, le=2)")) == {"unverified"}
    assert service.check((RATE, "rate: int")) == {"unverified"}
    assert service.check((RATE, RATE + "\n    region: str")) == {"unverified"}


def test_a_failure_after_all_fields_have_passed_allows_a_new_setting(service: Service) -> None:
    service.start(TOKEN_RULE, APP_TOKEN="tok-sesame")
    assert service.check((RATE, RATE + "\n    note: str = ''")) == set()


def test_a_value_is_lost_even_if_a_model_validator_fails_on_a_placeholder(service: Service) -> None:
    service.start(TOKEN_RULE, APP_TOKEN="tok-sesame")
    service.push("rate=5")
    assert service.check(RENAME) == {"lost rate"}
    assert service.check((RATE, "rate: int = Field(1, json_schema_extra={'local': True})")) == {"lost rate"}


def test_a_push_that_the_worker_never_accepts_is_not_lost_behind_a_failing_validator(service: Service) -> None:
    service.start(TOKEN_RULE, (RATE, "rate: int = Field(1, json_schema_extra={'local': True})"), APP_TOKEN="tok-sesame")
    service.push("rate=5")
    assert service.check() == set()


def test_pydantic_rejects_a_real_value_although_the_schema_is_the_same(service: Service) -> None:
    service.start("    cache: AnyUrl = 'redis://a'\n    queue: AnyUrl = 'redis://a'", APP_CACHE="memory://local")
    service.push("queue=memory://local")
    assert service.check(("AnyUrl", "RedisDsn")) == {"problem cache", "problem queue"}


def test_a_lookup_that_raises_for_a_removed_member_is_a_problem(service: Service) -> None:
    service.start("    size: Annotated[str, AfterValidator(lambda name: Size[name].name)]", APP_SIZE="large")
    assert service.check(("large = 2", "")) == {"problem"}


def test_a_renamed_setting_is_lost_although_extra_fields_are_allowed(service: Service) -> None:
    service.start("    main: Database = Database()\n    replica: Database = Database()", ALLOW_EXTRA)
    service.push("rate=5", "main.pool=5", 'replica={"pool": 5}', "other=1", "main.other=1")
    assert service.check() == set()
    assert service.check(RENAME) == {"lost rate"}
    assert service.check(("pool:", "size:")) == {"lost main.pool", "lost replica.pool"}
    assert service.check(("main:", "primary:")) == {"lost main"}


def test_a_push_is_lost_if_a_variable_or_an_argument_begins_to_override_it(service: Service) -> None:
    service.start("    login: str = 'app'", ACCOUNT="root")
    service.push("rate=5", "login=shop")
    renamed = "account: str = Field('app', validation_alias=AliasChoices('account', 'login'))"
    assert service.check(("login: str = 'app'", renamed)) == {"lost account"}
    assert service.check(rate=2) == {"lost rate"}


def test_an_override_of_a_key_that_the_worker_does_not_read_is_no_loss(service: Service) -> None:
    service.start(APP_VOICE="ann")
    service.push("voice=joe")
    assert service.check((RATE, RATE + "\n    voice: str = ''")) == set()


def test_a_push_that_is_overridden_today_is_not_lost(service: Service) -> None:
    (service.host / ".env").write_text("APP_REGION=us\nNEW_REGION=us\nCOLOUR=red\n")
    body = "    region: str = ''\n    threads: int = 1"
    arguments: dict[str, Any] = {"threads": 2, "shape": "round"}
    service.start(body, ALLOW_EXTRA, arguments, APP_RATE="2")
    service.push("rate=5", "region=eu", "threads=5", "colour=blue", "shape=square")
    assert service.check(**arguments) == set()


def test_an_overridden_value_in_a_push_that_the_worker_rejects_is_not_lost(service: Service) -> None:
    service.start(HARMLESS_RULE, APP_RATE="2")
    service.push("rate=5", "retries=0", exit_code=1)
    assert service.check() == set()


def test_a_variable_that_the_worker_has_under_both_prefixes_loses_no_push(service: Service) -> None:
    service.start("    user: str = ''", APP_USER="ann", NEW_USER="ann")
    service.push("user=shop")
    assert service.check(('"APP_"', '"NEW_"')) == set()


def test_a_push_that_a_dotenv_entry_overrides_under_a_prefix_argument_is_not_lost(service: Service) -> None:
    (service.host / ".env").write_text("OWN_USER=ann\n")
    service.start("    user: str = ''", arguments={"_env_prefix": "OWN_"})
    service.push("user=shop")
    assert service.check(_env_prefix="OWN_") == set()


@pytest.mark.parametrize(
    ("field", "value"),
    [
        pytest.param("FilePath | bool", "host.pem", id="file or flag"),
        pytest.param("Device", "auto", id="enum's hook"),
        pytest.param("Annotated[str, AfterValidator(Exists())]", "host.pem", id="validator object"),
        pytest.param("Annotated[int, BeforeValidator(os.path.expandvars)]", "$WEB_PORT", id="library function"),
        pytest.param("Annotated[int, BeforeValidator(lambda name: os.getenv(name))]", "WEB_PORT", id="own function"),
    ],
)
def test_the_running_release_passes_if_only_this_host_rejects_a_variable(
    service: Service, field: str, value: str
) -> None:
    service.start(f"    setting: {field}", APP_SETTING=value, WEB_PORT="80")
    assert service.check() == set()


def test_the_running_release_passes_if_a_model_validator_expands_a_variable(service: Service) -> None:
    body = """
    @model_validator(mode="before")
    @classmethod
    def expand(cls, values):
        return {name: os.path.expandvars(value) for name, value in values.items()}
"""
    service.start(body, APP_RATE="$WEB_RATE", WEB_RATE="5")
    assert service.check() == set()


def test_the_running_release_passes_with_a_default_from_the_host_and_a_failing_validator(service: Service) -> None:
    service.start("    home: str = str(Path.cwd())" + READS_FILE + HARMLESS_RULE)
    assert service.check() == set()


def test_the_running_release_passes_if_a_date_has_passed_since_the_worker_started(service: Service) -> None:
    model = service.load(HEAD + "    expires: FutureDate")
    evidence = Evidence(
        schemas=[ReleaseChanges(model, running=[]).schema],
        assignments=[],
        refused=[],
        inputs=[LocalInput(ENVIRONMENT, "expires", "APP_EXPIRES", "2000-01-01")],
        has_all_keys=True,
        from_fleet=frozenset(),
        obstacle="",
    )
    assert [(it.kind, it.has_failed) for it in judge([Release(model)], evidence)] == [("assumed", True)]


def test_the_running_release_passes_if_an_override_keeps_an_invalid_push_from_the_worker(service: Service) -> None:
    service.start(edit=(RATE, "rate: int = Field(1, le=9)"), arguments={"_env_prefix": "OWN_"}, OWN_RATE="2")
    service.push("rate=50")
    assert service.check(_env_prefix="OWN_") == set()


def test_the_running_release_passes_if_an_argument_is_invalid_only_on_this_host(service: Service) -> None:
    service.start(arguments={"rate": "2"}, APP_RATE="2")
    assert service.check(rate=None) == set()


def test_the_running_release_passes_with_a_push_that_one_worker_rejects_and_a_frozen_one_ignores(
    service: Service, ann: Person, workers: Workers
) -> None:
    source = HEAD.replace(RATE, "rate: int = Field(1, le=9)")
    Path("app.py").write_text(source)
    model = service.load(source)
    workers.join("one", model)
    workers.start("two", model, TARS_SETTINGS_FOLLOW="no")
    wait_until(lambda: "frozen" in ann.run("status").stdout)
    service.push("rate=50", exit_code=1)
    assert "already rejects rate" in ann.type("check", "app:App")


@pytest.mark.parametrize(
    "body",
    [
        pytest.param("    path: Annotated[str, AfterValidator(Exists())] = 'host.pem'", id="field"),
        pytest.param(READS_FILE + HARMLESS_RULE, id="model"),
    ],
)
def test_the_last_line_does_not_say_accepts_after_a_failure(service: Service, ann: Person, body: str) -> None:
    service.start(body)
    Path("app.py").write_text(HEAD + body)
    last_line = ann.type("check", "app:App").splitlines()[-1]
    assert last_line == "Validation fails on this host, so it is unknown whether this release starts on app."


SECTION = """
from pydantic_settings import BaseSettings

class Section(BaseSettings, env_prefix="APP_"):
    token: SecretStr
    region: str

try:
    Section()
except ValidationError as error:
    raise SystemExit(f"invalid settings: {error}")
"""
QUOTES_SECRET = """
    token: SecretStr

raise ValueError(f"too short: {App().token.get_secret_value()}")
"""


@pytest.mark.parametrize(("body", "reason"), [(SECTION, "required"), (QUOTES_SECRET, "short")], ids=["input", "quoted"])
def test_a_failed_import_prints_no_secret_of_this_host(
    service: Service, ann: Person, monkeypatch: pytest.MonkeyPatch, body: str, reason: str
) -> None:
    service.start("    token: SecretStr", APP_TOKEN="sesame")
    Path("app.py").write_text(HEAD + body)
    monkeypatch.setenv("APP_TOKEN", "hunter2")
    output = ann.type("check", "app:App", exit_code=2)
    assert reason in output
    assert "hunter2" not in output
    assert "needs a value from the workers" not in " ".join(output.replace("│", " ").split())


def test_an_unchanged_class_with_extra_fields_does_not_lose_the_setting_of_another_class(
    service: Service, ann: Person, workers: Workers
) -> None:
    class Other(Settings, service="app"):
        volume: int = 1

    model = service.load(HEAD.replace(*ALLOW_EXTRA))
    workers.join("kitchen", Other)
    workers.join("kitchen", model)
    ann.type("push", "app", "volume=5")
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        (evidence,) = collect_evidence(fleet, "app", []).values()
    assert len(evidence.schemas) == 2
    assert judge([Release(model)], evidence) == []

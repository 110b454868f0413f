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
from msgspec.structs import replace

from tars_settings import Fleet, Settings, join
from tars_settings.cli.compat_check.changes import ReleaseChanges
from tars_settings.cli.compat_check.evidence import Evidence, collect_evidence
from tars_settings.cli.compat_check.simulated_startup import Release
from tars_settings.cli.compat_check.verdict import judge
from tars_settings.protocol.query import LocalInput
from tars_settings.settings.fields import variable_keys
from tars_settings.settings.provenance import ENVIRONMENT
from tests.support.command_line import Person, Workers
from tests.support.source_files import rewrite_module
from tests.support.waiting import wait_until

pytestmark = pytest.mark.in_memory

HEAD = """
import enum, os
from pathlib import Path
from typing import Annotated, ClassVar
from pydantic import *
from tars_settings import FleetSettingsSource, Settings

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


def test_a_failure_that_ends_validation_leaves_each_release_unverified(service: Service) -> None:
    service.start(READS_FILE + HARMLESS_RULE)
    service.push("rate=5")
    assert service.check() == {"unverified"}
    assert service.check((RATE, "rate: int = Field(1, le=2)")) == {"unverified"}
    assert service.check((RATE, "rate: int")) == {"unverified"}
    assert service.check((RATE, RATE + "\n    region: str")) == {"unverified"}


def test_a_failure_on_a_placeholder_allows_a_new_setting(service: Service) -> None:
    service.start(TOKEN_RULE, APP_TOKEN="tok-sesame")
    assert service.check((RATE, RATE + "\n    note: str = ''")) == set()


def test_a_placeholder_does_not_excuse_a_validator_that_does_not_read_it(service: Service) -> None:
    service.start(TOKEN_RULE + HARMLESS_RULE, APP_TOKEN="tok-sesame")
    assert service.check() == {"unverified"}


def test_a_value_is_lost_even_if_a_model_validator_fails_on_a_placeholder(service: Service) -> None:
    service.start(TOKEN_RULE, APP_TOKEN="tok-sesame")
    service.push("rate=5")
    local_only = (RATE, "rate: int = Field(1, json_schema_extra={'local': True})")
    assert service.check(RENAME) == service.check(local_only) == {"lost rate"}


def test_a_push_that_the_worker_never_accepts_is_not_lost_behind_a_failing_validator(service: Service) -> None:
    service.start(TOKEN_RULE, (RATE, "rate: int = Field(1, json_schema_extra={'local': True})"), APP_TOKEN="tok-sesame")
    service.push("rate=5")
    assert service.check() == set()


def test_pydantic_rejects_a_real_value_although_the_schema_is_the_same(service: Service) -> None:
    service.start("    cache: AnyUrl = 'redis://a'\n    queue: AnyUrl = 'redis://a'", APP_CACHE="memory://local")
    service.push("queue=memory://local")
    assert service.check(("AnyUrl", "RedisDsn")) == {"problem cache", "problem queue"}


def test_a_lookup_that_raises_for_a_removed_member_fails_the_check(service: Service) -> None:
    service.start("    size: Annotated[str, AfterValidator(lambda name: Size[name].name)]", APP_SIZE="large")
    assert service.check(("large = 2", "")) == {"unverified"}
    assert service.check(("Size[name]", "Size[name.upper()]")) == {"problem"}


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
def test_a_variable_that_only_this_host_rejects_is_no_problem(service: Service, field: str, value: str) -> None:
    service.start(f"    setting: {field}", APP_SETTING=value, WEB_PORT="80")
    assert service.check() <= {"unverified setting"}


def test_a_variable_that_a_model_validator_expands_is_no_problem(service: Service) -> None:
    body = """
    @model_validator(mode="before")
    @classmethod
    def expand(cls, values):
        return {name: os.path.expandvars(value) for name, value in values.items()}
"""
    service.start(body, APP_RATE="$WEB_RATE", WEB_RATE="5")
    assert service.check() == {"unverified rate"}


def test_a_default_from_the_host_beside_a_failing_validator_is_no_problem(service: Service) -> None:
    service.start("    home: str = str(Path.cwd())" + READS_FILE + HARMLESS_RULE)
    assert service.check() == {"unverified"}


def test_a_date_that_has_passed_since_the_worker_started_is_no_problem(service: Service) -> None:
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
    assert [it.kind for it in judge([Release(model)], evidence)] == ["unverified"]


def test_an_invalid_push_that_an_override_keeps_from_the_worker_is_no_problem(service: Service) -> None:
    service.start(edit=(RATE, "rate: int = Field(1, le=9)"), arguments={"_env_prefix": "OWN_"}, OWN_RATE="2")
    service.push("rate=50")
    assert service.check(_env_prefix="OWN_") == {"unverified rate"}


def test_an_argument_that_is_invalid_only_on_this_host_is_no_problem(service: Service) -> None:
    service.start(arguments={"rate": "2"}, APP_RATE="2")
    assert service.check(rate=None) == {"unverified rate"}


def test_a_push_that_one_worker_rejects_and_a_frozen_one_ignores_is_no_new_problem(
    service: Service, ann: Person, workers: Workers
) -> None:
    source = HEAD.replace(RATE, "rate: int = Field(1, le=9)")
    Path("app.py").write_text(source)
    model = service.load(source)
    workers.join("one", model)
    workers.start("two", model, TARS_SETTINGS_FOLLOW="no")
    wait_until(lambda: "frozen" in ann.run("status").stdout)
    service.push("rate=50", exit_code=1)
    assert "already rejects rate" in ann.type("check", "app:App", exit_code=5)


@pytest.mark.parametrize(
    "body",
    [
        pytest.param("    path: Annotated[str, AfterValidator(Exists())] = 'host.pem'", id="field"),
        pytest.param(READS_FILE + HARMLESS_RULE, id="model"),
        pytest.param(READS_FILE, id="exception"),
    ],
)
def test_the_way_out_of_a_failure_on_this_host_hides_no_loss(service: Service, ann: Person, body: str) -> None:
    service.start(body)
    service.push("rate=5")
    Path("app.py").write_text(HEAD + body)
    output = ann.type("check", "app:App", exit_code=5)
    assert "accepts" not in output
    assert "tars-settings check app:App || [ $? = 5 ]" in output
    rewrite_module(Path("app.py"), (HEAD + body).replace(*RENAME))
    assert "has no setting rate" in ann.type("check", "app:App", exit_code=4)


def test_a_push_is_lost_even_if_a_source_raises_on_this_host(service: Service) -> None:
    body = """
    @classmethod
    def settings_customise_sources(cls, settings_cls, **sources):
        os.environ["VAULT"]
        return (*sources.values(), FleetSettingsSource(settings_cls))
"""
    service.start(body, VAULT="here")
    service.push("rate=5")
    assert service.check() == {"unverified"}
    assert service.check(RENAME) == {"unverified", "lost rate"}


def test_a_withheld_secret_hides_no_failure_of_another_field_in_its_model(service: Service) -> None:
    fields = "password: SecretStr\n    path: Annotated[str, AfterValidator(Exists())]"
    source = ("pool: int = 1", fields)
    body = "    model_config = {'env_nested_delimiter': '__'}\n    db: Database"
    service.start(body, source, APP_DB__PASSWORD="sesame", APP_DB__PATH="host.pem")
    assert service.check() == {"unverified db.path"}


def test_the_values_under_each_temporary_override_are_checked(service: Service, ann: Person) -> None:
    service.start()
    service.push("rate=50")
    service.push("rate=20", "--for", "2h")
    ann.type("push", "app@one", "rate=5", "--for", "1h")
    assert service.check() == set()
    assert service.check((RATE, "rate: int = Field(1, multiple_of=5, le=30)")) == {"problem rate"}
    assert service.check((RATE, "rate: Annotated[int, AfterValidator(lambda n: n / (n - 20))] = 1")) == {"problem"}

    Path("app.py").write_text(HEAD.replace(RATE, "rate: int = Field(1, le=30)"))
    (problem,) = ann.read("check", "app:App", exit_code=1)["problems"]
    assert problem["worker"] == "app@one"
    assert problem["note"].startswith("after a temporary override ends: rejects rate")


def test_a_value_under_an_old_name_is_lost_although_an_override_of_the_new_name_hides_it(service: Service) -> None:
    renamed = "speed: int = Field(1, validation_alias=AliasChoices('speed', 'rate'))"
    service.start(edit=(RATE, renamed))
    service.push("rate=50")
    service.push("speed=5", "--for", "1h")
    assert service.check((renamed, "speed: int = 1")) == {"lost rate"}


CLASS_ATTRIBUTE = """
    PREFIX: ClassVar[str] = "tok-"
    token: SecretStr

    @field_validator("token")
    def is_issued(cls, token):
        assert token.get_secret_value().startswith(cls.PREFIX)
        return token
"""
MODEL_RULE_WITH_ATTRIBUTE = """
    PREFIX: ClassVar[str] = "tok-"
    token: SecretStr

    @model_validator(mode="after")
    def is_no_test_token(self):
        assert not self.token.get_secret_value().startswith(self.PREFIX + "test")
        return self
"""


@pytest.mark.parametrize(
    ("body", "finding"), [(CLASS_ATTRIBUTE, "unverified token"), (MODEL_RULE_WITH_ATTRIBUTE, "unverified")]
)
def test_an_unknown_value_is_unverified_if_its_validators_module_changes(
    service: Service, body: str, finding: str
) -> None:
    service.start(body, APP_TOKEN="tok-sesame")
    assert service.check() == service.check((RATE, RATE + "\n    retries: int = 3")) == set()
    assert service.check(('"tok-"', '"key-"')) == {finding}


def test_a_worker_that_publishes_no_context_raises_no_alarm(service: Service) -> None:
    model = service.load(HEAD + CLASS_ATTRIBUTE)
    changes = ReleaseChanges(model, [replace(ReleaseChanges(model, running=[]).schema, context={})])
    assert changes.schema.context
    assert changes.accepts_unknown_value("token")
    assert changes.is_running


MIGRATION = """size: int = 1
    @model_validator(mode="before")
    def migrate(cls, values):
        return {"size": values.get("pool", 1)}"""


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        pytest.param("Database", '{"pool": 77, "typo": 1}', id="model"),
        pytest.param("Database | None", '{"POOL": 77}', id="optional model"),
        pytest.param("list[Database]", '[{}, {"pool": 77}]', id="list"),
        pytest.param("dict[str, Database]", '{"main": {"pool": 77}}', id="dict"),
    ],
)
def test_a_renamed_field_in_a_json_variable_is_lost(service: Service, annotation: str, value: str) -> None:
    service.start(f"    db: {annotation}", ('BaseModel, extra="allow"', "BaseModel"), APP_DB=value)
    for field, findings in {
        "pool: int = 1\n    size: int = 1": set(),
        "size: int = 1": {"lost db"},
        "size: int = Field(1, validation_alias=AliasChoices('size', 'pool'))": set(),
        MIGRATION: {"unverified db"},
    }.items():
        assert service.check(("pool: int = 1", field)) == findings, field


def test_a_renamed_field_in_a_section_of_a_file_is_lost(service: Service) -> None:
    body = """
    db: Database = Database()

    @classmethod
    def settings_customise_sources(cls, settings_cls, **sources):
        from pydantic_settings import TomlConfigSettingsSource
        return (FleetSettingsSource(settings_cls), TomlConfigSettingsSource(settings_cls, "app.toml"))
"""
    (service.host / "app.toml").write_text("[db]\npool = 77\n")
    service.start(body)
    assert service.check() == set()
    assert service.check(("pool:", "size:")) == {"lost db"}


@pytest.mark.parametrize(
    ("annotation", "value"),
    [("Database", "{}"), ("list[Database]", "[{}]"), ("dict[str, Database]", '{"main": {}}')],
)
def test_a_renamed_field_in_a_secret_json_variable_is_unverified(service: Service, annotation: str, value: str) -> None:
    with_password = ("pool: int = 1", "pool: int = 1\n    password: SecretStr = SecretStr('')")
    value = value.replace("{}", '{"pool": 77, "password": "sesame"}')
    service.start(f"    db: {annotation}", with_password, APP_DB=value)
    assert service.check() == service.check(("pool:", "size: int = 1\n    pool:")) == set()
    assert service.check(("pool:", "size:")) == {"unverified db"}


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

"""A name changes exactly the settings that a worker reads under it, or is refused."""

import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr, create_model

from tars_settings import Settings
from tars_settings.errors import LossError
from tests.support.command_line import Person


class Db(BaseModel):
    host: str = "localhost"


class Orders(Settings, service="app", env_prefix="ORDERS_", env_nested_delimiter="__"):
    db: Db = Db()


class Reports(Settings, service="app", env_prefix="REPORTS_", env_nested_delimiter="__"):
    db: Db = Db()


@pytest.fixture
def ann(tars_fleet, tmp_path):
    return Person("ann", tmp_path)


@pytest.fixture
def read_hosts(tars_fleet):
    """Starts a worker with both classes. Returns the hosts of the orders and of the reports."""
    orders, reports = tars_fleet.join(Orders), tars_fleet.join(Reports)
    return lambda: (orders.current.db.host, reports.current.db.host)


# Two classes


@pytest.mark.parametrize("variable", ["REPORTS_DB__HOST", "reports_db__host"])
def test_push_refuses_a_variable_that_would_change_another_class_too(ann, read_hosts, variable):
    output = ann.type("push", "app", f"{variable}=replica", exit_code=1)
    assert "Did you mean REPORTS_DB.host?" in output
    assert read_hosts() == ("localhost", "localhost")


def test_unset_refuses_a_variable_that_would_reset_another_class_too(ann, read_hosts):
    ann.type("push", "app", "db.host=primary")
    ann.type("unset", "app", "ORDERS_DB__HOST", exit_code=1)
    assert read_hosts() == ("primary", "primary")


def test_a_shared_key_in_upper_case_changes_both_classes(ann, read_hosts):
    ann.type("push", "app", "DB.HOST=primary")
    assert read_hosts() == ("primary", "primary")


def test_a_field_under_its_sections_variable_changes_one_class(ann, read_hosts):
    ann.type("push", "app", "REPORTS_DB.host=replica")
    assert read_hosts() == ("localhost", "replica")


def test_a_file_is_refused_whole_if_a_name_would_change_another_class_too(ann, tars_fleet, read_hosts, tmp_path):
    (tmp_path / "values.yaml").write_text("{ORDERS_DB.host: primary, REPORTS_DB__HOST: replica}")
    output = ann.type("push", "app", "--file", tmp_path / "values.yaml", exit_code=1)
    assert "Did you mean REPORTS_DB.host?" in output
    assert read_hosts() == ("localhost", "localhost")


def test_a_variable_is_refused_although_another_worker_runs_its_class_alone(ann, tars_fleet):
    redis, mail = (define_client(prefix, port=(int, 1)) for prefix in ("REDIS_", "MAIL_"))
    tars_fleet.join(redis, instance="job")
    tars_fleet.join(redis, instance="web")
    other = tars_fleet.join(mail, instance="web")
    assert "Did you mean REDIS_PORT?" in ann.type("push", "app", "redis_port=5", exit_code=1)
    assert other.current.port == 1


def test_a_variable_is_refused_while_the_worker_is_offline(ann, tars_fleet):
    for live in [tars_fleet.join(Orders), tars_fleet.join(Reports)]:
        live.close()
    tars_fleet.settle()
    assert "Did you mean REPORTS_DB.host?" in ann.type("push", "app", "REPORTS_DB__HOST=replica", exit_code=1)


def test_a_variable_of_one_service_is_refused_in_all_if_another_has_the_key(ann, tars_fleet):
    class Billing(Reports, service="billing"):
        pass

    orders, billing = tars_fleet.join(Orders), tars_fleet.join(Billing)
    assert "write db.host" in ann.type("push", "_all", "ORDERS_DB__HOST=primary", exit_code=1)
    assert (orders.current.db.host, billing.current.db.host) == ("localhost", "localhost")
    ann.type("push", "_all", "DB.HOST=primary")
    assert (orders.current.db.host, billing.current.db.host) == ("primary", "primary")


# A field that two classes share under one variable


class Web(Settings, service="app"):
    pool_size: int = Field(1, validation_alias=AliasChoices("pool_size", "poolSize"))
    token: SecretStr = SecretStr("")


class Jobs(Settings, service="app"):
    pool_size: int = 1
    token: SecretStr = SecretStr("")


@pytest.mark.parametrize("name", ["pool_size", "POOL_SIZE", "pool-size"])
def test_a_name_that_both_classes_read_changes_both_without_a_warning(ann, tars_fleet, name):
    web, jobs = tars_fleet.join(Web), tars_fleet.join(Jobs)
    result = ann.run("push", "app", f"{name}=5", "TOKEN=sesame")
    assert result.exit_code == 0
    assert "classes" not in result.stderr
    for live in (web, jobs):
        assert (live.current.pool_size, live.current.token.get_secret_value()) == (5, "sesame")


def test_a_script_cannot_unset_a_shared_key_through_the_alias_of_one_class(tars_fleet):
    web, jobs = tars_fleet.join(Web), tars_fleet.join(Jobs)
    tars_fleet.push("app", {"pool_size": 5})
    with pytest.raises(LossError, match="write pool_size"):
        tars_fleet.push("app", unset=["poolSize"])
    assert (web.current.pool_size, jobs.current.pool_size) == (5, 5)
    tars_fleet.push("app", unset=["poolSize"], strict=False)
    assert (web.current.pool_size, jobs.current.pool_size) == (1, 1)


@pytest.mark.parametrize("variable", ["POOLSIZE", "POOL_SIZE"])
def test_a_dotenv_file_changes_both_classes_only_if_both_read_the_variable(ann, tars_fleet, tmp_path, variable):
    web, jobs = tars_fleet.join(Web), tars_fleet.join(Jobs)
    (tmp_path / "app.env").write_text(f"{variable}=5")
    result = ann.run("push", "app", "--file", tmp_path / "app.env")
    expected = (0, 5, 5) if variable == "POOL_SIZE" else (3, 1, 1)
    assert (result.exit_code, web.current.pool_size, jobs.current.pool_size) == expected


# One name for two classes' secrets


class Login(BaseModel):
    password: SecretStr = SecretStr("")


def define_client(prefix, **fields):
    options = {"service": "app", "env_prefix": prefix}
    return create_model("Client", __base__=Settings, __cls_kwargs__=options, **fields)


@pytest.mark.parametrize(
    ("fields", "key", "own_key"),
    [
        ({"password": (SecretStr, SecretStr(""))}, "password", "REDIS_PASSWORD"),
        ({"password": (str, "")}, "password", "REDIS_PASSWORD"),
        ({"login": (Login, Login())}, "login.password", "REDIS_LOGIN.password"),
    ],
    ids=["declared", "by its name", "nested"],
)
def test_one_name_for_two_secrets_is_refused_and_both_ways_out_work(ann, tars_fleet, fields, key, own_key):
    clients = [tars_fleet.join(define_client(prefix, **fields)) for prefix in ("REDIS_", "MAIL_")]

    def read():
        secrets = [getattr(live.current, "login", live.current).password for live in clients]
        return [secret if isinstance(secret, str) else secret.get_secret_value() for secret in secrets]

    output = ann.type("push", "app", f"{key}=sesame", exit_code=1)
    assert own_key in output
    assert "--no-strict" in output
    assert "sesame" not in output
    with pytest.raises(LossError, match=own_key):
        tars_fleet.push("app", {key: "sesame"})
    assert read() == ["", ""]

    ann.type("push", "app", f"{own_key}=one")
    assert read() == ["one", ""]
    ann.type("push", "app", f"{key}=both", "--no-strict")
    assert read() == ["both", "both"]


def test_a_rollback_restores_a_secret_under_its_shared_name(ann, tars_fleet):
    clients = [tars_fleet.join(define_client(prefix, password=(str, ""))) for prefix in ("REDIS_", "MAIL_")]
    for password in ("first", "second"):
        tars_fleet.push("app", {"password": password}, strict=False)
    assert "It is a secret" not in ann.type("rollback", "app", "--yes")
    assert [live.current.password for live in clients] == ["first", "first"]


def test_one_name_for_two_public_settings_only_warns(ann, read_hosts):
    assert "db.host is ORDERS_DB.host and REPORTS_DB.host" in ann.type("push", "app", "db.host=primary")
    assert read_hosts() == ("primary", "primary")


def test_a_shared_secret_can_be_pushed_while_one_class_renames_it(ann, tars_fleet):
    renamed = define_client("", api_token=(str, Field("", validation_alias=AliasChoices("api_token", "token"))))
    new, jobs = tars_fleet.join(renamed), tars_fleet.join(Jobs)
    ann.type("push", "app", "token=sesame")
    assert (new.current.api_token, jobs.current.token.get_secret_value()) == ("sesame", "sesame")


# Releases


@pytest.mark.parametrize("name", ["password", "OLD_PASSWORD", "NEW_PASSWORD"])
def test_a_secret_reaches_both_releases_of_a_class_whose_prefix_changes(ann, tars_fleet, name):
    old = tars_fleet.join(define_client("OLD_", password=(str, "")), instance="old")
    new = tars_fleet.join(define_client("NEW_", password=(str, "")), instance="new")
    ann.type("push", "app", f"{name}=sesame")
    assert (old.current.password, new.current.password) == ("sesame", "sesame")


def test_the_old_name_of_a_renamed_setting_reaches_both_releases_in_upper_case(ann, tars_fleet):
    class Old(Settings, service="app"):
        rate: int = 1

    class New(Settings, service="app"):
        speed: int = Field(1, validation_alias=AliasChoices("speed", "rate"))

    old, new = tars_fleet.join(Old, instance="old"), tars_fleet.join(New, instance="new")
    ann.type("push", "app", "RATE=5")
    assert (old.current.rate, new.current.speed) == (5, 5)


def test_a_variable_that_only_one_class_has_reaches_its_renamed_section(ann, tars_fleet):
    class Pool(BaseModel):
        size: int = 1

    class Old(Settings, service="app", env_prefix="JOBS_", env_nested_delimiter="__"):
        db: Pool = Pool()

    class New(Settings, service="app", env_prefix="JOBS_", env_nested_delimiter="__"):
        pool: Pool = Field(Pool(), validation_alias=AliasChoices("pool", "db"))

    tars_fleet.join(Orders, instance="old")
    old, new = tars_fleet.join(Old, instance="old"), tars_fleet.join(New, instance="new")
    ann.type("push", "app", "JOBS_DB__SIZE=5")
    assert (old.current.db.size, new.current.pool.size) == (5, 5)


def test_a_file_may_have_nested_keys_that_only_one_release_has(ann, tars_fleet, tmp_path):
    class Cluster(BaseModel):
        leader: str = "localhost"

    class Clustered(Settings, service="app"):
        db: Cluster = Cluster()

    old, new = tars_fleet.join(Orders, instance="old"), tars_fleet.join(Clustered, instance="new")
    (tmp_path / "values.yaml").write_text("db: {host: primary, leader: first}")
    ann.type("push", "app", "--file", tmp_path / "values.yaml")
    assert (old.current.db.host, new.current.db.leader) == ("primary", "first")


def test_unset_prefers_a_leftover_key_to_the_setting_that_has_it_as_a_variable(ann, tars_fleet):
    class Nested(Settings, service="app", env_nested_delimiter="_"):
        db: Db = Db()

    tars_fleet.push("app", {"db_host": "leftover"})
    live = tars_fleet.join(Nested)
    ann.type("push", "app", "db.host=primary")

    ann.type("unset", "app", "db_host")
    assert live.current.db.host == "primary"
    assert [assignment.key for assignment in tars_fleet.assignments("app") if not assignment.is_unset] == ["db.host"]

    ann.type("unset", "app", "db_host")
    assert live.current.db.host == "localhost", "without the leftover, the name is a variable again"


# Unknown keys


def test_a_file_skips_unknown_keys_beside_a_class_without_fields(ann, tars_fleet, tmp_path):
    class Api(Settings, service="api"):
        rate: int = 1

    class Cron(Settings, service="cron", extra="ignore"):
        pass

    tars_fleet.join(Api)
    tars_fleet.join(Cron)
    (tmp_path / "shared.yaml").write_text("{rate: 2, backup_password: of-another-program}")
    assert "backup_password" in ann.type("push", "_all", "--file", tmp_path / "shared.yaml")
    tars_fleet.refresh()
    assert tars_fleet.values("_all") == {"rate": 2}

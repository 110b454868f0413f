"""A name changes exactly the settings that a worker reads under it, or is refused."""

import pytest
from pydantic import AliasChoices, BaseModel, Field

from tars_settings import Settings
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


# Releases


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

"""A name in a file reaches its setting, even if a nested field has the same alias or two releases run."""

import pytest
from pydantic import AliasChoices, BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

from tars_settings import Settings

pytestmark = pytest.mark.in_memory


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel)


class Check(Camel):
    retries: int = 1
    interval: int = 30


class Db(Camel):
    log_level: str = "INFO"
    pool_size: int = 1
    buffer_size: int = 1
    health_check: Check = Check()


class Cache(Camel):
    buffer_size: int = 1


class App(Settings, service="app", alias_generator=to_camel):
    log_level: str = "INFO"
    health_check: Check = Check()
    db: Db = Db()
    cache: Cache = Cache()


@pytest.fixture
def write(tmp_path):
    def write(text):
        (tmp_path / "values.yaml").write_text(text)
        return tmp_path / "values.yaml"

    return write


def test_every_command_takes_a_shared_alias_for_the_top_level_setting(ann, join, write):
    live = join("a", App)
    ann.type("push", "app", "--file", write("{logLevel: DEBUG, db: {logLevel: ERROR}}"))
    assert (live.current.log_level, live.current.db.log_level) == ("DEBUG", "ERROR")
    ann.type("apply", write("app: {logLevel: WARNING}"))
    assert ann.type("get", "app", "logLevel").strip() == live.current.log_level == "WARNING"
    ann.type("unset", "app", "logLevel")
    assert (live.current.log_level, live.current.db.log_level) == ("INFO", "ERROR")


def test_a_nested_alias_works_without_its_path_unless_it_is_ambiguous(ann, join):
    live = join("a", App)
    ann.type("push", "app", "poolSize=8")
    ann.type("push", "app", "bufferSize=2", exit_code=1)
    assert (live.current.db.pool_size, live.current.db.buffer_size, live.current.cache.buffer_size) == (8, 1, 1)


def test_apply_keeps_the_other_fields_of_a_section_with_a_shared_alias(ann, join, write):
    live = join("a", App)
    ann.type("push", "app", "health_check.interval=5")
    ann.type("apply", write("app: {healthCheck: {retries: 4}}"))
    assert dict(live.current.health_check) == {"retries": 4, "interval": 5}


@pytest.mark.parametrize("aliases", [("probe", "health_check", "healthCheck"), ("healthCheck",)])
def test_a_file_keeps_the_other_fields_of_a_renamed_section_that_keeps_its_alias(ann, join, write, aliases):
    class Renamed(Settings, service="app"):
        probe: Check = Field(Check(), validation_alias=AliasChoices(*aliases))

    old, new = join("old", App), join("new", Renamed)
    ann.type("push", "app", "health_check.interval=5")
    file = write("app: {healthCheck: {retries: 4}}")
    ann.type("apply", file)
    assert dict(old.current.health_check) == dict(new.current.probe) == {"retries": 4, "interval": 5}
    assert "Nothing to do" in ann.type("apply", file)
    ann.type("push", "app", "--file", write("healthCheck: {retries: 6}"))
    assert dict(old.current.health_check) == dict(new.current.probe) == {"retries": 6, "interval": 5}


@pytest.mark.parametrize("command", ["apply", "push"])
@pytest.mark.parametrize("name", ["health_check", "probe"])
def test_a_file_reaches_one_field_of_a_section_that_was_renamed_inside_another(ann, join, write, command, name):
    class RenamedDb(BaseModel):
        probe: Check = Field(Check(), validation_alias=AliasChoices("probe", "health_check"))

    class Renamed(Settings, service="app"):
        db: RenamedDb = RenamedDb()

    old, new = join("old", App), join("new", Renamed)
    ann.type("push", "app", "db.health_check.interval=5")
    if command == "apply":
        ann.type("apply", write(f"app:\n  db:\n    {name}:\n      retries: 4"))
    else:
        ann.type("push", "app", "--file", write(f"db:\n  {name}:\n    retries: 4"))
    assert dict(old.current.db.health_check) == dict(new.current.db.probe) == {"retries": 4, "interval": 5}

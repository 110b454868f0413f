"""What a worker tells an operator about its values, and about a push that it has not received yet."""

import pytest
from msgspec import UNSET
from pydantic import Field, SecretStr
from pydantic_settings import BaseSettings

from tars_settings import Fleet, PushError, Settings, SettingsConfigDict
from tars_settings.fleet import queries
from tars_settings.fleet.worker_values import ask_for_release
from tars_settings.live.reports import query_responder
from tars_settings.protocol.query import Query
from tars_settings.protocol.trust import Writer
from tests.support.operators import get_observer
from tests.support.waiting import wait_until
from tests.support.worker_internals import break_responses


class App(Settings, service="app", env_prefix="APP_"):
    rate: int = 1
    name: str = "tars"
    token: SecretStr = SecretStr("")


class Extra(Settings, service="app", env_prefix="EXTRA_"):
    depth: int = Field(default=3, lt=10)


def ask(fleet, *keys):
    return {it.key: it for it in fleet.ask(fleet.workers(), keys)["app@test"].settings}


def local_inputs(fleet, *variables):
    local = ask_for_release(fleet, fleet.workers(), variables)["app@test"].local
    return {(it.source, it.key, it.variable): it.value for it in local}


def test_a_worker_explains_all_its_classes_and_lists_hidden_values_only_for_named_keys(tars_fleet, monkeypatch):
    monkeypatch.setenv("APP_TOKEN", "hunter2-hunter2")
    tars_fleet.join(App)
    tars_fleet.join(Extra)
    tars_fleet.push("app", {"rate": 2})
    everything = ask(tars_fleet)
    assert everything.keys() == {"rate", "name", "token", "depth"}
    assert (everything["rate"].value, everything["depth"].value, everything["rate"].hides) == (2, 3, ())
    assert "push 1 to app" in everything["rate"].source
    assert "APP_TOKEN" in everything["token"].source
    assert "hunter2" not in repr(everything)
    [rate] = ask(tars_fleet, "rate").values()
    assert [hidden.split(" from ")[0] for hidden in rate.hides] == ["1"]


def test_a_worker_reports_what_the_application_has_assigned(tars_fleet):
    tars_fleet.join(settings := App())
    settings.rate = 7
    assert ask(tars_fleet, "rate")["rate"].value == 7


def test_a_class_can_turn_off_queries_for_its_whole_worker(tars_fleet):
    class Silent(Settings, service="app"):
        model_config = SettingsConfigDict(answers=False)
        level: int = 1

    live = tars_fleet.join(App)
    assert live.status.answers
    tars_fleet.join(Silent)
    assert not live.status.answers


def test_pre_flight_validation_judges_only_the_new_push_and_applies_nothing(tars_fleet):
    class Odd(Settings, service="app"):
        rate: int = 1
        other: int = 1

        def model_post_init(self, _context):
            if self.rate % 2 == 0:
                raise ValueError("rate must be odd")

    live = tars_fleet.join(Odd)
    with pytest.raises(PushError, match="rate must be odd"):
        tars_fleet.push("app", {"rate": 2})
    assert (live.status.refused, list(tars_fleet.history("app"))) == ((), [])
    tars_fleet.push("app", {"rate": 2}, force=True)
    tars_fleet.push("app", {"other": 5})
    assert (live.current.rate, live.current.other) == (1, 5)


def test_local_inputs_have_a_value_only_if_a_class_reads_it_and_it_is_no_secret(tars_fleet, monkeypatch):
    variables = {"APP_RATE": "4", "APP_TOKEN": "hunter2-hunter2", "APP_NAME": "is hunter2-hunter2", "EXTRA_DEPTH": "5"}
    for name, value in (variables | {"NEW": "new", "EMPTY": "", "UNRELATED": "x"}).items():
        monkeypatch.setenv(name, value)
    tars_fleet.join(App)
    tars_fleet.join(Extra)
    assert local_inputs(tars_fleet, "new", "ABSENT", "EXTRA_DEPTH", "TARS_SETTINGS_FLEET_KEY") == {
        ("environment", "rate", "APP_RATE"): "4",
        ("environment", "token", "APP_TOKEN"): UNSET,
        ("environment", "name", "APP_NAME"): UNSET,
        ("environment", "depth", "EXTRA_DEPTH"): "5",
        ("environment", "", "NEW"): UNSET,
    }
    assert local_inputs(tars_fleet, "EMPTY")["environment", "", "EMPTY"] == ""


def test_local_inputs_include_files_and_arguments(tars_fleet, tmp_path):
    (tmp_path / "env").write_text("RATE=4\nSTRAY=1\n")
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets" / "name").write_text("from a file")

    class Files(Settings, service="app", env_file=tmp_path / "env", secrets_dir=tmp_path / "secrets", extra="ignore"):
        rate: int = 1
        name: str = ""
        depth: int = 1
        unset: int = 1

    tars_fleet.join(Files(depth=6))
    inputs = {(key, variable.upper()): value for (_, key, variable), value in local_inputs(tars_fleet).items()}
    assert inputs == {("rate", "RATE"): "4", ("", "STRAY"): UNSET, ("name", "NAME"): UNSET, ("depth", ""): 6}


def test_local_inputs_include_the_dotenv_file_of_a_nested_class(tars_fleet, tmp_path):
    (tmp_path / "env").write_text("DB_PORT=6432\n")

    class Db(BaseSettings, env_file=tmp_path / "env", env_prefix="DB_"):
        port: int = 5432

    class Shop(Settings, service="app"):
        db: Db = Field(default_factory=Db)

    tars_fleet.join(Shop)
    assert [variable.upper() for _, _, variable in local_inputs(tars_fleet, "DB_PORT")] == ["DB_PORT"]


@pytest.mark.parametrize(("grant", "is_permitted"), [("app.rate", True), ("other", False)])
def test_a_worker_validates_and_reveals_nothing_for_an_operator_without_a_grant(tars_fleet, grant, is_permitted):
    bindings = [tars_fleet.join(App).latest_run.binding]

    def answer(**fields):
        query, writer = Query("app@test", "id", address="", **fields), Writer("ben", "ab" * 32, (grant,))
        return query_responder._build_answer(query, writer, None, bindings, ["_all", "app"])

    assert (answer(scope="app", values={"rate": 2}) is not None) == is_permitted
    assert (answer(variables=("PATH",)).local is not None) == is_permitted


def test_a_query_that_fails_is_logged_and_the_next_one_is_answered(tars_fleet, caplog):
    tars_fleet.join(App)
    with Fleet() as other, pytest.MonkeyPatch.context() as patches:
        break_responses(patches)
        queries.ask(get_observer(other), other.config.writer_key, other.workers(), timeout_s=0.01)
        wait_until(lambda: "failed to respond" in caplog.text)
    caplog.clear()
    assert ask(tars_fleet)["rate"].value == 1

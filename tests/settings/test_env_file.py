"""A settings object reads `TARS_SETTINGS_*` from the same dotenv files as its own fields."""

import os
from collections.abc import Callable, Iterator
from copy import copy, deepcopy
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
from pydantic_settings import BaseSettings, CliApp

from tars_settings import ConfigurationError, FleetSettingsSource, Settings, explain, fetch, join
from tests.support.stored_fleets import StoredFleet
from tests.support.waiting import wait_until


class App(Settings, service="app", env_file=".env", extra="ignore"):
    origin: str = "default"
    pushed: str = "default"


class FleetFirst(App):
    @classmethod
    def settings_customise_sources(cls, settings_cls, dotenv_settings, **others: Any) -> Any:
        return FleetSettingsSource(settings_cls), dotenv_settings


class Extending(App):
    @classmethod
    def settings_customise_sources(cls, *arguments: Any, **sources: Any) -> Any:
        init, env, dotenv, secrets, fleet = super().settings_customise_sources(*arguments, **sources)
        return fleet, init, env, dotenv, secrets


class Mixin(BaseSettings):
    @classmethod
    def settings_customise_sources(cls, settings_cls, dotenv_settings, **others: Any) -> Any:
        return dotenv_settings, FleetSettingsSource(settings_cls)


class WithMixin(Mixin, App):
    pass


@pytest.fixture(autouse=True)
def env_files(no_fleet: None, tmp_path: Path) -> None:
    """Write two dotenv files. Each names its own state directory, with another pushed value."""
    for name, file in (("production", ".env"), ("staging", "staging.env")):
        fleet = StoredFleet(tmp_path / name)
        fleet.push("app", {"pushed": name})
        variables = fleet.environment | {"ORIGIN": name, "TARS_SETTINGS_BROKER": "memory://unreachable"}
        Path(file).write_text("".join(f"{key}={value}\n" for key, value in variables.items()))


@pytest.fixture
def pipe() -> Iterator[Callable[[str], Path]]:
    """A function that returns a named pipe. Only its first reader gets the text: a second one would block."""
    path, threads = Path("pipe.env").absolute(), []

    def serve(text: str) -> Path:
        os.mkfifo(path)
        threads.append(Thread(target=path.write_text, args=(text,), daemon=True))
        threads[0].start()
        return Path(path.name)

    yield serve
    wait_until(lambda: not threads[0].is_alive())


@pytest.mark.parametrize("model", [App, FleetFirst, Extending, WithMixin])
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ({}, "production"),
        ({"_env_file": "staging.env"}, "staging"),
        ({"_env_file": [".env", Path("staging.env")]}, "staging"),
        ({"_env_file": ("staging.env", ".env", "missing.env")}, "production"),
        ({"_env_file": None}, "default"),
        ({"_env_file": "missing.env"}, "default"),
    ],
)
def test_fields_and_fleet_come_from_the_same_files(model: type[App], arguments: dict[str, Any], expected: str) -> None:
    settings = model(**arguments)
    assert (settings.origin, settings.pushed) == (expected, expected)
    with join(settings) as live:
        assert (live.current.origin, live.current.pushed, settings.pushed) == (expected, expected, expected)


@pytest.mark.parametrize("duplicate", [copy, deepcopy, App.model_copy])
def test_a_copy_joins_the_fleet_of_its_original(duplicate: Callable[[App], App]) -> None:
    with join(duplicate(App(_env_file="staging.env"))) as live:
        assert (live.current.origin, live.current.pushed) == ("staging", "staging")


def test_a_cli_app_reads_the_fleet_from_its_env_file() -> None:
    """`CliApp` builds the sources before it calls the class."""

    class Command(App):
        def cli_cmd(self) -> None:
            pass

    assert CliApp.run(Command, cli_args=[]).pushed == "production"


def test_the_encoding_argument_applies_to_the_fleet_and_to_explain() -> None:
    Path(".env").write_text(Path("staging.env").read_text() + "ORIGIN=Zoë\n", "latin-1")
    settings = App(_env_file_encoding="latin-1")
    assert (settings.origin, settings.pushed) == ("Zoë", "staging")
    assert explain(settings, "origin").winner.place == "ORIGIN in .env"


def test_a_file_can_start_with_a_byte_order_mark() -> None:
    Path(".env").write_text(Path("staging.env").read_text(), "utf-8-sig")
    assert App().pushed == "staging"


@pytest.mark.parametrize(("is_case_sensitive", "expected"), [(False, "production"), (True, "default")])
def test_lower_case_names_count_unless_the_class_is_case_sensitive(is_case_sensitive: bool, expected: str) -> None:
    assert App(_case_sensitive=is_case_sensitive).pushed == "production"
    Path(".env").write_text(Path(".env").read_text().replace("TARS_SETTINGS", "tars_settings"))
    assert App(_case_sensitive=is_case_sensitive).pushed == expected


@pytest.mark.posix
@pytest.mark.parametrize("load", [lambda model: model(), lambda model: join(model).start()], ids=["call", "join"])
def test_a_named_pipe_is_read_once(pipe: Callable[[str], Path], load: Callable[[type[App]], Any]) -> None:
    class Piped(App, env_file=pipe(Path("staging.env").read_text())):
        pass

    settings = load(Piped)
    if not isinstance(settings, App):
        settings.close()
        settings = settings.current
    assert (settings.origin, settings.pushed) == ("staging", "staging")
    assert explain(settings, "origin").winner.place == "ORIGIN in pipe.env"


@pytest.mark.posix
@pytest.mark.parametrize(("text", "file"), [("ORIGIN=pipe", "pipe.env"), ("OTHER=1", "staging.env")])
def test_explain_tells_a_pipe_from_a_file(pipe: Callable[[str], Path], text: str, file: str) -> None:
    assert explain(App(_env_file=["staging.env", pipe(text)]), "origin").winner.place == f"ORIGIN in {file}"


@pytest.mark.parametrize("files", ["staging.env", [".env", "staging.env"], ["staging.env", "empty.env"]])
def test_explain_names_the_file_from_the_argument(files: Any) -> None:
    Path("empty.env").touch()
    settings = App(_env_file=files)
    assert explain(settings, "origin").winner.place == "ORIGIN in staging.env"
    with join(settings) as live:
        assert explain(live.current, "origin").winner.place == "ORIGIN in staging.env"


def test_explain_names_the_secrets_directory_from_the_argument() -> None:
    secret = Path("secrets", "origin")
    secret.parent.mkdir()
    secret.write_text("secret")
    assert explain(App(_env_file=None, _secrets_dir="secrets"), "origin").winner.place == str(secret)


def test_fetch_needs_the_fleet_source_only_if_the_file_names_a_broker() -> None:
    class Closed(App):
        @classmethod
        def settings_customise_sources(cls, settings_cls, dotenv_settings, **others: Any) -> Any:
            return (dotenv_settings,)

    Path("local.env").write_text("ORIGIN=local")
    assert fetch(Closed, arguments={"_env_file": "local.env"}).origin == "local"
    with pytest.raises(ConfigurationError, match="must also return FleetSettingsSource"):
        fetch(Closed)

"""The `TARS_SETTINGS_*` variables."""

import os
import socket
from pathlib import Path

import pytest

from tars_settings import ConfigurationError, Settings, SettingsConfigDict, join
from tars_settings.config import (
    FleetConfig,
    default_instance,
    fleet_variables,
    load_config,
    record_host,
    resolve_config,
)
from tars_settings.protocol.crypto import FleetKey, Signer
from tars_settings.protocol.names import is_name
from tars_settings.settings.model import config_of, read_local_values
from tars_settings.storage.process_number import claim_process_number
from tars_settings.testing import InMemoryFleet
from tests.settings.conftest import no_fleet  # noqa: F401 - an autouse fixture

WRITER = Signer(b"w" * 32)
FLEET_KEY = FleetKey.create(Signer(b"r" * 32).public_key, b"k" * 32)


class AppSettings(Settings, service="app"):
    volume: int = 0


def test_without_variables_there_is_no_fleet(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", "/state")
    config = load_config()
    assert (config.broker, config.fleet_key, config.writer_key) == (None, None, None)
    assert (config.state_dir, config.prefix) == (Path("/state/tars-settings"), "system/config")


@pytest.mark.parametrize(
    ("host", "instance"),
    [
        ("pi-3", "pi-3"),
        ("Küche.Local", "k-che-local"),
        ("3com", "host-3com"),
        ("10.0.0.7", "host-10-0-0-7"),
        ("...", "host"),
        ("a" * 99, "a" * 63),
    ],
)
def test_an_instance_has_the_name_of_its_host(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, host: str, instance: str
) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: host)
    assert default_instance(tmp_path) == instance
    assert is_name(instance)


@pytest.mark.parametrize(
    ("host", "known", "instance"),
    [
        ("ann.office", ["ann-home"], "ann-home"),
        ("ann.office", ["ann"], "ann"),
        ("ann.office", ["anna-home", "joan-ann-home"], "ann-office"),
        ("ann.office", ["ann-home", "ann-office"], "ann-office"),
        ("Anns-MacBook.fritz.box", ["anns-macbook-local"], "anns-macbook-local"),
        ("Anns-MacBook", ["anns-macbook-local"], "anns-macbook-local"),
        ("pi", ["pi-2"], "pi"),
        ("robot.lan", ["robot-2-lan"], "robot-lan"),
        ("robot.Fritz.box", ["robot-2-fritz-box"], "robot-fritz-box"),
    ],
)
def test_a_worker_of_an_earlier_release_keeps_its_name_when_its_host_gets_another_domain(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, host: str, known: list[str], instance: str
) -> None:
    """Laptops get one in each network."""
    for name in known:
        claim_process_number(tmp_path, f"stt-worker@{name}").release()
    monkeypatch.setattr(socket, "gethostname", lambda: host)
    assert default_instance(tmp_path) == instance


@pytest.mark.parametrize(
    ("former_host", "host", "instance"),
    [
        ("Ann.home", "ann.office", "ann-home"),
        ("ann.b.office", "ann.office", "ann-b-office"),
        ("robot-2.lan", "robot.lan", "robot-lan"),
        ("robot-2.lan", "robot.home", "robot-home"),
    ],
)
def test_a_worker_keeps_its_name_in_another_domain_but_not_on_another_host(
    monkeypatch: pytest.MonkeyPatch, tars_fleet: InMemoryFleet, former_host: str, host: str, instance: str
) -> None:
    """The new host can have a copy of the disk."""
    monkeypatch.delenv("TARS_SETTINGS_INSTANCE", raising=False)
    monkeypatch.setattr(socket, "gethostname", lambda: former_host)
    with join(AppSettings):
        pass
    monkeypatch.setattr(socket, "gethostname", lambda: host)
    assert default_instance(tars_fleet.config.state_dir) == instance


def test_a_worker_notes_the_name_of_its_host_only_once(tars_fleet: InMemoryFleet) -> None:
    """Each write delays the start on a memory card."""
    files = set()
    for _ in range(2):
        with join(AppSettings):
            files |= {path.stat().st_mtime_ns for path in tars_fleet.config.state_dir.glob("*.host")}
    assert len(files) == 1


def test_hosts_with_one_name_in_two_domains_have_different_instances(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(socket, "gethostname", iter(["web.berlin", "web.paris"]).__next__)
    assert [default_instance(tmp_path) for _ in range(2)] == ["web-berlin", "web-paris"]


def test_a_key_can_be_in_a_private_file(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    file = tmp_path / "writer.key"
    file.write_text(f"{WRITER}\n")
    file.chmod(0o600)
    monkeypatch.setenv("TARS_SETTINGS_WRITER_KEY", str(file))
    monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", str(FLEET_KEY))
    config = load_config()
    assert config.fleet_key == FLEET_KEY
    assert str(config.writer_key) == str(WRITER)
    assert str(WRITER) not in repr(config)


@pytest.mark.parametrize("form", ["{}", "\ufeff{}\r\n", "A=b\nexport TARS_SETTINGS_FLEET_KEY='{}'\nC=d"])
def test_a_key_file_can_have_any_usual_form(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, form: str) -> None:
    file = tmp_path / "fleet.key"
    monkeypatch.chdir(tmp_path)
    for name in ("fleet.key", str(file)):
        file.write_text(form.format(FLEET_KEY), "utf-8")
        file.chmod(0o600)
        monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", name)
        assert load_config().fleet_key == FLEET_KEY
        file.write_text(form.format("secret"), "utf-8")
        with pytest.raises(ConfigurationError, match=r"FLEET_KEY, read from .*fleet\.key: not a fleet key"):
            load_config()


def test_an_empty_broker_turns_off_the_fleet_of_a_dotenv_file(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    file = tmp_path / ".env"
    file.write_text(f"TARS_SETTINGS_BROKER=mqtt://kitchen\nTARS_SETTINGS_FLEET_KEY={FLEET_KEY}\n")
    assert load_config([file]).has_fleet
    monkeypatch.setenv("TARS_SETTINGS_BROKER", "")
    config = load_config([file])
    assert (config.broker, config.fleet_key) == (None, None), "the stored values do not count either"


def test_a_key_file_that_others_can_read_is_refused(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    file = tmp_path / "fleet.key"
    file.write_text(str(FLEET_KEY))
    file.chmod(0o644)
    monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", str(file))
    with pytest.raises(ConfigurationError, match=r"TARS_SETTINGS_FLEET_KEY: other users can read .*chmod 600"):
        load_config()


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("INSTANCE", "Pi 3", "INSTANCE is not a valid name: use"),
        ("PREFIX", "/a/#", "PREFIX is not a valid topic: expected"),
        ("FOLLOW", "never", "FOLLOW is invalid: expected yes or no"),
        ("FLEET_KEY", "secret", "FLEET_KEY: not a fleet key"),
        ("WRITER_KEY", "secret", "WRITER_KEY: not a private key"),
        ("WRITER_KEY", "~/missing", "WRITER_KEY: .*missing cannot be read"),
    ],
)
def test_an_invalid_variable_is_named_and_its_value_is_not_shown(
    monkeypatch: pytest.MonkeyPatch, name: str, value: str, message: str
) -> None:
    monkeypatch.setenv(f"TARS_SETTINGS_{name}", value)
    with pytest.raises(ConfigurationError, match=message) as caught:
        load_config()
    assert "secret" not in str(caught.value)


class WithFiles(Settings, service="stt-worker"):
    model_config = SettingsConfigDict(env_file=[".env", ".env.local"], env_file_depth=1)


@pytest.mark.skipif("env_file_depth" not in SettingsConfigDict.__annotations__, reason="pydantic-settings is too old")
def test_variables_can_be_in_the_dotenv_files_of_the_class(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "app").mkdir()
    monkeypatch.chdir(tmp_path / "app")
    (tmp_path / ".env").write_text(
        'HOST=kitchen\nexport TARS_SETTINGS_BROKER="mqtt://${HOST}"\nTARS_SETTINGS_INSTANCE=a\nTARS_SETTINGS_PREFIX=a\n'
    )
    Path(".env.local").write_text("TARS_SETTINGS_INSTANCE=b\nTARS_SETTINGS_PREFIX=b\n")
    monkeypatch.setenv("TARS_SETTINGS_PREFIX", "c")
    monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", str(FLEET_KEY))
    config = config_of(WithFiles, read_local_values(WithFiles))
    assert (config.broker, config.instance, config.prefix) == ("mqtt://kitchen", "b", "c")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_an_operator_file_can_have_a_byte_order_mark_and_multiline_values(tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "operator.env"
    file.write_text("NOTE='Größe\nTARS_SETTINGS_INSTANCE=x'\nTARS_SETTINGS_INSTANCE=kitchen\nB='\n'", encoding)
    assert load_config([file]).instance == "kitchen"


def test_a_key_file_must_be_utf_8(tmp_path: Path) -> None:
    file = tmp_path / "fleet.key"
    file.touch(0o600)
    file.write_text(f"{FLEET_KEY}\r\n", "utf-8-sig")
    assert config_with(FLEET_KEY=file).fleet_key == FLEET_KEY
    file.write_text(f"{FLEET_KEY}\r\n", "utf-16")
    with pytest.raises(ConfigurationError, match=r"read from .*fleet\.key: it is not encoded in UTF-8"):
        config_with(FLEET_KEY=file)


@pytest.mark.parametrize("line", ["'{}'", '"{}"', "{} ", "{}\r"])
def test_an_env_file_of_docker_can_have_quotation_marks(monkeypatch: pytest.MonkeyPatch, line: str) -> None:
    """`docker run --env-file` passes everything after the equals sign on."""
    monkeypatch.setenv("TARS_SETTINGS_BROKER", line.format("mqtt://kitchen"))
    monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", line.format(FLEET_KEY))
    config = load_config()
    assert (config.broker, config.fleet_key) == ("mqtt://kitchen", FLEET_KEY)


def test_a_fleet_key_for_another_service_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", str(FLEET_KEY.for_service("tts-worker")))
    with pytest.raises(
        ConfigurationError, match="FLEET_KEY reads only tts-worker, and WithFiles belongs to stt-worker"
    ):
        config_of(WithFiles, read_local_values(WithFiles))


def test_a_class_without_a_service_has_no_fleet() -> None:
    with pytest.raises(ConfigurationError, match=r'class Settings\(Settings, service="my-worker"\)'):
        config_of(Settings, read_local_values(Settings))


def test_a_key_can_use_either_base64_alphabet(monkeypatch: pytest.MonkeyPatch) -> None:
    key = str(Signer(b"\xfb\xff" * 16))
    assert {"-", "_"} <= set(key)
    for text in (key, key.replace("-", "+").replace("_", "/")):
        monkeypatch.setenv("TARS_SETTINGS_WRITER_KEY", text)
        assert str(load_config().writer_key) == key


def config_with(**variables: object) -> FleetConfig:
    variables = {"STATE_DIR": "state"} | variables
    return resolve_config({}, {f"TARS_SETTINGS_{name}": str(value) for name, value in variables.items()})


@pytest.mark.parametrize(
    ("variables", "missing"), [({"BROKER": "mqtt://kitchen"}, "FLEET_KEY"), ({"FLEET_KEY": FLEET_KEY}, "BROKER")]
)
def test_a_fleet_needs_both_a_broker_and_a_fleet_key(variables: dict[str, object], missing: str) -> None:
    config = config_with(**variables)
    assert (config.has_fleet, config.follows_fleet) == (False, False)
    with pytest.raises(ConfigurationError, match=f"TARS_SETTINGS_{missing} is not set"):
        config.require_fleet()


@pytest.mark.parametrize(("text", "follows"), [("", True), ("ON", True), ("No", False)])
def test_the_kill_switch_stops_live_updates_and_keeps_the_fleet(text: str, follows: bool) -> None:
    config = config_with(BROKER="mqtt://kitchen", FLEET_KEY=FLEET_KEY, FOLLOW=text).require_fleet()
    assert (config.has_fleet, config.follows_fleet) == (True, follows)
    assert config.fleet_dir == Path.cwd() / "state" / FLEET_KEY.fleet_id


def test_groups_rank_between_the_service_and_the_instance_in_their_order() -> None:
    config = config_with(GROUPS="rev-b, berlin,,rev-b", INSTANCE="pi")
    assert config.scopes_of("app") == ("_all", "app", "app@rev-b", "app@berlin", "app@pi")


def test_a_worker_has_at_most_32_groups_with_valid_names() -> None:
    groups = ",".join(f"g{number}" for number in range(32))
    assert len(config_with(GROUPS=groups).groups) == 32
    for text in (f"{groups},more", "berlin,Paris"):
        with pytest.raises(ConfigurationError, match="GROUPS is invalid"):
            config_with(GROUPS=text)


def test_a_root_id_is_pinned_in_the_fleet_key_and_ignored_without_one() -> None:
    assert config_with(FLEET_KEY=FLEET_KEY, ROOT_ID="a" * 32).require_fleet_key().later_roots == ("a" * 32,)
    assert config_with(WRITER_KEY=WRITER, ROOT_ID="a" * 32).fleet_key is None


def test_operators_fall_back_to_the_file_in_the_state_directory(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", str(tmp_path))
    assert FleetConfig.from_env().broker is None
    (tmp_path / "operator.env").write_text("TARS_SETTINGS_BROKER=mqtt://kitchen")
    assert FleetConfig.from_env().broker == "mqtt://kitchen"


def test_the_variables_are_reported_as_written_and_the_environment_wins(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TARS_SETTINGS_BROKER", "")
    dotenv = {"TARS_SETTINGS_BROKER": "mqtt://kitchen", "TARS_SETTINGS_GROUPS": "a, b", "OTHER": "c"}
    assert fleet_variables(dotenv) == {"BROKER": "", "GROUPS": "a, b"}


def test_an_empty_broker_keeps_the_other_variables() -> None:
    assert config_with(BROKER="''", INSTANCE="pi").instance == "pi"


@pytest.mark.parametrize(
    ("home", "state_dir"), [("/home/ann", "/home/ann/.local/state/tars-settings"), ("~", "/var/lib/tars-settings")]
)
def test_the_state_directory_is_in_the_home_directory_if_there_is_one(
    monkeypatch: pytest.MonkeyPatch, home: str, state_dir: str
) -> None:
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)
    monkeypatch.setattr(os.path, "expanduser", lambda path: str(path).replace("~", home))
    assert config_with(STATE_DIR="", INSTANCE="pi").state_dir == Path(state_dir).absolute()


@pytest.mark.parametrize("name", ["./missing", "{}/missing"])
def test_a_missing_key_file_is_not_taken_for_a_key(tmp_path: Path, name: str) -> None:
    with pytest.raises(ConfigurationError, match="missing cannot be read"):
        config_with(FLEET_KEY=name.format(tmp_path))


@pytest.mark.parametrize(
    "text", ['TARS_SETTINGS_INSTANCE=pi\nA="\nTARS_SETTINGS_INSTANCE=x\n"', "A=pi\nTARS_SETTINGS_INSTANCE=${A}"]
)
def test_other_lines_of_a_dotenv_file_can_quote_or_define_a_variable(tmp_path: Path, text: str) -> None:
    (tmp_path / ".env").write_text(text)
    assert load_config([tmp_path / ".env"]).instance == "pi"


def test_an_instance_belongs_to_the_first_host_that_used_it(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    claim_process_number(tmp_path, "app@ann-b-lan").release()
    for host in ("ann-b.lan", "ann.office"):
        monkeypatch.setattr(socket, "gethostname", lambda host=host: host)
        record_host(tmp_path, "ann-b-lan", sync=False)
    assert default_instance(tmp_path) == "ann-office"

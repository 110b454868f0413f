"""The variables and key files of a new fleet, of its operator and of its workers."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from tars_settings import ConfigurationError, Fleet, FleetConfig, FleetKey, PushError, Signer
from tars_settings.fleet.admin.create import create_fleet
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import other_host
from tests.support.brokers import Mosquitto


@pytest.fixture
def state_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", str(tmp_path / "ann"))
    return tmp_path / "ann"


def test_a_new_fleet_survives_a_broker_that_loses_its_data_at_once(broker: Mosquitto, state_dir: Path) -> None:
    create_fleet(broker.url, writer="ann")
    broker.restart(empty=True)
    with Fleet() as fleet:
        assert [writer.name for writer in fleet.keys.writers] == ["ann"]


def test_a_new_fleet_is_usable_from_its_files_and_is_never_overwritten(
    broker: Mosquitto, state_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    new = create_fleet(broker.url, writer="ann")
    config, files = FleetConfig.from_env(), {str(path) for path in state_dir.iterdir() if path.is_file()}
    assert set(new.files) == files
    assert new.environment == {"TARS_SETTINGS_BROKER": broker.url, "TARS_SETTINGS_FLEET_KEY": str(config.fleet_key)}
    assert new.operator == {"TARS_SETTINGS_WRITER_KEY": str(config.writer_key)}
    assert Signer.parse((state_dir / "root.key").read_text()).public_key == config.require_fleet_key().root
    with Fleet() as fleet:
        assert [(writer.name, writer.grants) for writer in fleet.keys.writers] == [("ann", ("*",))]

    root_key = (state_dir / "root.key").read_text()
    (state_dir / "root.key").unlink()
    with pytest.raises(ConfigurationError, match="this host already has a fleet"):
        create_fleet(broker.url)

    other_dir = state_dir.with_name("bob")
    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", str(other_dir))
    with pytest.raises(ConfigurationError, match="another fleet uses"):
        create_fleet(broker.url)
    assert list(other_dir.iterdir()) == []

    (other_dir / "root.key").touch(0o600)
    monkeypatch.setenv("TARS_SETTINGS_PREFIX", "other/config")
    with pytest.raises(ConfigurationError, match="this host already has a fleet"):
        create_fleet(broker.url)

    (other_dir / "root.key").write_text(str(Signer(b"r" * 32)))
    (other_dir / "new").mkdir(0o700)
    shutil.copy(state_dir / "operator.env", other_dir / "new")  # A killed attempt does not own a restored root key.
    with pytest.raises(ConfigurationError, match="this host already has a fleet"):
        create_fleet(broker.url)

    (other_dir / "root.key").write_text(root_key)  # An earlier attempt was killed between its two files.
    environment = create_fleet(broker.url, "mqtt://workers.invalid").environment
    assert environment["TARS_SETTINGS_BROKER"] == "mqtt://workers.invalid"
    assert environment["TARS_SETTINGS_PREFIX"] == FleetConfig.from_env().prefix == "other/config"


def test_workers_do_not_get_the_credentials_of_the_operator(tars_fleet: InMemoryFleet) -> None:
    closed = Fleet(replace(tars_fleet.config, broker="mqtt://ann:p@ss@broker.invalid:1883", prefix="site/config"))
    assert closed.worker_environment("_all") == {
        "TARS_SETTINGS_BROKER": "mqtt://broker.invalid:1883",
        "TARS_SETTINGS_FLEET_KEY": str(tars_fleet.config.fleet_key),
        "TARS_SETTINGS_PREFIX": "site/config",
    }


@pytest.mark.parametrize("url", ["ws://ann:12/sesame@broker.invalid/mqtt", "mqtt://ann:ab/sesame@broker.invalid"])
def test_a_password_with_a_slash_reaches_no_worker(tars_fleet: InMemoryFleet, url: str) -> None:
    closed = Fleet(replace(tars_fleet.config, broker=url))
    with pytest.raises(ConfigurationError, match="%2F") as error:
        closed.worker_environment("_all")
    assert "sesame" not in str(error.value)


@pytest.mark.parametrize(
    ("directory_mode", "file_mode", "is_refused"), [(0o755, 0o644, True), (0o700, 0o644, False), (0o755, 0o600, False)]
)
def test_saved_keys_that_other_users_can_read_are_refused(
    state_dir: Path, directory_mode: int, file_mode: int, is_refused: bool
) -> None:
    state_dir.mkdir()
    state_dir.chmod(directory_mode)
    file = state_dir / "operator.env"
    file.write_text("TARS_SETTINGS_PREFIX=saved\n")
    file.chmod(file_mode)
    if is_refused:
        with pytest.raises(ConfigurationError, match="chmod 600"):
            FleetConfig.from_env()
    else:
        assert FleetConfig.from_env().prefix == "saved"


def test_the_key_for_one_service_reads_no_other(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("api", {"rate": 2})
    with pytest.raises(ConfigurationError, match="'api@hall' is not a valid service"):
        tars_fleet.worker_environment("api@hall")
    key = FleetKey.parse(tars_fleet.worker_environment("api")["TARS_SETTINGS_FLEET_KEY"])
    with other_host(tars_fleet, "bob", fleet_key=key) as bob:
        assert bob.values("api") == {"rate": 2}
        with pytest.raises(PushError, match="web is not readable"):
            bob.values("web")
        with pytest.raises(PushError, match="web is not readable"):
            bob.check("web", {"rate": 2})
        for service in ("web", "_all"):
            with pytest.raises(ConfigurationError, match=f"cannot read {service}"):
                bob.worker_environment(service)

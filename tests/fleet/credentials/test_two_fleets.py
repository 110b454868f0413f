"""A state directory serves one fleet, and no command replaces a key there that it has not superseded."""

from pathlib import Path

import pytest
from dotenv import dotenv_values

from tars_settings import Signer
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person

pytestmark = pytest.mark.usefixtures("short_waits")
WRITER_KEY = "TARS_SETTINGS_WRITER_KEY"


def create(name: str, broker: Mosquitto, directory: Path) -> Person:
    owner = Person(name, directory, {"TARS_SETTINGS_PREFIX": name})
    owner.fleet = owner.read("init", broker.url)["environment"]
    return owner


def read_key_files(person: Person) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in person.state_dir.iterdir() if path.is_file()}


def saved_writer_key(person: Person) -> str:
    return str(dotenv_values(person.state_dir / "operator.env")[WRITER_KEY])


@pytest.mark.parametrize(
    ("file", "commands"),
    [
        ("operator.env", ["new", "rotate root", "rotate read", "rotate read --finish"]),
        ("root.key", ["rotate root"]),
        ("next-fleet.key", ["rotate read", "rotate read --finish"]),
    ],
)
def test_no_command_replaces_or_uses_a_file_of_another_fleet(
    broker: Mosquitto, tmp_path: Path, file: str, commands: list[str]
) -> None:
    production, staging = create("production", broker, tmp_path), create("staging", broker, tmp_path)
    production.type("keys", "rotate", "read")
    for name in read_key_files(production).keys() - {file}:
        (production.state_dir / name).unlink()
    production.environment |= staging.fleet | {"TARS_SETTINGS_ROOT_KEY": str(staging.state_dir / "root.key")}
    before = read_key_files(production), broker.retained("#")
    for command in commands:
        assert f"{file} belongs to another fleet" in production.type("keys", *command.split(), exit_code=3)
        assert (read_key_files(production), broker.retained("#")) == before


def test_an_unusable_fleet_key_in_the_file_is_not_replaced(broker: Mosquitto, tmp_path: Path) -> None:
    ann = create("ann", broker, tmp_path)
    (ann.state_dir / "operator.env").write_text("TARS_SETTINGS_FLEET_KEY=/media/unplugged/fleet.key\n")
    ann.environment |= ann.fleet
    before = read_key_files(ann)
    assert "has an unusable key" in ann.type("keys", "new", exit_code=3)
    assert read_key_files(ann) == before


def test_a_writer_key_in_the_environment_never_replaces_the_saved_one(broker: Mosquitto, tmp_path: Path) -> None:
    ann, ci_key = create("ann", broker, tmp_path), Signer(b"c" * 32)
    own_key = saved_writer_key(ann)
    ann.type("keys", "add", "ci", ci_key.public_key)
    shell = Person("ann", tmp_path, {WRITER_KEY: str(ci_key)})
    assert "was not saved" in shell.type("keys", "new")
    for command in ("rotate root", "rotate read", "rotate read --finish"):
        shell.type("keys", *command.split())
    ann.type("keys", "remove", "ci")
    assert "holds a removed key" in shell.type("keys", "new")
    assert saved_writer_key(ann) == own_key

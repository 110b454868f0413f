"""An operator's keys: in `TARS_SETTINGS_*` variables, or in the files that `tars-settings init` writes on this host."""

import getpass
import os
import re
from pathlib import Path

from tars_settings.config import DEFAULT_TOPIC_PREFIX, PREFIX, FleetConfig, load_config, parse_key
from tars_settings.errors import ConfigurationError
from tars_settings.protocol.crypto import FleetKey, Signer
from tars_settings.storage.private_files import private_directory, write_private_file

ENVIRONMENT_FILE = "operator.env"
ROOT_KEY_FILE = "root.key"
MESSAGES_FILE = "operator.db"
"""What the commands of this host have read from the broker, in `FleetConfig.fleet_dir`."""


def load_operator_config() -> FleetConfig:
    """Return the fleet that the environment names, or the one that was created on this host.

    Raises ConfigurationError if neither exists.
    """
    file = load_config().state_dir / ENVIRONMENT_FILE
    config = load_config([file] if os.path.isfile(file) else [])
    if config.broker is None or config.fleet_key is None:
        missing = "BROKER" if config.broker is None else "FLEET_KEY"
        raise ConfigurationError(
            f"{PREFIX}{missing} is not set. Set it to the value that the other members of the fleet have, "
            "or create a new fleet with `tars-settings init`"
        )
    return config


def save_operator_config(config: FleetConfig) -> Path:
    """Write the fleet of an operator to a file, so that no variables are needed on this host. Return its path."""
    assert config.broker
    assert config.fleet_key
    variables = worker_environment(config.broker.replace("'", "%27"), config.fleet_key, config.prefix)
    if config.writer_key:
        variables[PREFIX + "WRITER_KEY"] = str(config.writer_key)
    path = private_directory(config.state_dir) / ENVIRONMENT_FILE
    lines = "".join(f"{name}='{value}'\n" for name, value in variables.items())
    write_private_file(path, lines.encode())
    return path


def worker_environment(broker: str, fleet_key: FleetKey, prefix: str) -> dict[str, str]:
    """Return the variables that a worker needs."""
    environment = {PREFIX + "BROKER": broker, PREFIX + "FLEET_KEY": str(fleet_key)}
    if fleet_key.later_roots:
        environment[PREFIX + "ROOT_ID"] = ",".join(fleet_key.later_roots)
    return environment | ({} if prefix == DEFAULT_TOPIC_PREFIX else {PREFIX + "PREFIX": prefix})


def without_login(url: str) -> str:
    """Return a broker's URL without user name and password: workers must not get those of an operator."""
    return re.sub("//[^/?]*@", "//", url)


def login_name() -> str:
    """Return the name of the user who runs this program. Many containers have only a number, and then it is empty."""
    try:
        return getpass.getuser()
    except (KeyError, OSError, ImportError):  # It depends on the system and on the version of Python.
        return ""


def load_writer_key(config: FleetConfig) -> Signer:
    """Return the key that signs pushes. Raises ConfigurationError if this operator has no key."""
    if config.writer_key is None:
        raise ConfigurationError(
            f"{PREFIX}WRITER_KEY is not set: you can read, but not push. Create a key with `tars-settings keys new`, "
            "and ask the owner of the root key to add it"
        )
    return config.writer_key


def load_root_key(config: FleetConfig) -> Signer:
    """Return the key that signs the list of writers. Raises ConfigurationError if it is not on this host."""
    path = config.state_dir / ROOT_KEY_FILE
    text = os.environ.get(f"{PREFIX}ROOT_KEY") or (str(path) if os.path.isfile(path) else None)
    if root_key := parse_key("ROOT_KEY", text, Signer.parse):
        return root_key
    raise ConfigurationError(f"this needs the root key. Set {PREFIX}ROOT_KEY to the key, or to the path of its file")

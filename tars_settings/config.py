"""The `TARS_SETTINGS_*` variables: which fleet a process belongs to, and its name there."""

import os
import re
import socket
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from io import StringIO
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from tars_settings.errors import ConfigurationError, StorageError
from tars_settings.limits import MAX_STATUS_ITEMS
from tars_settings.protocol.names import is_name, scopes_above, to_name
from tars_settings.storage.text_file import decode_text, read_text_file

if TYPE_CHECKING:
    from tars_settings.protocol.crypto import FleetKey, Signer

PREFIX = "TARS_SETTINGS_"
NAMES = ("BROKER", "FLEET_KEY", "ROOT_ID", "WRITER_KEY", "INSTANCE", "GROUPS", "STATE_DIR", "PREFIX", "FOLLOW")
"""The variables that every process reads, without their common prefix."""
DEFAULT_TOPIC_PREFIX = "system/config"
_TOPIC_PREFIX = re.compile(r"[A-Za-z0-9_-]+(/[A-Za-z0-9_-]+)*")

_QUOTES = "'\" \t\r\n"
_SWITCH = dict.fromkeys(("yes", "on", "true", "1"), True) | dict.fromkeys(("no", "off", "false", "0"), False)

T = TypeVar("T")


@dataclass(frozen=True)
class FleetConfig:
    """The fleet of a process. Without a broker or a fleet key, a process uses its local settings only."""

    broker: str | None = field(repr=False)
    """The broker's URL. It can contain a password."""
    fleet_key: "FleetKey | None"
    writer_key: "Signer | None"
    """Only operators have one."""
    instance: str
    state_dir: Path
    prefix: str
    """All topics of the fleet begin with it."""
    groups: tuple[str, ...] = ()
    """Names for workers that are changed together, such as those of a site. Later groups override earlier ones."""
    may_follow: bool = True
    """Whether workers may follow the fleet. Otherwise they keep the stored values."""

    @property
    def has_fleet(self) -> bool:
        """Whether the process knows a broker and a fleet key."""
        return self.broker is not None and self.fleet_key is not None

    @property
    def follows_fleet(self) -> bool:
        """Whether workers of this process follow a fleet."""
        return self.has_fleet and self.may_follow

    @property
    def fleet_dir(self) -> Path:
        """The directory for what this host stores of the fleet. There is none without a fleet key."""
        assert self.fleet_key
        return self.state_dir / self.fleet_key.fleet_id

    def scopes_of(self, service: str) -> tuple[str, ...]:
        """Return the scopes whose values a worker of this process uses. Later ones override earlier ones."""
        return scopes_above(f"{service}@{self.instance}", self.groups)


def load_config(files: Iterable[Path] = ()) -> FleetConfig:
    """Read an operator's dotenv files, and return the result of `resolve_config`."""
    return resolve_config(_read_files(files))


def resolve_config(dotenv_variables: Mapping[str, str | None], environ: Mapping[str, str] | None = None) -> FleetConfig:
    """Return the fleet that the environment and dotenv variables specify. The environment takes precedence.

    *environ* defaults to `os.environ`. Raises ConfigurationError if a value or a key file cannot be used.
    """
    environ = os.environ if environ is None else environ
    variables = {name: value for name in NAMES if (value := dotenv_variables.get(PREFIX + name))}
    # `docker run --env-file` passes quotation marks on.
    variables |= {name: value for name in NAMES if (value := environ.get(PREFIX + name, "").strip(_QUOTES))}
    if not environ.get(PREFIX + "BROKER", "unset").strip(_QUOTES):  # So unit tests leave the fleet of a dotenv file.
        variables = {name: value for name, value in variables.items() if name not in ("BROKER", "FLEET_KEY")}
    state_dir = Path(os.path.expanduser(variables.get("STATE_DIR") or _default_state_dir())).absolute()
    instance = variables.get("INSTANCE") or default_instance(state_dir)
    if not is_name(instance):
        raise ConfigurationError(
            f"{PREFIX}INSTANCE is not a valid name: use a-z, 0-9, _ and -, beginning with a letter"
        )
    prefix = variables.get("PREFIX") or DEFAULT_TOPIC_PREFIX
    if not _TOPIC_PREFIX.fullmatch(prefix):
        raise ConfigurationError(f"{PREFIX}PREFIX is not a valid topic: use for example system/config")
    fleet_key, writer_key = None, None
    if "FLEET_KEY" in variables or "WRITER_KEY" in variables:
        from tars_settings.protocol.crypto import FleetKey, Signer  # not needed without a fleet

        fleet_key = parse_key("FLEET_KEY", variables.get("FLEET_KEY"), FleetKey.parse)
        if fleet_key and "ROOT_ID" in variables:
            fleet_key = parse_key("ROOT_ID", variables["ROOT_ID"], fleet_key.with_later_roots)
        writer_key = parse_key("WRITER_KEY", variables.get("WRITER_KEY"), Signer.parse)
    groups = _parse_groups(variables.get("GROUPS", ""))
    may_follow = _parse_switch("FOLLOW", variables.get("FOLLOW", "yes"))
    return FleetConfig(variables.get("BROKER"), fleet_key, writer_key, instance, state_dir, prefix, groups, may_follow)


def _parse_switch(name: str, text: str) -> bool:
    if text.lower() not in _SWITCH:
        raise ConfigurationError(f"{PREFIX}{name} is not valid: write yes or no")
    return _SWITCH[text.lower()]


def _parse_groups(text: str) -> tuple[str, ...]:
    groups = tuple(dict.fromkeys(filter(None, map(str.strip, text.split(",")))))
    if not all(map(is_name, groups)) or len(groups) > MAX_STATUS_ITEMS:
        raise ConfigurationError(
            f"{PREFIX}GROUPS is not valid: write at most {MAX_STATUS_ITEMS} names with commas between them, such as "
            "berlin,rev-b. Use a-z, 0-9, _ and -, beginning with a letter"
        )
    return groups


def default_instance(state_dir: Path) -> str:
    """Return the name of this host as a valid name.

    Laptops get another domain in each network. So a name that a worker on this host has already had stays, if only the
    domain differs. `note_host` distinguishes it from the name of another host, whose disk was copied.
    """
    full_name = socket.gethostname()
    name, host = to_name(full_name, "host"), to_name(full_name.partition(".")[0], "host")
    start = f"{host}-" if "." in full_name else f"{host}-local-"  # Some networks remove the `.local` of a Mac.
    with suppress(OSError):
        known = sorted(path.name.partition("@")[2].removesuffix("~1.lock") for path in state_dir.glob("*@*~1.lock"))
        if name not in known:
            named_alike = (other for other in known if f"{other}-".startswith(start))
            return next((other for other in named_alike if _was_on_host(state_dir, other, full_name)), name)
    return name


def note_host(state_dir: Path, instance: str, *, sync: bool = True) -> None:
    """Write which host first had an instance, beside the locks of its workers. If the disk refuses that, do nothing."""
    from tars_settings.storage.private_files import write_private_file  # not needed without a fleet

    path = state_dir / f"{instance}.host"
    with suppress(OSError, StorageError):
        if not path.exists():
            write_private_file(path, _short_host_name(socket.gethostname()).encode(), sync=sync)


def _was_on_host(state_dir: Path, instance: str, full_name: str) -> bool:
    """Return whether an instance whose name begins with that of a host was on it, perhaps in another domain."""
    path, (_, _, domain) = state_dir / f"{instance}.host", full_name.partition(".")
    if path.exists():
        return path.read_text("utf-8", "replace") == _short_host_name(full_name)
    # A worker of an earlier release. `robot-2-lan` is not `robot.lan`, but `robot-2` in the same domain.
    return not (domain and instance.endswith(to_name(f"x-{domain}", "")[1:]))


def _short_host_name(full_name: str) -> str:
    return full_name.partition(".")[0].lower()


def _default_state_dir() -> str:
    directory = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    # Some containers run as a user without a home directory.
    return "/var/lib/tars-settings" if directory.startswith("~") else f"{directory}/tars-settings"


def parse_key(name: str, text: str | None, parse: Callable[[str], T]) -> T | None:
    """Return the key in a variable, or in the private file that the variable names. Raises ConfigurationError."""
    if text is None:
        return None
    source, path = PREFIX + name, os.path.expanduser(text)
    try:
        if text.startswith(("./", "~")) or os.path.isabs(path) or os.path.isfile(path):
            from tars_settings.storage.private_files import read_private_file  # not needed otherwise

            content = decode_text(read_private_file(Path(path)), errors="replace")
            # Many people save the whole line that a command has printed.
            text = content.rpartition(f"{source}=")[2].strip(_QUOTES).partition("\n")[0].strip(_QUOTES)
            source = f"{source}, read from {path}"
        return parse(text)
    except ConfigurationError as error:
        raise ConfigurationError(f"{source}: {error}") from None


def _read_files(files: Iterable[Path]) -> dict[str, str | None]:
    """Return at least our variables in dotenv files. Later files override earlier ones, as in pydantic-settings."""
    variables: dict[str, str | None] = {}
    for path in files:
        text = read_text_file(path)
        if PREFIX not in text:
            continue
        lines = text.splitlines()
        if "${" not in text and not any(line.count('"') % 2 or line.count("'") % 2 for line in lines):
            # python-dotenv needs milliseconds for a whole file, and the other lines are not needed. But in a text of
            # several lines, our names have no meaning.
            text = "\n".join(line for line in lines if PREFIX in line)
        from dotenv import dotenv_values  # not needed without a .env file

        variables |= dotenv_values(stream=StringIO(text))
    return variables

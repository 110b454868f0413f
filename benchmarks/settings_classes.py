"""The settings classes and their pushed values.

The workers whose startup is timed import this module, so it must not import any of the compared systems.
"""

from collections.abc import Iterator
from datetime import timedelta
from itertools import cycle, product
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, TypeVar
from uuid import uuid4

from pydantic import AfterValidator, BaseModel, Field, create_model, model_validator

M = TypeVar("M", bound=BaseModel)

SMALL_KEYS = [f"setting_{n:02}" for n in range(50)]
KEY = SMALL_KEYS[7]
"""The setting that changes. Both classes have it, with the default 0 and the pushed value 1."""
OVERRIDDEN_KEY = SMALL_KEYS[8]
"""The setting that some workers have a value of their own for. Both classes have it."""
GENERATED_KEY = "session_id"

SETTINGS = 300
NESTED_SETTINGS = 15
"""The number of settings in each nested model."""
SECTIONS = ("audio", "camera", "database", "display", "logs", "metrics", "modem", "power", "storage", "updates")
COMPONENTS = ("alarm", "backup", "battery", "cache", "clock", "decoder", "encoder", "export", "fan", "filter")
COMPONENTS += ("gps", "heater", "import", "meter", "pump", "queue", "relay", "router", "sensor", "valve")
ACTIVITIES = ("calibration", "cleanup", "discovery", "download", "health", "polling", "recovery", "startup")
ACTIVITIES += ("sampling", "shutdown", "sync", "throttling", "tracing", "upload", "warmup")


def _check_host(host: str) -> str:
    if not all(label.replace("-", "").isalnum() for label in host.split(".")):
        raise ValueError("must be a host name")
    return host.lower()


def _check_distinct(items: list[str]) -> list[str]:
    if len(set(items)) < len(items):
        raise ValueError("must not contain duplicates")
    return items


def _check_limits(section: BaseModel) -> BaseModel:
    if sum(value for name, value in vars(section).items() if name.endswith("_limit")) > 100_000:
        raise ValueError("the limits must not exceed 100,000 in total")
    return section


class Kind(NamedTuple):
    """A type of setting."""

    suffix: str
    annotation: Any
    default: Any
    pushed: Any
    description: str


KINDS = (
    Kind("limit", Annotated[int, Field(ge=0, le=10_000)], 100, 250, "The largest number of items per {}"),
    Kind("ratio", Annotated[float, Field(gt=0, le=1)], 0.5, 0.75, "The share of the capacity that {} may use"),
    Kind("enabled", bool, False, True, "Whether {} runs on this device"),
    Kind("host", Annotated[str, AfterValidator(_check_host)], "localhost", "eu-1.example.com", "The server for {}"),
    Kind("mode", Literal["off", "eco", "normal", "fast"], "normal", "eco", "How much power {} draws"),
    Kind("tags", Annotated[list[str], AfterValidator(_check_distinct)], [], ["eu", "beta"], "Labels for {}"),
    Kind("weights", dict[str, int], {}, {"day": 3, "night": 1}, "The priority of {} by time of day"),
    Kind("folder", Path, Path("/var/lib/gateway"), "/data/gateway", "Where {} keeps its files"),
    Kind("timeout", timedelta, timedelta(seconds=30), "PT45S", "How long {} may take before it is cancelled"),
    Kind("retries", int | None, None, 5, "How often {} is repeated after an error, by default for ever"),
)


class Setting(NamedTuple):
    """A setting of the large class. *section* is the name of its nested model, or empty."""

    section: str
    name: str
    kind: Kind
    description: str

    @property
    def key(self) -> str:
        return f"{self.section}.{self.name}" if self.section else self.name


def _generate_settings() -> Iterator[Setting]:
    """Yield the settings of the large class, except the three that have a constant in this module."""
    sections = [section for section in SECTIONS for _ in range(NESTED_SETTINGS)]
    sections += [""] * (SETTINGS - len(sections) - 3)
    for section, (component, activity), kind in zip(sections, product(COMPONENTS, ACTIVITIES), cycle(KINDS)):
        name = f"{component}_{activity}_{kind.suffix}"
        yield Setting(section, name, kind, kind.description.format(f"{component} {activity}"))


def create_class[M: BaseModel](base: type[M], *, is_small: bool, **class_keywords: str) -> type[M]:
    """Return a class of 300 settings, or the small class of 50 integers."""
    fields: dict[str, Any] = {}
    for key in SMALL_KEYS if is_small else (KEY, OVERRIDDEN_KEY):
        fields[key] = int, Field(0, description=f"Upper limit for the sensor {key}")
    if not is_small:
        fields[GENERATED_KEY] = str, Field(default_factory=lambda: uuid4().hex, description="Identifies this run")
        fields |= _create_large_fields()
    return create_model("Settings", __base__=base, __cls_kwargs__=class_keywords, **fields)


def _create_large_fields() -> dict[str, Any]:
    by_section: dict[str, dict[str, Any]] = {section: {} for section in ("", *SECTIONS)}
    for setting in _generate_settings():
        field = Field(setting.kind.default, description=setting.description)
        by_section[setting.section][setting.name] = setting.kind.annotation, field
    fields = by_section.pop("")
    for section, nested_fields in by_section.items():
        validators: dict[str, Any] = {"check_limits": model_validator(mode="after")(_check_limits)}
        model = create_model(section.title(), __validators__=validators, **nested_fields)
        globals()[model.__name__] = model  # A worker records the reads of a class only if a module defines it.
        fields[section] = model, Field(default_factory=model)
    return fields


def pushed_values(*, is_small: bool, count: int = 50) -> dict[str, Any]:
    """Return the JSON values of *count* settings by dotted key. The small class has no more than 50."""
    if is_small:
        return dict.fromkeys(SMALL_KEYS[:count], 1)
    values: dict[str, Any] = {KEY: 1, OVERRIDDEN_KEY: 1}
    settings = list(_generate_settings())
    stride = 7  # It has no factor in common with the number of settings or kinds, so it reaches all of them.
    for n in range(count - len(values)):
        setting = settings[n * stride % len(settings)]
        values[setting.key] = setting.kind.pushed
    return values


def local_values(*, is_small: bool) -> dict[str, str]:
    """Return ten host names by dotted key, for settings that are not pushed. The small class has none."""
    if is_small:
        return {}
    pushed = pushed_values(is_small=False)
    hosts = [setting for setting in _generate_settings() if setting.kind.suffix == "host" and setting.key not in pushed]
    return {setting.key: setting.kind.pushed for setting in hosts[::2][:10]}


class Application:
    """The settings of an etcd worker or a bare worker, updated as `join` would update them."""

    def __init__(self, model: type[BaseModel], values: dict[str, Any], *, is_small: bool) -> None:
        self._model, self._is_small = model, is_small
        self.settings = model(**nest(values))

    def apply(self, values: dict[str, Any]) -> None:
        """Validate all pushed values. Replace a small object, and assign the changed fields of a large one."""
        if self._is_small:
            self.settings = self._model(**values)
            return
        new = self._model(**nest(values), **{GENERATED_KEY: getattr(self.settings, GENERATED_KEY)})
        old_values = vars(self.settings)
        for name, value in vars(new).items():
            if value != old_values[name]:
                setattr(self.settings, name, value)


def nest(values: dict[str, Any]) -> dict[str, Any]:
    """Turn dotted keys into the arguments of nested models."""
    arguments: dict[str, Any] = {}
    for key, value in values.items():
        section, _, name = key.rpartition(".")
        if section:
            arguments.setdefault(section, {})[name] = value
        else:
            arguments[name] = value
    return arguments

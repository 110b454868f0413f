"""`Settings`: the class that users derive their settings from."""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any, ClassVar, Self, TypeVar

import pydantic_settings
from pydantic import BaseModel, ConfigDict
from pydantic.fields import FieldInfo
from pydantic_settings import BaseSettings, DotEnvSettingsSource, EnvSettingsSource, PydanticBaseSettingsSource
from typing_extensions import Unpack

from tars_settings.config import PREFIX, FleetConfig, resolve_config
from tars_settings.errors import ConfigurationError, FrozenSettingsError
from tars_settings.protocol.names import is_name
from tars_settings.settings.constructor import STEP, Call, capture_arguments
from tars_settings.settings.fields import fields_of, settings_classes_in
from tars_settings.settings.local_files import LOCAL_FILES, LocalFiles, LocalFilesSource, record_local_files
from tars_settings.settings.provenance import LocalValues, Provenance
from tars_settings.settings.redact import Redactor
from tars_settings.settings.state.object_tree import detached
from tars_settings.settings.testing_state import objects, overrides
from tars_settings.text import printable

if TYPE_CHECKING:
    from tars_settings.protocol.status import Refusal

_OTHER_SOURCES = "<fleet>"
"""The name under which the fleet's source returns what it sees of other sources. No field can have it."""

S = TypeVar("S", bound="Settings")

_log = logging.getLogger("tars_settings")


class SettingsConfigDict(pydantic_settings.SettingsConfigDict, total=False):
    """The configuration of pydantic-settings, and the service that a class belongs to."""

    service: str | None
    answers: bool
    """False keeps operators from asking workers what they use. It is true by default."""


class FleetSettingsSource(PydanticBaseSettingsSource):
    """The values that operators push, as one of the sources that `settings_customise_sources` returns.

    `Settings` places it last, so that everything else overrides the fleet. A class with its own
    `settings_customise_sources` returns `FleetSettingsSource(settings_cls)` at the place that it wants.
    """

    def __init__(self, settings_cls: type[BaseSettings]) -> None:
        if "service" not in settings_cls.model_config:
            raise TypeError(
                f"{settings_cls.__name__} must derive from tars_settings.Settings to use FleetSettingsSource"
            )
        super().__init__(settings_cls)

    def get_field_value(self, field: FieldInfo, field_name: str) -> tuple[Any, str, bool]:  # noqa: ARG002
        """Return no value. `Settings` adds the fleet's values when all sources were read."""
        return None, field_name, False

    def __call__(self) -> dict[str, Any]:
        """Return what the other sources have."""
        return {_OTHER_SOURCES: (self.current_state, self.settings_sources_data)}


class _SourceValues(BaseModel):
    """Receives the merged values of all sources.

    `BaseSettings.__init__` passes them to the next class in the method resolution order, which is this one.
    """

    def __init__(self, /, **values: Any) -> None:
        above, by_source = values.pop(_OTHER_SOURCES, (None, {}))
        files = values.pop(LOCAL_FILES, None) or LocalFiles()
        by_source.pop(LocalFilesSource.__name__, None)
        if by_source:
            # The source returned a reference to this dict itself, which would keep it in memory.
            by_source[FleetSettingsSource.__name__] = {}
            above = _with_nested_settings(type(self), above)
        local = LocalValues(_without_our_variables(type(self), values), above, by_source, files)
        object.__setattr__(self, "__provenance__", Provenance(local))


class Settings(BaseSettings, _SourceValues):
    """Settings of one service. The order is: arguments, environment, `.env`, secrets directory, fleet, defaults.

    Name the service in the class, `class SttSettings(Settings, service="stt-worker")`, or in its `model_config`.
    Without a service or a fleet key, the class works like `BaseSettings`.

    A new object has the fleet's values that are stored on this host; the network is not used. Pushed values that are
    not valid are logged and left out. So only invalid or missing values of this process itself raise an error.

    A push can change one value of a nested model: `audio.gain`. The other values of `audio` stay as they are.

    The fields of `live.current` cannot be assigned. Its nested models, lists and dicts can be changed, but other code
    uses them too: make a copy with `model_copy(deep=True)`.
    """

    __slots__ = ("__arguments__", "__called_with__", "__copied__", "__provenance__", STEP)
    # Each object has its own. But type checkers take an annotation without ClassVar for a field.
    __arguments__: ClassVar[Mapping[str, Any]]
    __called_with__: ClassVar[Call]
    __provenance__: ClassVar[Provenance]
    model_config: ClassVar[SettingsConfigDict] = SettingsConfigDict(service=None)

    def __init__(__pydantic_self__, **values: Any) -> None:  # noqa: N805 - a field can have the name `self`
        if step := getattr(__pydantic_self__, STEP, None):
            step(values)
            return
        super().__init__(**values)
        error = _initialise(__pydantic_self__)
        if error is not None:
            raise error
        if has_own_init(type(__pydantic_self__)):  # It is running now, and must run again for each rebuild.
            provenance = __pydantic_self__.__provenance__
            local = replace(provenance.local, call=getattr(__pydantic_self__, "__called_with__", None))
            object.__setattr__(__pydantic_self__, "__provenance__", replace(provenance, local=local))
        object.__setattr__(__pydantic_self__, "__arguments__", values)
        objects[id(__pydantic_self__)] = __pydantic_self__

    def __copy__(self) -> Self:
        return _remember_original(self, super().__copy__())

    def __deepcopy__(self, memo: dict[int, Any] | None = None) -> Self:
        return _remember_original(self, super().__deepcopy__(memo))

    def __init_subclass__(cls, *, service: str | None = None, **kwargs: Unpack[ConfigDict]) -> None:
        # pydantic passes a class keyword to this method and to the next one.
        super().__init_subclass__(**kwargs)

    @classmethod
    def __pydantic_init_subclass__(cls, *, service: str | None = None, **kwargs: Any) -> None:
        super().__pydantic_init_subclass__(**kwargs)
        record_local_files(cls)
        if service is not None:
            cls.model_config["service"] = service
        name = cls.model_config.get("service")
        if name is not None and not is_name(name):
            raise ValueError(f"{name!r} is not a valid service: use a-z, 0-9, _ and -, beginning with a letter")

    @classmethod
    def settings_customise_sources(
        cls,
        settings_cls: type[BaseSettings],
        init_settings: PydanticBaseSettingsSource,
        env_settings: PydanticBaseSettingsSource,
        dotenv_settings: PydanticBaseSettingsSource,
        file_secret_settings: PydanticBaseSettingsSource,
    ) -> tuple[PydanticBaseSettingsSource, ...]:
        """Return the sources, the strongest first. A class that overrides this adds `FleetSettingsSource` itself."""
        fleet_settings = FleetSettingsSource(settings_cls)
        return init_settings, env_settings, dotenv_settings, file_secret_settings, fleet_settings

    if not TYPE_CHECKING:  # Type checkers would accept any attribute.

        def __new__(cls, /, *args: Any, **kwargs: Any) -> Self:
            """Record the call, which a subclass's `__init__` may not pass on unchanged."""
            settings = super().__new__(cls)
            object.__setattr__(settings, "__called_with__", Call(args, kwargs))
            return settings

        def __setattr__(self, name: str, value: Any) -> None:
            _raise_if_live(self, name, "assigned")
            super().__setattr__(name, value)

        def __delattr__(self, name: str) -> None:
            _raise_if_live(self, name, "deleted")
            super().__delattr__(name)


# Subclasses that do not override the method inherit this wrapper, so their method resolution order is unaffected.
record_local_files(Settings)


def service_name(model: type[Settings]) -> str:
    """Return the service that a class belongs to. Raises ConfigurationError if it names none."""
    service = model.model_config.get("service")
    if service is None:
        name = model.__name__
        raise ConfigurationError(
            f'{name} names no service: write for example class {name}(Settings, service="my-worker")'
        )
    return service


def has_own_init(model: type[Settings]) -> bool:
    """Return whether a class, or a base class that precedes `Settings`, defines `__init__`."""
    return model.__init__ is not Settings.__init__


def read_local_values(model: type[Settings], settings: Settings | None = None) -> LocalValues:
    """Read the environment and files of a class that follows a fleet, without validating anything.

    The arguments with which the application has created *settings* count too.

    Raises ConfigurationError if the sources of the class do not include the fleet.
    """
    local = read_sources(model, settings)
    require_fleet_source(model, local)
    return local


def read_sources(model: type[Settings], settings: Settings | None = None) -> LocalValues:
    """Like `read_local_values`, but also accept a class whose sources do not include the fleet."""
    arguments, call = getattr(settings, "__arguments__", {}), None
    if settings is not None and hasattr(settings, "__arguments__") and not hasattr(settings, "__copied__"):
        call = settings.__provenance__.local.call
    elif has_own_init(model) and (own := capture_arguments(model)) is not None:
        arguments, call = {**own, **arguments}, Call((), {})
    reader = model.__new__(model)
    BaseSettings.__init__(reader, **detached(dict(arguments)))
    return replace(reader.__provenance__.local, call=call)


def skipped_init(model: type[Settings], local: LocalValues) -> str | None:
    """Return which `__init__` cannot run for live settings, and the remedy. None if there is no such method."""
    if has_own_init(model) and local.call is None:
        return f"{model.__name__}.__init__ needs arguments, so pushes do not run it: pass an instance to join()"
    bases = model.__mro__[model.__mro__.index(Settings) + 1 : model.__mro__.index(BaseSettings)]
    name = next((base.__name__ for base in bases if "__init__" in vars(base)), None)
    return name and f"pushes do not run {name}.__init__: list {name} before Settings among the base classes"


def require_fleet_source(model: type[Settings], local: LocalValues) -> None:
    """Raise ConfigurationError if the sources of a class do not include the fleet."""
    if local.above is None:
        raise ConfigurationError(
            f"{model.__name__} cannot follow a fleet: settings_customise_sources must also return "
            "FleetSettingsSource(settings_cls)"
        )


def _remember_original(original: S, copy: S) -> S:
    """Tell a copy its original's `_env_file*` arguments, so that both join the same fleet, and its pushed values."""
    arguments = getattr(original, "__arguments__", {})
    kept = {name: value for name, value in arguments.items() if name.startswith("_env_file")}
    provenance = getattr(original, "__provenance__", None)
    object.__setattr__(copy, "__arguments__", kept)
    object.__setattr__(
        copy, "__copied__", provenance.assignments if provenance else getattr(original, "__copied__", ())
    )
    return copy


def _raise_if_live(settings: Settings, name: str, change: str) -> None:
    provenance = getattr(settings, "__provenance__", None)
    if provenance is not None and provenance.is_live and not name.startswith("_"):
        raise FrozenSettingsError(f"{name} cannot be {change}: only a push changes live settings")


def _initialise(settings: Settings) -> Exception | None:
    """Validate the values of all sources. Return the error, if any, without secrets."""
    model, local = type(settings), settings.__provenance__.local
    config = _fleet_config_or_none(model, local) if local.above is not None else None
    try:
        if config:
            from tars_settings.settings.stored_values import load_snapshot  # not needed without a fleet

            log_rejections(load_snapshot(settings, local, config, service_name(model)).refused)
        elif overrides:
            from tars_settings.settings.validation.inputs import build_input  # only tests need it

            BaseModel.__init__(settings, **build_input(model, {}, local).values)
        else:
            BaseModel.__init__(settings, **local.values)
    except Exception as error:  # Validators can raise anything.
        return error if config else Redactor(model, local.values).mask_error(error)  # `load_snapshot` masks its errors.
    return None


def config_of(model: type[Settings], local: LocalValues) -> FleetConfig:
    """Return the fleet of a class that names a service, from the environment and the dotenv files of *local*.

    Raises ConfigurationError if a variable cannot be used, or if the fleet key is one for another service.
    """
    config, service = resolve_config(local.files.dotenv_variables), service_name(model)
    if config.fleet_key and not config.fleet_key.keys_for(service):
        raise ConfigurationError(
            f"{PREFIX}FLEET_KEY reads only {config.fleet_key.service}, and {model.__name__} belongs to {service}: "
            f"use the key that `tars-settings keys worker {service}` prints"
        )
    return config


def _fleet_config_or_none(model: type[Settings], local: LocalValues) -> FleetConfig | None:
    """Return the fleet of a class, or None if it has no fleet or if the configuration is wrong."""
    if model.model_config.get("service") is None:
        return None
    try:
        config = config_of(model, local)
    except ConfigurationError as error:
        _warn_once(f"{model.__name__} does not use the values of its fleet: {error}")
        return None
    return config if config.fleet_key else None


def log_rejections(refused: "Sequence[Refusal]") -> None:
    """Log pushed values that are not used, each once, and not more than ten."""
    for refusal in refused[:10]:
        key = refusal.key or "the whole push"
        _warn_once(printable(f"push {refusal.epoch} to {refusal.scope}: {key} is not used: {refusal.message}"))


@lru_cache(maxsize=100)
def _warn_once(message: str) -> None:
    _log.warning("%s", message)


def _with_nested_settings(model: type[BaseModel], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values of the environment, and those that settings classes inside of this one read themselves."""
    result = dict(values)
    for field in fields_of(model).values():
        for type_ in settings_classes_in(field) if field.inputs else ():
            name, own = field.input_in(values), {**DotEnvSettingsSource(type_)(), **EnvSettingsSource(type_)()}
            if own and isinstance(values.get(name, {}), dict):
                result[name] = own | values.get(name, {})
    return result


def _without_our_variables(model: type[BaseModel], values: dict[str, Any]) -> dict[str, Any]:
    """Leave out the `TARS_SETTINGS_*` lines of a dotenv file, which are not fields of the class."""
    config: Mapping[str, Any] = model.model_config
    prefixes = ("", config.get("env_prefix", ""))
    ours = {name for name in values if any((prefix + name).upper().startswith(PREFIX) for prefix in prefixes)}
    if ours:
        ours -= {name for field in fields_of(model).values() for name in field.inputs}
    return {name: value for name, value in values.items() if name not in ours}

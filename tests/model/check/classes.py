"""Settings classes as data, and their source code."""

from dataclasses import dataclass, replace
from textwrap import indent

IMPORTS = """\
import os
from pathlib import Path
from typing import ClassVar, Literal

from pydantic import AliasChoices, AnyUrl, BaseModel, Field, HttpUrl, RedisDsn, SecretStr
from pydantic import field_validator, model_validator

from tars_settings import Settings
"""
FIELD_VALIDATOR = """
@field_validator("{name}")
@classmethod
def validate_{role}(cls, value):
    assert {condition}
    return value
"""
MODEL_VALIDATORS = {
    "before": """
@model_validator(mode="before")
@classmethod
def {name}(cls, data):
    assert {condition}
    return data
""",
    "after": """
@model_validator(mode="after")
def {name}(self):
    assert {condition}
    return self
""",
}


@dataclass(frozen=True)
class Setting:
    role: str
    """The setting's first name. A rename keeps it, so it tells which setting must get a value in the release."""
    annotation: str
    default: str = ""
    """Source code, or "" if the setting is required."""
    is_nested: bool = False
    """Whether the setting is a field of the nested model `db`."""
    new_name: str = ""
    aliases: tuple[str, ...] = ()
    bound: str = ""
    condition: str = ""
    """What the setting's validator asserts of `value`."""

    @property
    def name(self) -> str:
        return self.new_name or self.role

    @property
    def key(self) -> str:
        return f"db.{self.name}" if self.is_nested else self.name

    def format_source(self) -> str:
        arguments = [self.default, self.bound]
        if self.aliases:
            arguments.append(f"validation_alias=AliasChoices{self.aliases}")
        source = f"{self.name}: {self.annotation} = Field({', '.join(filter(None, arguments))})\n"
        if self.condition:
            source += FIELD_VALIDATOR.format(name=self.name, role=self.role, condition=self.condition) + "\n"
        return source


@dataclass(frozen=True)
class Rule:
    """A model validator."""

    name: str
    mode: str
    condition: str
    """Source code that names settings by role, as in `self.{rate}`."""
    roles: tuple[str, ...] = ()
    fails_in_ci: bool = False
    """Whether the rule needs a worker's secret or file."""


@dataclass(frozen=True)
class AppClass:
    settings: tuple[Setting, ...]
    rules: tuple[Rule, ...] = ()
    prefix: str = "APP_"
    extra: str = "forbid"
    regions: tuple[str, ...] = ("eu", "us")
    """A class attribute for validators."""

    @property
    def roles(self) -> set[str]:
        return {setting.role for setting in self.settings}

    def with_setting(self, setting: Setting) -> AppClass:
        return replace(self, settings=(*self.settings, setting))

    def with_change(self, setting: Setting, **changes: object) -> AppClass:
        settings = list(self.settings)
        settings[settings.index(setting)] = replace(setting, **changes)
        return replace(self, settings=tuple(settings))

    def get_variable(self, setting: Setting) -> str:
        return self.prefix + setting.key.replace(".", "__").upper()

    def format_source(self) -> str:
        """Return a module that defines the class as `App`."""
        nested = [setting for setting in self.settings if setting.is_nested]
        database = f'class Database(BaseModel, extra="{self.extra}"):\n    timeout_s: int = 3\n'
        for setting in nested:
            database += indent(setting.format_source(), "    ")

        body = f"REGIONS: ClassVar = {self.regions}\n"
        body += "db: Database = Database()\n" if all(setting.default for setting in nested) else "db: Database\n"
        for setting in self.settings:
            if not setting.is_nested:
                body += setting.format_source()
        names = {setting.role: setting.name for setting in self.settings}
        for rule in self.rules:
            body += MODEL_VALIDATORS[rule.mode].format(name=rule.name, condition=rule.condition.format(**names))

        options = f'env_prefix="{self.prefix}", env_nested_delimiter="__", env_file=".env", extra="{self.extra}"'
        return f'{IMPORTS}\n{database}\nclass App(Settings, service="app", {options}):\n{indent(body, "    ")}'

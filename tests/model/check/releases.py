"""Generates a release by ordinary edits of the running class. Only a real start tells whether an edit does harm."""

from dataclasses import replace
from random import Random

from tests.model.check.classes import AppClass, Rule, Setting

OTHER_TYPES = {
    "int": ["float", "int | None", "Literal[1, 2, 4]"],
    "str": ["str | None"],
    "AnyUrl": ["HttpUrl", "RedisDsn"],
    'Literal["small", "large"]': ["str", 'Literal["small", "medium"]', 'Literal["small", "medium", "large"]'],
}
BOUNDS = {
    "int": ["le=4", "le=99"],
    "str": ["max_length=2", "max_length=99"],
    "SecretStr": ["min_length=4", "min_length=32"],
}
CONDITIONS = {
    "int": ["value < 5", "value > 0", "{1: 'low', 2: 'high'}[value]"],
    "str": ["value.isascii()", "value in ('', 'eu', 'guest')"],
    "SecretStr": ["value.get_secret_value().isascii()", "value.get_secret_value().startswith('key-')"],
}
NEW_RULES = (
    Rule("has_small_load", "after", "self.{rate} * self.{threads} < 8", ("rate", "threads")),
    Rule("has_some_load", "after", "self.{rate} * self.{threads} > 0", ("rate", "threads")),
    Rule("has_long_key", "after", "len(self.{api_key}.get_secret_value()) > 20", ("api_key",)),
)


def rename(random: Random, app: AppClass) -> AppClass:
    setting = random.choice(app.settings)
    return app.with_change(setting, new_name=f"new_{setting.role}")


def rename_with_alias(random: Random, app: AppClass) -> AppClass:
    """An alias ignores the prefix, so the old variable needs an alias too. That is easy to forget."""
    setting = random.choice(app.settings)
    aliases = (f"new_{setting.role}", setting.name)
    if not setting.is_nested and random.random() < 0.5:
        aliases += (app.get_variable(setting),)
    return app.with_change(setting, new_name=f"new_{setting.role}", aliases=aliases)


def remove_setting(random: Random, app: AppClass) -> AppClass:
    removed = random.choice(app.settings)
    settings = tuple(setting for setting in app.settings if setting != removed)
    rules = tuple(rule for rule in app.rules if removed.role not in rule.roles)
    return replace(app, settings=settings, rules=rules)


def add_required_setting(random: Random, app: AppClass) -> AppClass:
    return app.with_setting(Setting("zone", random.choice(["str", "int"]), is_nested=random.random() < 0.3))


def add_optional_setting(random: Random, app: AppClass) -> AppClass:
    name = random.choice(["retries", "retries", "zone"])
    return app.with_setting(Setting(name, "int", "3", is_nested=random.random() < 0.3))


def remove_default(random: Random, app: AppClass) -> AppClass:
    return app.with_change(random.choice(app.settings), default="")


def change_default(random: Random, app: AppClass) -> AppClass:
    return _change_one(random, app, "default", {"int": ["4", "40"], "str": ['"eu"']})


def change_type(random: Random, app: AppClass) -> AppClass:
    return _change_one(random, app, "annotation", OTHER_TYPES)


def add_bound(random: Random, app: AppClass) -> AppClass:
    return _change_one(random, app, "bound", BOUNDS)


def change_field_validator(random: Random, app: AppClass) -> AppClass:
    return _change_one(random, app, "condition", CONDITIONS)


def add_model_validator(random: Random, app: AppClass) -> AppClass:
    rule = random.choice([rule for rule in NEW_RULES if app.roles.issuperset(rule.roles)])
    return replace(app, rules=(*app.rules, rule))


def remove_model_validator(random: Random, app: AppClass) -> AppClass:
    return replace(app, rules=app.rules[1:])


def change_prefix(random: Random, app: AppClass) -> AppClass:
    return replace(app, prefix=random.choice(["SPEECH_", ""]))


def change_extra(random: Random, app: AppClass) -> AppClass:
    return replace(app, extra=random.choice(["forbid", "ignore", "allow"]))


def change_regions(random: Random, app: AppClass) -> AppClass:
    return replace(app, regions=random.choice([("eu",), ("eu", "us", "asia")]))


def _change_one(random: Random, app: AppClass, attribute: str, choices_by_type: dict[str, list[str]]) -> AppClass:
    setting = random.choice([setting for setting in app.settings if setting.annotation in choices_by_type])
    return app.with_change(setting, **{attribute: random.choice(choices_by_type[setting.annotation])})


EDITS = (
    rename,
    rename_with_alias,
    remove_setting,
    add_required_setting,
    add_optional_setting,
    remove_default,
    change_default,
    change_type,
    add_bound,
    change_field_validator,
    add_model_validator,
    remove_model_validator,
    change_prefix,
    change_extra,
    change_regions,
)


def generate_release(random: Random, running: AppClass) -> AppClass:
    """Return a class that differs from the running one by an edit or two. A second fault could hide a missed one."""
    release = running
    while release == running:
        for edit in random.sample(EDITS, random.choice([1, 1, 1, 2])):
            release = edit(random, release)
    return release

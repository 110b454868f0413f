"""Generates a running service: its class, its pushed values and its worker's environment."""

from dataclasses import dataclass, field, replace
from random import Random

from tests.model.check.classes import AppClass, Rule, Setting

HOST_FILE = "ca.pem"
"""Only the worker's host has this file."""
VALUES = {
    "rate": 5,
    "threads": 8,
    "region": "us",
    "size": "large",
    "endpoint": "http://speech.example/",
    "api_key": "sk-sesame",
    "certificate": HOST_FILE,
    "pool": 20,
    "user": "shop",
}
"""What a push or a variable gives each role. No class has one of these as a default, so that each loss shows."""
OTHER_VARIABLES = {"USER": "daemon", "REGION": "eu", "THREADS": "3", "APP_ZONE": "west"}
"""Variables that a worker may have, although its class does not read them."""

IS_LISTED = "value in cls.REGIONS"
FILE_EXISTS = "not value or os.path.exists(value)"
FILE_HAS_TEXT = "not value or Path(value).read_text()"
"""Raises OSError in CI."""

RULES = (
    Rule("has_enough_threads", "after", "self.{rate} <= 3 * self.{threads}", ("rate", "threads")),
    Rule("has_issued_key", "after", 'self.{api_key}.get_secret_value()[:3] == "sk-"', ("api_key",), fails_in_ci=True),
    Rule("got_issued_key", "before", 'data.get("{api_key}", "sk-")[:3] == "sk-"', ("api_key",), fails_in_ci=True),
    Rule("has_certificate", "after", f'os.path.exists("{HOST_FILE}")', fails_in_ci=True),
    Rule("finds_certificate", "before", f'os.path.exists("{HOST_FILE}")', fails_in_ci=True),
)


@dataclass
class Service:
    running: AppClass
    pushed: dict[str, object] = field(default_factory=dict)
    variables: dict[str, str] = field(default_factory=dict)
    dotenv: dict[str, str] = field(default_factory=dict)
    in_use: dict[str, object] = field(default_factory=dict)
    """The values that the worker gets from any of these sources, by role."""
    has_writer_key: bool = True
    """Whether CI can query the worker. If not, the worker's local values are unknown."""

    def give_value(self, setting: Setting, source: str) -> None:
        value = self.in_use[setting.role] = VALUES[setting.role]
        if source == "push":
            self.pushed[setting.key] = value
        elif source == "variable":
            self.variables[self.running.get_variable(setting)] = str(value)
        else:
            self.dotenv[self.running.get_variable(setting)] = str(value)

    @property
    def fails_in_ci(self) -> bool:
        """Whether a validator of the running class needs a secret or a file that only the worker has."""
        return "certificate" in self.in_use or any(rule.fails_in_ci for rule in self.running.rules)

    def __str__(self) -> str:
        return f"pushed: {self.pushed}\nvariables: {self.variables}\n.env: {self.dotenv}\nkey: {self.has_writer_key}"


def generate_service(random: Random) -> Service:
    service = Service(_generate_class(random))
    for setting in service.running.settings:
        if setting.role == "api_key":
            service.give_value(setting, random.choice(["variable", "dotenv"]))
        elif not setting.default or random.random() < 0.8:
            service.give_value(setting, random.choice(["push", "push", "push", "variable", "dotenv"]))
    if service.running.extra == "allow" and random.random() < 0.5:
        service.pushed["experiment"] = "on"
    service.variables.update(random.sample(list(OTHER_VARIABLES.items()), 3))
    service.has_writer_key = random.random() < 0.75
    return service


def _generate_class(random: Random) -> AppClass:
    settings = [
        Setting("rate", "int", "1"),
        Setting("threads", "int", "2", condition=random.choice(["", "value % 2 == 0"])),
        Setting("api_key", "SecretStr"),
    ]
    others = [
        Setting("region", "str", '"eu"', condition=random.choice(["", IS_LISTED])),
        Setting("size", 'Literal["small", "large"]', '"small"'),
        Setting("endpoint", "AnyUrl", '"http://default.example/"'),
        Setting("certificate", "str", '""', condition=random.choice([FILE_EXISTS, FILE_EXISTS, FILE_HAS_TEXT])),
        Setting("pool", "int", "1", is_nested=True),
        Setting("user", "str", '"guest"', is_nested=random.random() < 0.5),
    ]
    for setting in random.sample(others, 4):
        settings.append(replace(setting, default="") if random.random() < 0.1 else setting)
    rules = random.sample(RULES, random.choice([0, 1, 1, 2]))
    return AppClass(tuple(settings), tuple(rules), extra=random.choice(["forbid", "ignore", "allow"]))

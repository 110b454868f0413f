"""Every command that uses the broker, and how its result may differ from the owner's on a fast link.

A condition that a row omits must give the owner's result. Before you list a difference, check that its words are true
for the person who reads them.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from tests.cli.conditions import runners
from tests.cli.conditions.deployment import OPERATORS, Condition, Deployment, Stt
from tests.support.command_line import Person, Result

WITHOUT_BROKER = {"demo", "keys worker"}

Values = Mapping[str, Mapping[str, Any]]
"""Values by service and key."""


@dataclass(frozen=True)
class Refusal:
    """The command fails with this error, and changes nothing."""

    exit_code: int
    error: str


@dataclass(frozen=True)
class Difference:
    """The command gives the owner's result, except for the facts that contain one of these texts."""

    adds: tuple[str, ...] = ()
    omits: tuple[str, ...] = ()
    exit_code: int = 0
    changes: Values | None = None
    """What changes in the workers, if that differs too."""
    is_certain: bool = True
    """False if the difference depends on a timeout, so that the owner's result is right too."""


@dataclass(frozen=True)
class Row:
    """A command line, its effect when the owner types it, and its exceptions."""

    line: str
    exceptions: Mapping[Condition, Refusal | Difference] = field(default_factory=dict)
    exit_code: int = 0
    changes: Values = field(default_factory=dict)
    operators: Mapping[str, list[str]] = field(default_factory=OPERATORS.copy)
    run: Callable[[Deployment, Person, str], Result] = runners.type_line
    is_rotating: bool = False
    """Whether a rotation of the fleet key has begun."""
    tells_uptime: bool = False
    """Whether the broker tells that it has only just started."""


WITHOUT_WRITER_KEY = (Condition.GUEST, Condition.WORKER, Condition.RESTRICTED_WORKER)
WITHOUT_ROOT_KEY = (Condition.CI, *WITHOUT_WRITER_KEY)
WITH_SERVICE_KEY = (Condition.SERVICE_KEY, Condition.RESTRICTED_WORKER)

NO_WRITER_KEY = "TARS_SETTINGS_WRITER_KEY is not set: you can read, but not push"
NEEDS_WRITER_KEY = dict.fromkeys(WITHOUT_WRITER_KEY, Refusal(3, NO_WRITER_KEY))
NEEDS_ROOT_KEY = dict.fromkeys(WITHOUT_ROOT_KEY, Refusal(3, "this needs the root key"))
NEEDS_FLEET_WIDE_KEY = dict.fromkeys(WITH_SERVICE_KEY, Refusal(3, "this needs the fleet-wide key"))
CHANGES_CI = NEEDS_ROOT_KEY | {Condition.CI: Refusal(1, "this is your own key")}
CANNOT_READ_TTS = dict.fromkeys(WITH_SERVICE_KEY, Refusal(1, "not readable with this fleet key"))

SHOWS_DEFAULT = Difference(adds=("value: 1", "This shows the default instead"), omits=("value: 9",), exit_code=5)
QUERY_TIMES_OUT = replace(SHOWS_DEFAULT, adds=(*SHOWS_DEFAULT.adds, "did not respond"), is_certain=False)
OTHER_OPERATORS = Difference(adds=("so check with: operator",), omits=("so check with: ci, ben",))

NEW_RATE = {"stt-worker": {"rate": 3}}
DEFAULT_RATE = {"stt-worker": {"rate": 1}}
WITHOUT_BEN = {name: grants for name, grants in OPERATORS.items() if name != "ben"}

DOCTOR = {
    Condition.SERVICE_KEY: Difference(
        adds=("a fleet key for stt-worker", "1 worker known"),
        omits=("a fleet key for _all", "2 workers known"),
    ),
    # The manual tells `ci` and `guest` to expect that their test messages are denied.
    Condition.CI: Difference(
        adds=("write to system/config/doctor/", "is_ok: false", "you are ci and may change: stt-worker"),
        omits=("it retains", "you are operator"),
        exit_code=3,
    ),
    Condition.GUEST: Difference(
        adds=("write to system/config/doctor/", "is_ok: false", "read-only access"),
        omits=("it retains", "you are operator"),
        exit_code=3,
    ),
    Condition.WORKER: Difference(adds=("read-only access",), omits=("you are operator",)),
    Condition.RESTRICTED_WORKER: Difference(
        adds=("a fleet key for stt-worker", "1 worker known", "read-only access"),
        omits=("a fleet key for _all", "2 workers known", "you are operator"),
    ),
}

PARTIAL_VIEW = Difference(adds=("is_partial: true",), omits=("tts@hall", "is_partial: false"))
NOT_QUERIED = Difference(adds=("stt-worker@attic",), omits=("stt-worker@attic",))
AFTER_POWER_CUT = {
    Condition.GUEST: replace(NOT_QUERIED, adds=("stt-worker@attic", "may have stopped")),
    # The workers' logins may not read the uptime.
    Condition.WORKER: NOT_QUERIED,
    Condition.RESTRICTED_WORKER: NOT_QUERIED,
}

ROWS = [
    Row("init", run=runners.init_again, exit_code=3),
    Row("doctor", DOCTOR),
    Row("list stt-worker"),
    Row(
        "get stt-worker@kitchen beam",
        dict.fromkeys(WITHOUT_WRITER_KEY, SHOWS_DEFAULT) | {Condition.STALLED_WRITE: QUERY_TIMES_OUT},
    ),
    Row(
        "get tts@hall speed",
        dict.fromkeys(WITHOUT_ROOT_KEY, SHOWS_DEFAULT) | CANNOT_READ_TTS | {Condition.STALLED_WRITE: QUERY_TIMES_OUT},
    ),
    Row("explain stt-worker rate"),
    Row("status", dict.fromkeys(WITH_SERVICE_KEY, PARTIAL_VIEW)),
    Row("status stt-worker", AFTER_POWER_CUT, run=runners.after_power_cut, exit_code=1, tells_uptime=True),
    Row(
        "status _all",
        dict.fromkeys(WITH_SERVICE_KEY, replace(PARTIAL_VIEW, exit_code=1)),
        run=runners.after_data_loss,
        exit_code=1,
    ),
    Row(
        "status stt-worker --forget",
        dict.fromkeys(
            (Condition.GUEST, Condition.METRICS), Refusal(1, "the broker still has the status of stt-worker@attic")
        ),
        run=runners.forget_worker,
    ),
    Row("watch stt-worker", run=runners.watch_push, changes=NEW_RATE),
    Row("history stt-worker"),
    Row("push stt-worker rate=3", NEEDS_WRITER_KEY, changes=NEW_RATE),
    Row("push stt-worker rate=3 --canary canary --bake 1s", NEEDS_WRITER_KEY, changes=NEW_RATE),
    Row(
        "push _all language=la",  # The worker of tts rejects it.
        NEEDS_WRITER_KEY
        | {Condition.CI: Refusal(1, "ci may not set language in _all")}
        | dict.fromkeys(WITH_SERVICE_KEY, Refusal(1, "workers of other services are not checked")),
        exit_code=1,
    ),
    Row("unset stt-worker rate", NEEDS_WRITER_KEY, changes=DEFAULT_RATE),
    Row("rollback stt-worker", NEEDS_WRITER_KEY, changes=DEFAULT_RATE),
    Row("edit stt-worker", NEEDS_WRITER_KEY, run=runners.edit_rate, changes=NEW_RATE),
    Row("apply fleet.yaml", NEEDS_WRITER_KEY, run=runners.apply_file, changes=NEW_RATE),
    Row(
        f"check {Stt.__module__}:Stt",
        dict.fromkeys(WITHOUT_WRITER_KEY, Difference(adds=("querying the worker requires a writer key",))),
    ),
    Row("schema stt-worker"),
    Row(
        "export fleet.jsonl",
        dict.fromkeys(
            WITH_SERVICE_KEY,
            Difference(adds=("This fleet key reads only stt-worker", "lines: 2"), omits=('"tts"', "lines: 3")),
        ),
    ),
    Row(
        "export complete.jsonl",
        dict.fromkeys(WITH_SERVICE_KEY, Refusal(3, "it has pushes to tts, which your fleet key cannot read")),
        run=runners.replace_file,
    ),
    Row(
        "list --save complete.yaml",
        dict.fromkeys(WITH_SERVICE_KEY, Refusal(3, "it has values of tts that this command cannot find")),
        run=runners.replace_file,
    ),
    Row(
        "import outdated.jsonl",
        dict.fromkeys(WITH_SERVICE_KEY, Refusal(3, "the fleet key is for stt-worker only")),
        run=runners.import_outdated_backup,
        exit_code=1,
    ),
    Row(
        "import fleet.jsonl",
        dict.fromkeys(WITH_SERVICE_KEY, Refusal(3, "the fleet key is for stt-worker only")),
        run=runners.import_backup,
    ),
    Row(
        "ui --no-browser",
        dict.fromkeys(WITHOUT_WRITER_KEY, Refusal(1, NO_WRITER_KEY)),
        run=runners.push_in_ui,
        changes=NEW_RATE,
    ),
    Row("keys list"),
    Row("keys new"),
    Row("keys add cy", NEEDS_ROOT_KEY, run=runners.add_operator, operators=OPERATORS | {"cy": ["*"]}),
    Row("keys remove ben", NEEDS_FLEET_WIDE_KEY | NEEDS_ROOT_KEY, operators=WITHOUT_BEN),
    Row("keys remove ci", CHANGES_CI, exit_code=1, run=runners.after_losing_a_worker),
    Row("keys add ci CI_KEY stt-worker.rate", CHANGES_CI, exit_code=1, run=runners.after_losing_a_worker),
    Row(
        "keys revoke ci",
        CHANGES_CI,
        run=runners.after_losing_a_worker,
        operators={name: grants for name, grants in OPERATORS.items() if name != "ci"},
    ),
    Row(
        "keys revoke ben --since 2999-01-01",
        dict.fromkeys(WITH_SERVICE_KEY, Refusal(3, "keeping the earlier values of ben needs the fleet-wide key")),
        exit_code=1,
    ),
    Row(
        "keys revoke ben",
        NEEDS_ROOT_KEY
        | {
            Condition.SERVICE_KEY: Difference(adds=("may have pushed more values than those listed",), omits=("voice",))
        },
        changes=DEFAULT_RATE | {"tts": {"voice": "amy"}},
        operators=WITHOUT_BEN,
    ),
    Row(
        "keys rotate root",
        NEEDS_ROOT_KEY | {Condition.SERVICE_KEY: Refusal(3, "would replace the fleet-wide key")},
    ),
    Row("keys rotate read", dict.fromkeys(WITHOUT_ROOT_KEY, OTHER_OPERATORS) | NEEDS_FLEET_WIDE_KEY),
    Row(
        "keys rotate read --finish",
        # Only the host that has begun a rotation can finish it.
        dict.fromkeys(WITHOUT_ROOT_KEY, Refusal(1, "there is no new key yet"))
        | {Condition.SERVICE_KEY: Refusal(3, "this needs the fleet-wide key")},
        is_rotating=True,
    ),
    Row(
        "keys rotate --finish read",  # The same command, which a worker without the new key prevents.
        dict.fromkeys(WITHOUT_ROOT_KEY, Refusal(1, "there is no new key yet"))
        | {Condition.SERVICE_KEY: Refusal(3, "this needs the fleet-wide key")},
        exit_code=1,
        run=runners.beside_an_old_key,
        is_rotating=True,
    ),
]

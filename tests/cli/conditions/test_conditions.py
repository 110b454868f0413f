"""Restricted logins, per-service keys and bad links get the owner's result, or a true refusal or warning."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tars_settings.cli.registry import COMMANDS
from tests.cli.conditions.deployment import LOGINS, OPERATORS, VALUES, Condition, deploy, read_acl
from tests.cli.conditions.table import ROWS, WITHOUT_BROKER, Difference, Refusal, Row, Values
from tests.support.command_line import Result

SAMPLE = {
    ("init", Condition.STALLED_READ),
    ("doctor", Condition.CI),
    ("get tts@hall speed", Condition.CI),
    ("get stt-worker@kitchen beam", Condition.STALLED_WRITE),
    ("status", Condition.SLOW),
    ("status _all", Condition.SERVICE_KEY),
    ("status stt-worker --forget", Condition.CI),
    ("push stt-worker rate=3", Condition.GUEST),
    ("push _all language=la", Condition.SERVICE_KEY),
    ("export fleet.jsonl", Condition.RESTRICTED_WORKER),
    ("keys remove ben", Condition.SERVICE_KEY),
    ("keys remove ci", Condition.SERVICE_KEY),
}
"""The cases that run without `--release`."""

VARYING_FIELD = re.compile(r"at|since|\w+_at|\w*epoch|pushes|id|by|writer")
"""Times, revisions (which count seconds), IDs and authors."""
VARYING_TEXT = re.compile(r"[\w-]{60,}|[0-9a-f]{32}|127\.0\.0\.1:\d+")
"""Keys and ports."""


class Outcome(NamedTuple):
    """What a command has reported, and the state of the fleet afterwards."""

    exit_code: int
    facts: set[str]
    values: Values
    operators: dict[str, list[str]]


def run(row: Row, condition: Condition, directory: Path) -> Outcome:
    """Run a row's command in a new fleet."""
    with deploy(directory, is_rotating=row.is_rotating, tells_uptime=row.tells_uptime) as deployment:
        person = deployment.person(condition)
        result = row.run(deployment, person, row.line)
        assert deployment.has_fleet_wide_key()
        facts = set()
        for fact in list_facts(result):
            fact = fact.replace(str(person.state_dir), "STATE_DIR")
            facts.add(VARYING_TEXT.sub("...", fact))
        return Outcome(result.exit_code, facts, deployment.read_values(), deployment.read_operators())


def list_facts(result: Result) -> Iterator[str]:
    """Yield each line of stderr, and each field in the JSON output. Each item of a list is a fact of its own."""
    yield from result.stderr.splitlines()
    for line in result.stdout.splitlines():
        document = json.loads(line, object_hook=drop_varying_fields)
        fields = document if isinstance(document, dict) else {"value": document}
        for name, value in fields.items():
            for item in value if isinstance(value, list) else [value]:
                yield f"{name}: {json.dumps(item)}"


def drop_varying_fields(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if not VARYING_FIELD.fullmatch(name)}


def values_after(changes: Values) -> Values:
    return {service: {**values, **changes.get(service, {})} for service, values in VALUES.items()}


def assert_listed(facts: set[str], texts: tuple[str, ...]) -> None:
    """Assert that each fact contains one of the texts, and that each text occurs."""
    unlisted = [fact for fact in facts if not any(text in fact for text in texts)]
    missing = [text for text in texts if not any(text in fact for fact in facts)]
    assert (unlisted, missing) == ([], [])


def list_cases() -> Iterator[Any]:
    for row in ROWS:
        for condition in Condition:
            is_job_elsewhere = condition is Condition.METRICS and not row.line.startswith("status")
            if condition is not Condition.OWNER and not is_job_elsewhere:
                marks = [] if (row.line, condition) in SAMPLE else [pytest.mark.release]
                yield pytest.param(row, condition, marks=marks, id=f"{row.line}-{condition.name.lower()}")


@pytest.fixture
def _short_waits() -> None:
    """Keep the waits of production, unlike the other tests of commands."""


@pytest.fixture(scope="session")
def owner_outcomes() -> dict[str, Outcome]:
    """The owner's outcome for each command line that has run so far."""
    return {}


@pytest.fixture
def owner(row: Row, owner_outcomes: dict[str, Outcome], tmp_path: Path) -> Outcome:
    """The owner's outcome on a fast link, which must have the effect that the row states."""
    if row.line not in owner_outcomes:
        owner_outcomes[row.line] = run(row, Condition.OWNER, tmp_path / "owner")
    outcome = owner_outcomes[row.line]
    assert outcome.exit_code == row.exit_code, outcome.facts
    assert (outcome.values, outcome.operators) == (values_after(row.changes), row.operators)
    return outcome


@pytest.mark.parametrize(("row", "condition"), list(list_cases()))
def test_a_command_gives_the_owners_result_or_a_listed_exception(
    row: Row, condition: Condition, owner: Outcome, tmp_path: Path
) -> None:
    outcome = run(row, condition, tmp_path / "case")

    match row.exceptions.get(condition):
        case Refusal(exit_code, error):
            assert any(error in fact for fact in outcome.facts), outcome.facts
            assert (outcome.exit_code, outcome.values, outcome.operators) == (exit_code, VALUES, OPERATORS)
        case Difference() as difference if difference.is_certain or outcome != owner:
            assert_listed(outcome.facts - owner.facts, difference.adds)
            assert_listed(owner.facts - outcome.facts, difference.omits)
            assert outcome.exit_code == difference.exit_code
            assert outcome.values == values_after(difference.changes or row.changes)
            assert outcome.operators == owner.operators
        case _:
            assert outcome.facts == owner.facts
            assert outcome == owner


@pytest.mark.parametrize("name", COMMANDS)
def test_a_command_is_in_the_table_unless_it_uses_no_broker(name: str) -> None:
    has_row = any(f"{row.line} ".startswith(f"{name} ") for row in ROWS)
    assert has_row != (name in WITHOUT_BROKER), f"add {name} either to ROWS or to WITHOUT_BROKER"


def test_each_user_of_the_manuals_acl_has_a_condition() -> None:
    assert set(re.findall(r"^user (\S+)", read_acl(), re.MULTILINE)) == {"ann", *LOGINS.values()}


def test_the_sample_names_only_rows_of_the_table() -> None:
    assert {line for line, _ in SAMPLE} <= {row.line for row in ROWS}

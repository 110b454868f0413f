"""Options that take a duration."""

import pytest

from tars_settings.cli.shared_options import parse_duration_option, parse_ttl
from tests.support.command_line import Person


def test_milliseconds_never_round_to_no_bake_time_or_no_ttl() -> None:
    assert parse_duration_option("--bake", "1ms") == 1
    assert parse_ttl("1ms") == 2


@pytest.mark.parametrize(
    "command", ["push app a=1 --for 1h30", "push app a=1 --timeout 1d12", "history app --since 1h30"]
)
@pytest.mark.usefixtures("tars_fleet")
def test_a_number_after_hours_or_days_needs_its_unit(tmp_path, command: str) -> None:
    *_, option, text = arguments = command.split()
    output = Person("ann", tmp_path).type(*arguments, exit_code=2)
    assert f"{option}: '{text}' must end with a unit, as in 1h30m" in output

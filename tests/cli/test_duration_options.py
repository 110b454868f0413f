"""Options that take a duration."""

from tars_settings.cli.shared_options import parse_duration_option, parse_ttl


def test_milliseconds_never_round_to_no_bake_time_or_no_ttl() -> None:
    assert parse_duration_option("--bake", "1ms") == 1
    assert parse_ttl("1ms") == 2

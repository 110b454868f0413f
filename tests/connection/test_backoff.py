"""The delays between connection attempts."""

import math

import pytest

from tars_settings.connection.backoff import STABLE_SESSION_S, Backoff


def exhausted():
    backoff = Backoff()
    for _ in range(10):
        backoff.next_delay_s(None, is_unreachable=False)
    return backoff


@pytest.mark.parametrize(
    ("is_unreachable", "caps"), [(True, [1, 2, 4, 4, 4]), (False, [1, 2, 4, 8, 16, 32, 60, 60, 60])]
)
def test_the_delay_doubles_up_to_a_cap_with_jitter(is_unreachable, caps):
    backoff = Backoff()
    for cap_s in caps:
        assert cap_s / 2 <= backoff.next_delay_s(None, is_unreachable=is_unreachable) <= cap_s


def test_only_a_stable_session_resets_the_delay():
    backoff = exhausted()
    assert backoff.next_delay_s(None, is_unreachable=True) <= 4
    assert backoff.next_delay_s(STABLE_SESSION_S, is_unreachable=False) >= 30
    assert backoff.next_delay_s(STABLE_SESSION_S + 1, is_unreachable=False) <= 1


def test_a_waiting_command_shortens_the_delay():
    backoff = exhausted()
    backoff.hurry_until_s = math.inf
    assert backoff.next_delay_s(None, is_unreachable=False) == 1

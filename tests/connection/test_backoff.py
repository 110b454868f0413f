"""The delays between connection attempts."""

import math
from dataclasses import replace

import pytest

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.backoff import STABLE_SESSION_S, Backoff, Failure

ADDRESS = BrokerAddress.parse("mqtt://broker")


def exhausted():
    backoff = Backoff(ADDRESS)
    for _ in range(10):
        backoff.next_delay_s(None, Failure.SESSION_LOST)
    return backoff


@pytest.mark.parametrize(
    ("keepalive_s", "failure", "last_cap_s"),
    [
        (None, Failure.UNREACHABLE, 4),
        (None, Failure.SESSION_LOST, 60),
        (None, Failure.REJECTED, 60),
        (299, Failure.UNREACHABLE, 4),
        (299, Failure.REJECTED, 60),
        (600, Failure.UNREACHABLE, 30),
        (600, Failure.SESSION_LOST, 60),
        (600, Failure.REJECTED, 600),
    ],
)
def test_the_delay_doubles_up_to_a_cap_with_jitter(keepalive_s, failure, last_cap_s):
    backoff = Backoff(replace(ADDRESS, keepalive_s=keepalive_s))
    for attempt in range(15):
        cap_s = min(2**attempt, last_cap_s)
        assert cap_s / 2 <= backoff.next_delay_s(None, failure) <= cap_s


def test_only_a_stable_session_resets_the_delay():
    backoff = exhausted()
    assert backoff.next_delay_s(None, Failure.UNREACHABLE) <= 4
    assert backoff.next_delay_s(STABLE_SESSION_S, Failure.SESSION_LOST) >= 30
    assert backoff.next_delay_s(STABLE_SESSION_S + 1, Failure.SESSION_LOST) <= 1


def test_a_waiting_command_shortens_the_delay():
    backoff = exhausted()
    backoff.hurry_until_s = math.inf
    assert backoff.next_delay_s(None, Failure.SESSION_LOST) == 1

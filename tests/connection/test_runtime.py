"""Choosing a runtime, and the delays that it computes."""

from unittest.mock import Mock

import pytest

from tars_settings.connection.runtime import MAX_STAGGER_STEPS, STAGGER_S, Runtime, resolve_runtime, use_runtime


def test_a_runtime_applies_to_one_url_and_only_inside_its_block():
    url, outer, inner = "mqtt://one.invalid", Runtime(retry_s=1), Runtime(retry_s=2)
    with use_runtime(url, outer):
        with use_runtime(url, inner):
            assert resolve_runtime(f" {url}\n") is inner
        assert resolve_runtime(url) is outer
        assert resolve_runtime(f"{url}:1884") == resolve_runtime(None) == Runtime()
    assert resolve_runtime(url) == Runtime()


def test_processes_after_the_first_report_in_turn_up_to_a_limit():
    runtime = Runtime(report_delay_s=2, first_report_delay_s=7)
    delays = [runtime.delay_of_report_s(turn, 1.5) for turn in (0, 1, 2, 1000)]
    assert delays == pytest.approx([7, 3 + STAGGER_S, 3 + 2 * STAGGER_S, 3 + MAX_STAGGER_STEPS * STAGGER_S])


def test_revisions_use_the_wall_clock_unless_they_have_their_own():
    clock = Mock(time=lambda: 1000.9, monotonic=lambda: 5.0)
    assert Runtime(clock).now() == (5.0, 1000.9)
    assert Runtime(clock).revision_time() == 1000
    assert Runtime(clock, Mock(time=lambda: 7.0)).revision_time() == 7

"""A pytest plugin that fails unexpected skips. tox turns it on by naming its environment in TEST_NO_SKIPS."""

import os

import pytest

EXPECTED = {
    "only for Windows": "windows",
    "only root can": None,
    "asyncio-mqtt needs paho-mqtt 1.6": "lowest",
    "needs uwsgi": "uwsgi",
}
"""The start of each expected reason, and the tox environment that must run those tests."""


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return _fail_if_unexpected((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)  # It must see the skips that other hooks make.
def pytest_runtest_makereport():
    return _fail_if_unexpected((yield))


def _fail_if_unexpected(report):
    environment = os.environ.get("TEST_NO_SKIPS")
    if not environment or not report.skipped or hasattr(report, "wasxfail"):
        return report
    _file, _line, message = report.longrepr
    reason = message.removeprefix("Skipped: ")
    if not any(reason.startswith(start) and runner != environment for start, runner in EXPECTED.items()):
        report.outcome = "failed"
        report.longrepr = f"unexpected skip: {reason}. Install what the test needs, or list the reason in {__name__}"
    return report

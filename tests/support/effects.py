"""A pytest plugin that shows that generated tests have done their work.

A model marks its methods with `@operation`, and its generated test uses the fixture `count_effects`. With
`--require-effects`, the run fails if an operation has not taken effect in any of those tests.
"""

from collections import Counter
from functools import wraps

import pytest

effects = Counter()
"""How often each known operation has taken effect in the current test."""


def declare(names):
    """Add operations whose effects a model counts itself."""
    effects.update(dict.fromkeys(names, 0))


def operation(observe=None):
    """Count the calls of a method that change `observe(self)`. Without *observe*, the method asserts its own effect."""

    def decorate(method):
        name = f"{method.__module__.removeprefix('tests.model.')}.{method.__name__}"
        declare([name])

        @wraps(method)
        def run(self, *arguments, **options):
            before = observe and observe(self)
            result = method(self, *arguments, **options)
            effects[name] += observe is None or observe(self) != before
            return result

        return run

    return decorate


@pytest.fixture
def count_effects(record_property):
    for name in effects:
        effects[name] = 0
    yield
    record_property("effects", dict(effects))  # Reports reach xdist's main process.


def pytest_addoption(parser):
    parser.addoption("--require-effects", action="store_true", help="fail if a model's operation never takes effect")


def pytest_configure(config):
    if config.getoption("require_effects") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Totals())


class _Totals:
    def __init__(self):
        self._totals = Counter()

    def pytest_runtest_logreport(self, report):
        self._totals.update(dict(report.user_properties).get("effects", {}))

    def pytest_sessionfinish(self, session):
        if min(self._totals.values(), default=0) == 0:
            session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter):
        terminalreporter.section("effects of the models' operations")
        for name, count in self._totals.most_common():
            terminalreporter.line(f"{name}: {count or 'FAILED, because it never took effect'}", red=not count)

"""The model test of `check`. `MODEL_CLASSES` sets the number of services, and `MODEL_SEED` chooses other ones."""

import os
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from tests.model.check.releases import generate_release
from tests.model.check.services import VALUES, generate_service
from tests.model.check.site import FORK_MARKS, open_site

SERVICES = int(os.environ.get("MODEL_CLASSES", "0")) or 10
SERVICES_PER_TEST = 10
"""Enough for the share of passed releases to mean something."""
RELEASES_PER_SERVICE = 5

pytestmark = FORK_MARKS


def try_releases(seed: str, directory: Path) -> Iterator[int]:
    """Judge the check of one service's running release, and of some new ones.

    Yield the exit code of each harmless release, unless CI cannot validate the service at all.
    """
    random = Random(seed)
    service = generate_service(random)
    description = f"{service}\n\nThe running release:\n{service.running.format_source()}"

    with open_site(service, directory) as site:
        assert not site.start(service.running).find_harm(service.in_use), description
        report = site.check(service.running)
        assert report.exit_code == 0 or (report.exit_code == 5 and service.fails_in_ci), f"{report}\n{description}"

        for _ in range(RELEASES_PER_SERVICE):
            release = generate_release(random, service.running)
            report = site.check(release)
            harm = site.start(release).find_harm(service.in_use)
            assert VALUES["api_key"] not in report.output
            details = f"{report}\n{description}\nThe release {harm}\n{release.format_source()}"
            if harm:
                assert report.exit_code != 0, details
            elif not service.fails_in_ci:
                yield report.exit_code
            if service.has_writer_key and not release.roles.issuperset(service.in_use):
                assert report.exit_code in (1, 4), f"a pipeline that tolerates 5 would lose a value: {details}"


@pytest.mark.parametrize("first", range(0, SERVICES, SERVICES_PER_TEST))
def test_a_release_that_does_not_start_or_loses_a_value_fails_the_check(tmp_path_factory, first):
    exit_codes = []
    for number in range(first, first + SERVICES_PER_TEST):
        seed = f"{number} {os.environ.get('MODEL_SEED', '')}"
        exit_codes += try_releases(seed, tmp_path_factory.mktemp("service"))
    assert exit_codes.count(0) >= len(exit_codes) / 4, "a check that fails too much passes every other assertion"

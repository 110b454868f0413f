"""Qualifies a broker that is already running: `TEST_BROKER_URL=mqtt://broker.example tox -e brokers`."""

import os
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tars_settings.connection.address import BrokerAddress
from tars_settings.errors import BrokerError, ConfigurationError
from tests.long import broker_checks
from tests.long.broker_checks import LargeFleetChecks, PushChecks, WildcardChecks
from tests.support.shared_broker import temporary_prefix

pytestmark = pytest.mark.timeout(1200)
computers = broker_checks.computers
owner = broker_checks.owner


@pytest.fixture(scope="module")
def url() -> str:
    return os.environ["TEST_BROKER_URL"]


@pytest.fixture(scope="module")
def prefix(url: str) -> Iterator[str]:
    with ExitStack() as stack:
        try:
            prefix = stack.enter_context(temporary_prefix(BrokerAddress.parse(url)))
        except (BrokerError, ConfigurationError) as error:
            pytest.exit(f"TEST_BROKER_URL: {error}")
        yield prefix


class TestBroker(LargeFleetChecks, WildcardChecks, PushChecks):
    pass

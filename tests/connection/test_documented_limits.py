"""The limits of brokers that the library stays below, and the pages that state them.

`tests/connection/test_broker_limits.py` has those that depend on the size of a fleet.
"""

import pytest

from tars_settings.connection.backoff import MAX_UNSTABLE_DELAY_S, STABLE_SESSION_S
from tars_settings.connection.client import MAX_CLIENT_NAME_LENGTH
from tars_settings.connection.mqtt import KEEPALIVE_S
from tars_settings.limits import MAX_JOURNAL_BYTES, MAX_PROCESSES, MAX_SCHEMA_BYTES
from tars_settings.protocol.gossip.catchup import TOPICS_PER_PACKET
from tars_settings.protocol.names import Topics

AWS = "https://docs.aws.amazon.com/general/latest/gr/iot-core.html"
AZURE = "https://learn.microsoft.com/en-us/azure/event-grid/quotas-limits"
AZURE_MQTT = "https://learn.microsoft.com/en-us/azure/event-grid/mqtt-support"
BROKERS = "docs/reference/brokers.rst"

NAME = "n" * 63
TOPICS = Topics("system/config")
LONGEST_TOPICS = (
    TOPICS.journal(f"{NAME}@{NAME}", "0" * 32),
    TOPICS.status(NAME, f"{NAME}~{MAX_PROCESSES}"),
    TOPICS.schema(NAME, "0" * 16),
)


@pytest.mark.parametrize(
    ("used", "allowed", "page"),
    [
        pytest.param(TOPICS_PER_PACKET, 8, AWS, id="topics in one request to subscribe"),
        pytest.param(max(map(len, LONGEST_TOPICS)), 256, AWS, id="bytes of a topic"),
        pytest.param(max(topic.count("/") for topic in LONGEST_TOPICS), 7, AWS, id="slashes in a topic"),
        pytest.param(MAX_CLIENT_NAME_LENGTH + len("-01234567"), 128, AWS, id="bytes of a client id"),
        pytest.param(max(MAX_JOURNAL_BYTES, MAX_SCHEMA_BYTES), 64 * 1024, AZURE, id="bytes of a stored message"),
        pytest.param(KEEPALIVE_S, 1160, AZURE_MQTT, id="seconds between pings"),
        pytest.param(STABLE_SESSION_S, 10, BROKERS, id="seconds until a proxy ends an idle connection"),
        pytest.param(MAX_UNSTABLE_DELAY_S, 120, BROKERS, id="seconds until a repaired login is noticed"),
    ],
)
def test_every_broker_allows(used: float, allowed: int, page: str) -> None:
    assert used <= allowed, page

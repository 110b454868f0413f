"""The `DEBUG` records of a connection. They name kinds and topics, and never payloads, which can hold secrets."""

import logging

from tars_settings.connection.address import BrokerAddress
from tars_settings.logs import GuardedLogger
from tars_settings.protocol.events import (
    Connected,
    Disconnected,
    Effect,
    Event,
    Publish,
    PublishDenied,
    Received,
    Subscribe,
    Subscribed,
)

_log = GuardedLogger()


def log_step(step: BrokerAddress | Event | Effect) -> None:
    """Log a connection attempt, an event or an effect. Topics are quoted, because an untrusted broker chooses them."""
    if _log.logger.isEnabledFor(logging.DEBUG) and (text := _describe(step)):
        _log.debug("%s", text)


def _describe(step: BrokerAddress | Event | Effect) -> str:
    """Return the log message for a step, or an empty string if the step does not concern the broker."""
    text = ""
    match step:
        case BrokerAddress():
            text = f"connecting to {step}"
        case Connected():
            text = "connected"
        case Disconnected():
            text = "disconnected"
        case Subscribe(topics):
            text = f"subscribing to {list(topics)}"
        case Subscribed(topics, denied):
            text = f"the broker acknowledged {list(topics)}" + (f", and denied {list(denied)}" if denied else "")
        case Received(topic, payload, is_retained):
            kind = "retained" if is_retained else "live"
            text = f"received a {kind} message on {topic!r} ({len(payload)} bytes)"
        case Publish(topic, payload):
            text = f"publishing to {topic!r} ({len(payload)} bytes)"
        case PublishDenied(topic):
            text = f"the broker denied a message to {topic!r}"
    return text

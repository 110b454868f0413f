"""Noticing that a broker has dropped part of a large read, although the read's marker has arrived (PROTOCOL R8).

Both checks read again. A message that only one of the reads returns, and that nobody has published meanwhile, was
dropped from the other. Neither check notices a broker that drops the same statuses each time.
"""

from tars_settings.fleet.observer.observer import Observer

TIMEOUT_S = 10.0
MAX_UNREPLICATED = 10
"""Two complete reads can differ by the few statuses that a cluster has forwarded, but not stored yet."""


def has_dropped_schemas(observer: Observer) -> bool:
    """Return whether the broker dropped the start of the first read, which holds the schemas. Raises BrokerError.

    Blocks to read the schemas again, but only if such a loss is likely.
    """
    client = observer.client
    if not (client.is_broker_late and client.is_read_large and observer.lacks_all_schemas()):
        return False
    schemas = observer.store.topics.schema(observer.focus.service_filter, "+")
    arrivals = observer.read_again([schemas], TIMEOUT_S)
    return bool(arrivals.retained - arrivals.live)


def has_dropped_statuses(observer: Observer) -> bool:
    """Read a large fleet again, and return whether either read has missed statuses. Blocks. Raises BrokerError."""
    client = observer.client
    if not client.is_read_large:
        return False
    with client.notifier.lock:
        transport, first = client.transport, observer.status_topics
        arrivals = observer.read_again(observer.subscriptions(), TIMEOUT_S)
        second = observer.status_topics & arrivals.retained
        if client.transport is not transport:
            # The client has reconnected, so workers may have come and gone unseen, and the reads may rightly differ.
            return False
    return len((first ^ second) - arrivals.live) > MAX_UNREPLICATED

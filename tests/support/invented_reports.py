"""Acknowledgements from workers that do not exist."""

from tars_settings import Fleet
from tars_settings.protocol.status import Status, encode_status


def acknowledge_as(operator: Fleet, service: str, instance: str) -> None:
    """Report that a worker has all of the operator's pushes, and block until the operator has received that."""
    journals = operator.session.observer.store.journal_ids([service])
    report_as(operator, service, instance, Status("ready", journals=tuple(journals)))


def report_as(operator: Fleet, service: str, instance: str, status: Status) -> None:
    """Publish a worker's status, and block until the operator has received it."""
    observer = operator.session.observer
    topic, before = observer.store.topics.status(service, instance), observer.report_count
    observer.client.publish(topic, observer.store.cipher.encrypt(topic, encode_status(status)))
    assert observer.client.notifier.wait(lambda: observer.report_count > before, 30)

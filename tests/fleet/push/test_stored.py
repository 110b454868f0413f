"""A push is stored for as long as the broker was last seen to retain it, whatever other threads push."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tars_settings import BrokerError, Fleet
from tars_settings.protocol.events import Disconnected
from tars_settings.protocol.journal import Delta
from tests.support.faulty_links import TOPICS, FaultyLink, faulty_links, newest_link
from tests.support.operators import get_observer, publish_deltas
from tests.support.waiting import wait_until


@pytest.fixture
def shared(tars_fleet):
    """An operator whose revision 1 is stored."""
    with faulty_links(tars_fleet), Fleet() as fleet:
        assert fleet.push("app", {"a": 1}, force=True).is_stored
        yield fleet


def find_stored(fleet, *epochs):
    return [epoch for epoch in epochs if fleet.follow_push("app", epoch).is_stored]


def push_in_vain(tars_fleet, shared, monkeypatch, epoch):
    """Publish a later push that the broker drops, as it drops all repairs from now on."""
    monkeypatch.setattr(tars_fleet.broker, "publish", lambda _: None)
    publish_deltas(shared, "app", Delta(epoch=epoch, at=1, values={"b": epoch}))


def test_a_push_stays_stored_while_a_later_push_is_on_its_way(tars_fleet, shared, monkeypatch):
    shared.push("app", {"b": 2}, force=True)
    link, is_on_its_way, may_arrive = newest_link(tars_fleet), threading.Event(), threading.Event()
    publish = link.publish

    def hold(*arguments, **options):
        is_on_its_way.set()
        assert may_arrive.wait(60)
        publish(*arguments, **options)

    monkeypatch.setattr(link, "publish", hold)
    with ThreadPoolExecutor() as pool:
        later = pool.submit(shared.push, "app", {"b": 3}, force=True)
        assert is_on_its_way.wait(60)
        stored = find_stored(shared, 1, 2, 3)
        may_arrive.set()
    assert stored == [1, 2]
    assert later.result().is_stored


def test_a_push_stays_stored_if_the_broker_drops_later_pushes(tars_fleet, shared, monkeypatch):
    push_in_vain(tars_fleet, shared, monkeypatch, 2)
    push_in_vain(tars_fleet, shared, monkeypatch, 3)
    assert find_stored(shared, 1, 2, 3) == [1]


def test_a_later_push_does_not_hide_that_the_broker_has_lost_a_push(tars_fleet, shared, monkeypatch):
    push_in_vain(tars_fleet, shared, monkeypatch, 2)
    del tars_fleet.broker.retained[TOPICS.journal("app", shared.config.writer_key.key_id)]
    shared.refresh()
    assert find_stored(shared, 1, 2) == []


@pytest.mark.parametrize("has_later_push", [False, True])
def test_no_push_is_stored_without_a_connection(tars_fleet, shared, monkeypatch, has_later_push):
    def refuse(*_):
        raise BrokerError("the broker is down")

    if has_later_push:
        push_in_vain(tars_fleet, shared, monkeypatch, 2)
    monkeypatch.setattr(FaultyLink, "open", refuse)
    with tars_fleet.broker.lock:
        newest_link(tars_fleet).deliver(Disconnected("the broker is down"))
    wait_until(lambda: not get_observer(shared).client.peer.is_connected)
    assert find_stored(shared, 1) == []

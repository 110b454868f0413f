"""The subscriptions of a client's handler."""

from unittest.mock import Mock, call

from tars_settings.connection import handler as module
from tars_settings.connection.handler import ClientHandler, Subscriptions
from tars_settings.connection.transport import Denial
from tars_settings.protocol.events import Publish, Subscribed


class Handler(ClientHandler):
    def own_topics(self):
        return ["own"]

    def optional_topics(self):
        return ["b", "unreadable", "a"]


def may_read(topic):
    return topic != "unreadable"


def test_each_readable_topic_is_subscribed_once():
    session = Subscriptions(connection := Mock())
    for handler in (ClientHandler(), Handler(), Handler()):
        session.subscribe(handler, may_read)
    assert connection.subscribe.mock_calls == [
        call(["own"], skip_own=True),
        call(["a", "b"], skip_own=False),
    ]


def test_a_denied_topic_is_a_problem_until_a_later_subscription_succeeds(monkeypatch):
    monkeypatch.setattr(module, "time", clock := Mock())
    clock.monotonic.return_value = 100
    session = Subscriptions(connection := Mock(denied={}))
    session.subscribe(Handler(), may_read)
    session.receive(Subscribed(("a", "b", "journal"), denied=("a", "journal"), advice="fix the ACL"))
    connection.reset_mock()
    for elapsed_s, count in ((module.RETRY_S - 1, 0), (module.RETRY_S + 1, 1), (module.RETRY_S + 2, 1)):
        clock.monotonic.return_value = 100 + elapsed_s
        session.subscribe(Handler(), may_read)
        assert connection.subscribe.mock_calls == count * [call(["a"], skip_own=False)]
        assert session.problems() == ["the broker denies a: fix the ACL"]
    session.receive(Subscribed(("a",)))
    assert session.problems() == []


def test_messages_keep_their_order_and_flags_and_a_denied_one_is_a_problem():
    session = Subscriptions(connection := Mock(denied={"b": Denial("quota", is_limit=True)}))
    session.publish([Publish("b", b"1"), Publish("a", b"2", retain=False)])
    assert connection.publish.mock_calls == [
        call("b", b"1", retain=True, expiry_s=0),
        call("a", b"2", retain=False, expiry_s=0),
    ]
    assert session.problems() == ["the broker does not accept messages on b: quota"]
